//! The container ports to which a service's published ports and routes forward, and how they differ between specs.

use cluster_types::{Protocol, PublishMode, PublishedPort, Route, ServiceSpec};

use crate::base::stale::needs_restart;

/// Where the traffic of a service goes inside its containers.
#[derive(PartialEq)]
pub(crate) struct Targets {
    pub(crate) ports: Vec<PublishedPort>,
    pub(crate) routes: Vec<Route>,
}

impl Targets {
    pub(crate) fn of(spec: &ServiceSpec) -> Self {
        Self { ports: spec.ports.clone(), routes: spec.routes.clone() }
    }

    /// Returns the same ingress ports and routes, with the targets that they had in an earlier spec.
    pub(crate) fn as_in(&self, earlier: &ServiceSpec) -> Self {
        let port = |port: &PublishedPort| {
            let is_same = |old: &&PublishedPort| (old.published, old.protocol, old.mode) == (port.published, port.protocol, port.mode);
            let before = earlier.ports.iter().filter(is_same).filter(|old| old.mode == PublishMode::Ingress && old.published != 0);
            PublishedPort { target: earlier_target(port.target, before.map(|old| old.target)), ..*port }
        };
        let route = |route: &Route| {
            let before = earlier.routes.iter().filter(|old| old.name() == route.name());
            Route { port: earlier_target(route.port, before.map(|old| old.port)), ..route.clone() }
        };
        Self { ports: self.ports.iter().map(port).collect(), routes: self.routes.iter().map(route).collect() }
    }

    /// Returns the TCP target of each published port and route.
    pub(crate) fn tcp_ports(&self) -> impl Iterator<Item = u16> {
        let published = self.ports.iter().filter(|port| port.protocol == Protocol::Tcp).map(|port| port.target);
        published.chain(self.routes.iter().map(|route| route.port))
    }
}

/// Chooses among the earlier targets of ports or routes that look alike. An unchanged one wins.
fn earlier_target(current: u16, earlier: impl Iterator<Item = u16>) -> u16 {
    earlier.min_by_key(|target| *target != current).unwrap_or(current)
}

/// Returns whether the containers of an earlier spec are being replaced by ones that have other targets.
pub(crate) fn have_moved(earlier: &ServiceSpec, current: &ServiceSpec) -> bool {
    let targets = Targets::of(current);
    needs_restart(earlier, current) && targets.as_in(earlier) != targets
}
