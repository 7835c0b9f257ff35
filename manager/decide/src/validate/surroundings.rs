//! Whether a spec can be had where it is to be: its networks exist, and its ports are nobody else's, nor the cluster's own.
//!
//! What is judged here can change before the spec is applied; then apply refuses it, or the service's endpoint says what is missing.

use std::net::Ipv4Addr;
use std::sync::Arc;

use cluster_state::{Holder, View};
use cluster_types::{BlockOwner, Network, Protocol, PublishMode, PublishedPort, REGISTRY_PORT, Service, ServiceId, ServiceSpec};

use super::{Problem, Problems, routes};
use crate::sidecar;

/// What is in the way of a service spec in a cluster; `own` is the service that it is to be a new spec of. Empty is fine.
#[must_use]
pub fn service_in(view: &View, spec: &ServiceSpec, own: Option<ServiceId>) -> Vec<Problem> {
    let mut problems = Problems::default();
    for (place, attachment) in spec.task.networks.iter().enumerate() {
        match view.network(attachment.network) {
            None => problems.add(&format!("task.networks[{place}].network"), format!("network {} does not exist", attachment.network)),
            Some(network) => {
                let obstacle = attachment.address.and_then(|address| in_the_way(view, network, address, own));
                obstacle.into_iter().for_each(|reason| problems.add(&format!("task.networks[{place}].address"), reason));
            }
        }
    }
    if let Some(reason) = spec.task.sidecar_of().and_then(|name| unshared(view, name)) {
        problems.add("task.network", reason);
    }
    way_out(&mut problems, view, spec);
    for (place, port) in spec.ports.iter().enumerate().filter(|(_, port)| port.published != 0) {
        let number = format!("{}/{}", port.published, port.protocol.word());
        if let Some(use_of_it) = clusters_own(view, port) {
            problems.add(&format!("ports[{place}].published"), format!("{number} {use_of_it}: publish another port"));
        } else if let Some((holder, mode)) = holder(view, port, own) {
            let name = &holder.spec.name;
            let reason = match mode {
                PublishMode::Ingress => format!("{number} is published by service {name} on every host"),
                PublishMode::Host => format!("{number} is published by service {name} on the hosts of its tasks"),
            };
            problems.add(&format!("ports[{place}].published"), reason);
        }
    }
    routes::in_cluster(&mut problems, view, spec, own);
    problems.list
}

/// Why a service cannot have an address of a network.
fn in_the_way(view: &View, network: &Network, address: Ipv4Addr, own: Option<ServiceId>) -> Option<String> {
    let (name, subnet) = (&network.spec.name, network.subnet);
    let Some(number) = network.block_of(address) else {
        return Some(format!("{address} is not in {subnet}, the subnet of network {name}"));
    };
    let asks = |service: &&Arc<Service>| {
        service.spec.task.networks.iter().any(|other| (other.network, other.address) == (network.id, Some(address)))
    };
    if let Some(other) = view.services().filter(|service| Some(service.id) != own).find(asks) {
        return Some(format!("{address} is asked for by service {} already", other.spec.name));
    }
    let block = network.block(number)?;
    if network.blocks.get(&number).is_some_and(|owner| owner.is_lent()) {
        return Some(format!("{address} is among the addresses of a host's plain containers, {block}: choose one outside"));
    }
    let mut holders = view.addresses_within(block);
    if let Some(BlockOwner::Node(_)) = network.blocks.get(&number) {
        return holders.next().map(|_| {
            format!("{address} is among the addresses of tasks, {} to {}: choose one outside", block.base(), block.range().end())
        });
    }
    match holders.find(|(has, _)| *has == address)?.1 {
        Holder::Service(id) if Some(id) == own => None,
        Holder::Service(id) => {
            let other = view.service(id).map(|service| service.spec.name.clone()).unwrap_or_default();
            Some(format!("{address} was given to service {other}: choose another one"))
        }
        Holder::Task(_) => Some(format!("{address} is a task's: choose another one")),
    }
}

/// Why no container can share the network of a service.
fn unshared(view: &View, name: &str) -> Option<String> {
    match view.service_by_name(name) {
        None => Some(format!("there is no service {name}, whose network is to be shared")),
        Some(service) => sidecar::refusal(service),
    }
}

/// A port on every host leads to the first network of a service.
fn way_out(problems: &mut Problems, view: &View, spec: &ServiceSpec) {
    let first = spec.task.network_ids().next().and_then(|network| view.network(network));
    let Some(network) = first.filter(|network| network.spec.internal) else { return };
    if let Some(place) = spec.ports.iter().position(|port| port.mode == PublishMode::Ingress) {
        let name = &network.spec.name;
        let reason = format!("network {name} is internal: name another network first, or use mode=host");
        problems.add(&format!("ports[{place}].mode"), reason);
    }
}

/// What the cluster itself has a port for. A worker may become a manager: then it needs the managers' port too.
fn clusters_own(view: &View, port: &PublishedPort) -> Option<&'static str> {
    let is_managers = || view.nodes().filter_map(|node| node.manager.as_ref()).any(|seat| seat.address.port() == port.published);
    match port.protocol {
        Protocol::Tcp if port.published == REGISTRY_PORT => Some("is where each host answers as the cluster's registry"),
        Protocol::Tcp => is_managers().then_some("is where the cluster's managers answer"),
        Protocol::Udp => {
            let is_data = view.cluster().is_some_and(|cluster| cluster.network.data_port == port.published);
            is_data.then_some("carries the containers' traffic between hosts")
        }
    }
}

/// Another service that has the port in a way that leaves no room for this one. Two may open one port on single hosts: the scheduler keeps
/// their tasks apart.
fn holder<'a>(view: &'a View, port: &PublishedPort, own: Option<ServiceId>) -> Option<(&'a Service, PublishMode)> {
    let is_other = |service: &&Service| Some(service.id) != own;
    // One that asks for it no more is about to give it back.
    let asks = |service: &&Service| {
        service.spec.ports.iter().any(|asked| asked.protocol == port.protocol && [0, port.published].contains(&asked.published))
    };
    let given = view.service_publishing(port.published, port.protocol).map(|service| &**service).filter(asks);
    if let Some(other) = given.filter(is_other) {
        return Some((other, PublishMode::Ingress));
    }
    // What was asked for is not always given yet.
    let has_it = given.is_some();
    let clashes = |asked: &&PublishedPort| {
        let same = (asked.published, asked.protocol) == (port.published, port.protocol);
        same && match (asked.mode, port.mode) {
            (PublishMode::Host, PublishMode::Host) => false,
            (PublishMode::Ingress, PublishMode::Ingress) => !has_it,
            (PublishMode::Host, PublishMode::Ingress) | (PublishMode::Ingress, PublishMode::Host) => true,
        }
    };
    let others = view.services().map(|service| &**service).filter(is_other);
    others.flat_map(|other| other.spec.ports.iter().find(clashes).map(|asked| (other, asked.mode))).next()
}
