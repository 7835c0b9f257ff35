//! Reserves host ports for the services in the view and for individual containers.

use cluster_types::PublishMode;

use super::*;

impl State {
    /// Reserves the view's ingress ports and releases the others. Returns whether anything changed.
    pub(super) fn settle_ports(&mut self, view: &ViewItems) -> bool {
        let Self { ingress, host_ports, held, .. } = self;
        ingress.settle(view, host_ports, |key| has(held, key))
    }

    /// Reserves either all of a container's host-mode ports or none.
    pub(super) fn take_ports(&mut self, ports: &[PublishedPort]) -> Result<Vec<HeldPort>, NetworkError> {
        let Self { ingress, host_ports, held, .. } = self;
        let is_ours = |key| ingress.holds(key) || has(held, key);
        ports.iter().filter(|port| port.mode == PublishMode::Host).map(|port| host_ports.take(*port, is_ours)).collect()
    }
}

fn has(held: &BTreeMap<TaskId, Vec<HeldPort>>, key: PortKey) -> bool {
    held.values().flatten().any(|held| (held.port.published, held.port.protocol) == key)
}
