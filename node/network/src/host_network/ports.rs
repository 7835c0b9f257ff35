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

impl HostNetwork {
    /// Lets services take ports that another program has just given up, without the usual delay.
    #[cluster_async::compile_once]
    pub async fn accept_ports(&self, ports: &crate::hold::Ports) {
        self.shared.state.lock().await.host_ports.forget(ports);
    }

    /// Returns the published ports that this host forwards to a container.
    #[cluster_async::compile_once]
    pub async fn served_ports(&self) -> crate::hold::Ports {
        super::reconcile::served_ports(&self.rule_inputs(&*self.shared.state.lock().await)).collect()
    }

    /// Returns the tag that distinguishes this daemon's kernel objects.
    #[must_use]
    pub fn tag(&self) -> &str {
        &self.shared.config.tag
    }
}
