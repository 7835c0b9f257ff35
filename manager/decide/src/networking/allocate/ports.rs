//! Allocates ingress ports. An ingress port is open on every host, so it can belong to only one
//! service. A service either requests a port number or gets one from the dynamic range.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use cluster_types::{Protocol, PublishMode, PublishedPort, Service, ServiceId, bug};

use crate::base::draft::Draft;

/// The range of automatically assigned ports, as in Swarm.
const DYNAMIC_PORT_RANGE: RangeInclusive<u16> = 30_000..=32_767;

type Port = (u16, Protocol);

/// The port allocations of one pass.
#[derive(Default)]
pub(super) struct PortAllocator {
    /// The ports allocated so far, with the names of their services.
    given: BTreeMap<Port, String>,
    /// The ports that services publish in host mode and that standalone containers publish, which
    /// are never assigned automatically. Computed on first use.
    on_hosts: Option<BTreeSet<Port>>,
}

impl PortAllocator {
    /// Allocates a service's ports and returns them in spec order. Requested ports are allocated
    /// first, then earlier automatic ports are reused.
    pub(super) fn allocate(&mut self, draft: &Draft<'_>, service: &Service, lacks: &mut Vec<String>) -> Vec<PublishedPort> {
        let wanted: Vec<&PublishedPort> = service.spec.ports.iter().filter(|port| is_ingress(port)).collect();
        let mut given = vec![None; wanted.len()];
        for (given, port) in given.iter_mut().zip(&wanted).filter(|(_, port)| port.published != 0) {
            *given = self.allocate_requested(draft, service, port, lacks);
        }
        for (given, port) in given.iter_mut().zip(&wanted).filter(|(_, port)| port.published == 0) {
            *given = self.reuse_dynamic(service, port);
        }
        for (given, port) in given.iter_mut().zip(&wanted).filter(|(given, port)| given.is_none() && port.published == 0) {
            *given = self.allocate_dynamic(draft, service, port, lacks);
        }
        given.into_iter().flatten().collect()
    }

    fn allocate_requested(
        &mut self,
        draft: &Draft<'_>,
        service: &Service,
        port: &PublishedPort,
        lacks: &mut Vec<String>,
    ) -> Option<PublishedPort> {
        match self.holder(draft, service.id, (port.published, port.protocol)) {
            Some(holder) => {
                lacks.push(format!("port {}/{} is already published by service {holder}", port.published, port.protocol.as_str()));
                None
            }
            None => self.record(service, *port),
        }
    }

    /// Reuses the port assigned earlier to the same target port, unless the service now requests
    /// that number explicitly.
    fn reuse_dynamic(&mut self, service: &Service, port: &PublishedPort) -> Option<PublishedPort> {
        let is_for = |has: &&PublishedPort| {
            (has.target, has.protocol) == (port.target, port.protocol) && DYNAMIC_PORT_RANGE.contains(&has.published)
        };
        let mut has = service.endpoint.ports.iter().filter(is_for).filter(|has| !self.given.contains_key(&(has.published, has.protocol)));
        let published = has.next()?.published;
        self.record(service, PublishedPort { published, ..*port })
    }

    fn allocate_dynamic(
        &mut self,
        draft: &Draft<'_>,
        service: &Service,
        port: &PublishedPort,
        lacks: &mut Vec<String>,
    ) -> Option<PublishedPort> {
        let Some(published) = self.find_free(draft, service.id, port.protocol) else {
            let (first, last) = (DYNAMIC_PORT_RANGE.start(), DYNAMIC_PORT_RANGE.end());
            lacks.push(format!("no free port between {first} and {last} to publish port {}/{}", port.target, port.protocol.as_str()));
            return None;
        };
        self.record(service, PublishedPort { published, ..*port })
    }

    /// Returns the name of the service that holds the port: either another service that already
    /// publishes it, or any service that was allocated it earlier in this pass.
    fn holder(&self, draft: &Draft<'_>, own: ServiceId, (number, protocol): Port) -> Option<String> {
        let holder = draft.view.service_publishing(number, protocol).filter(|holder| holder.id != own && !bug!(PortTwice));
        holder.map(|holder| holder.spec.name.clone()).or_else(|| self.given.get(&(number, protocol)).cloned())
    }

    fn find_free(&mut self, draft: &Draft<'_>, own: ServiceId, protocol: Protocol) -> Option<u16> {
        let on_hosts = self.on_hosts.take().unwrap_or_else(|| on_hosts(draft));
        let is_free = |number: &u16| !on_hosts.contains(&(*number, protocol)) && self.holder(draft, own, (*number, protocol)).is_none();
        let free = DYNAMIC_PORT_RANGE.into_iter().find(is_free);
        self.on_hosts = Some(on_hosts);
        free
    }

    fn record(&mut self, service: &Service, port: PublishedPort) -> Option<PublishedPort> {
        self.given.insert((port.published, port.protocol), service.spec.name.clone());
        Some(port)
    }
}

fn is_ingress(port: &PublishedPort) -> bool {
    match port.mode {
        PublishMode::Ingress => true,
        PublishMode::Host => false,
    }
}

fn on_hosts(draft: &Draft<'_>) -> BTreeSet<Port> {
    let ports = draft.view.services().flat_map(|service| service.spec.ports.iter().filter(|port| !is_ingress(port)));
    let standalone = draft.view.nodes().flat_map(|node| &node.description.standalone.ports).map(|port| (port.port, port.protocol));
    ports.map(|port| (port.published, port.protocol)).chain(standalone).collect()
}
