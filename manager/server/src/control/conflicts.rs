//! Collects the host problems that nodes report: ingress ports that another process is using, and
//! failing networks. They are computed once per service listing.

use std::collections::{BTreeMap, BTreeSet};

use cluster_state::View;
use cluster_types::{NodeState, Protocol, Service, ServiceId, StandalonePort};

use super::network::join_truncated;

/// The maximum number of hosts listed in one warning.
const MAX_HOSTS_LISTED: usize = 10;

/// The host problems that affect services. Hosts are identified by hostname.
pub(super) struct Conflicts<'v> {
    /// For each ingress port, the hosts that could not open it.
    ports: BTreeMap<(u16, Protocol), Vec<&'v str>>,
    /// For each port, the standalone containers that publish it, as `NAME on HOST`.
    containers: BTreeMap<(u16, Protocol), Vec<String>>,
    /// For each service, the hosts that run its tasks and whose network is failing.
    failing: BTreeMap<ServiceId, Vec<&'v str>>,
}

impl<'v> Conflicts<'v> {
    /// Collects the problems reported by the nodes that are not down.
    pub(super) fn of(view: &'v View) -> Self {
        let mut hosts: BTreeMap<_, Vec<&str>> = BTreeMap::new();
        let mut containers: BTreeMap<_, Vec<String>> = BTreeMap::new();
        for node in view.nodes().filter(|node| node.status.state != NodeState::Down) {
            let hostname = node.description.hostname.as_str();
            let key = |port: &StandalonePort| (port.port, port.protocol);
            // A port on all addresses is known to conflict even before the node tries to open it.
            let is_conflict = |port: &&StandalonePort| port.address.is_none() || node.network.conflicts.contains(&key(port));
            let held: BTreeMap<_, _> =
                node.description.standalone.ports.iter().filter(is_conflict).map(|port| (key(port), &port.container)).collect();
            for port in node.network.conflicts.iter().filter(|port| !held.contains_key(port)) {
                hosts.entry(*port).or_default().push(hostname);
            }
            for (port, container) in held {
                containers.entry(port).or_default().push(format!("{container} on {hostname}"));
            }
        }
        let mut failing: BTreeMap<_, Vec<&str>> = BTreeMap::new();
        for node in view.nodes().filter(|node| node.network_fault().is_some()) {
            let tasks = view.tasks_on_node(node.id).filter(|task| task.should_run() && task.holds_resources());
            for service in tasks.map(|task| task.service).collect::<BTreeSet<_>>() {
                failing.entry(service).or_default().push(node.description.hostname.as_str());
            }
        }
        Self { ports: hosts, containers, failing }
    }

    /// Returns whether a service has tasks on a node whose network is failing.
    pub(super) fn has_failing_node(&self, service: &Service) -> bool {
        self.failing.get(&service.id).is_some_and(|hosts| !hosts.is_empty())
    }

    /// Returns the warnings for a service.
    pub(super) fn of_service(&self, service: &Service) -> Vec<String> {
        let words = |(published, protocol): (u16, Protocol)| {
            let hosts = join_truncated(self.ports.get(&(published, protocol))?, MAX_HOSTS_LISTED)?;
            Some(format!("port {published}/{} is not open on {hosts}: another process is using it", protocol.as_str()))
        };
        let failing = self.failing.get(&service.id).and_then(|hosts| join_truncated(hosts, MAX_HOSTS_LISTED));
        let failing = failing.map(|hosts| format!("the network is failing on {hosts}, where it has tasks: run `cluster doctor NODE`"));
        let ports = service.endpoint.ports.iter().map(|port| (port.published, port.protocol));
        ports.flat_map(|port| [words(port), self.standalone_warning(port)]).flatten().chain(failing).collect()
    }

    fn standalone_warning(&self, (published, protocol): (u16, Protocol)) -> Option<String> {
        let containers: Vec<&str> = self.containers.get(&(published, protocol))?.iter().map(String::as_str).collect();
        Some(format!(
            "port {published}/{} is not open where a standalone container publishes it: run `docker stop` for {}, or publish another port",
            protocol.as_str(),
            join_truncated(&containers, MAX_HOSTS_LISTED)?
        ))
    }
}
