//! Reserves host ports for the services in the view and for individual containers.

use cluster_types::PublishMode;

use super::*;

impl State {
    /// Reserves the view's ingress ports and releases the others. Returns whether anything changed.
    pub(super) fn reconcile_ports(&mut self, view: &ViewItems) -> bool {
        let Self { ingress, host_ports, held, .. } = self;
        ingress.reconcile(view, host_ports, |key| is_held(held, key))
    }

    /// Reserves either all of a container's host-mode ports or none.
    pub(super) fn take_ports(&mut self, ports: &[PublishedPort]) -> Result<Vec<ReservedPort>, NetworkError> {
        let Self { ingress, host_ports, held, .. } = self;
        let is_ours = |key| ingress.holds(key) || is_held(held, key);
        ports.iter().filter(|port| port.mode == PublishMode::Host).map(|port| host_ports.reserve(*port, is_ours)).collect()
    }
}

fn is_held(held: &BTreeMap<TaskId, Vec<ReservedPort>>, key: PortKey) -> bool {
    held.values().flatten().any(|held| (held.port.published, held.port.protocol) == key)
}
