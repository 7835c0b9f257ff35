//! Validates a spec against the current cluster: its networks must exist, and its ports must not be
//! used by another service or by the cluster itself.
//!
//! The cluster can change before the spec is applied. The change is then rejected, or the service's
//! endpoint reports the error.

use std::net::Ipv4Addr;
use std::sync::Arc;

use cluster_state::{AddressHolder, View};
use cluster_types::adoption::{ADOPTION_LABEL, Step};
use cluster_types::{BlockOwner, Network, Protocol, PublishMode, PublishedPort, REGISTRY_PORT, Service, ServiceId, ServiceSpec, stack_of};

use super::{Problem, Problems, routes};
use crate::queries::parents::sharing_error;
use crate::queries::{adopted_hosts, adoptions};

/// A deploy beside Docker would start on empty volumes, or as a second writer on a bind mount. The plan of an adoption has
/// its specs validated with the adoption's label.
fn adoption_error(view: &View, spec: &ServiceSpec) -> Option<String> {
    let stack = adopted_hosts::stack_or_origin(spec).filter(|_| !spec.labels.contains_key(ADOPTION_LABEL))?;
    Some(match adoptions::excluding(view, stack)? {
        Step::Returned => format!(
            "the stack {stack} has returned to Docker, which has its data: adopt it again with `cluster adopt {stack}`, \
             or stop it there and allow a start without its volumes with `cluster adopt {stack} --forget`"
        ),
        _ => format!("the stack {stack} is moving between Docker and the cluster: wait until `cluster adopt` shows that it runs here"),
    })
}

/// Validates a service spec against the cluster. `own` is the service being updated, if any.
/// Returns an empty list if the spec is valid.
#[must_use]
pub fn service_in_cluster(view: &View, spec: &ServiceSpec, own: Option<ServiceId>) -> Vec<Problem> {
    let mut problems = Problems::default();
    let mut others = view.services().map(|other| &other.spec.name).filter(|name| **name != spec.name);
    if let Some(other) = others.find(|name| name.eq_ignore_ascii_case(&spec.name)) {
        problems.add("name", format!("differs only in case from that of the service {other}, which DNS cannot tell apart: choose another"));
    }
    if let Some(reason) = namesake(view, spec).filter(|_| own.is_none()) {
        problems.add("name", reason);
    }
    if let Some(reason) = adoption_error(view, spec) {
        problems.add("name", reason);
    }
    for (place, attachment) in spec.task.networks.iter().enumerate() {
        match view.network(attachment.network) {
            None => problems.add(&format!("task.networks[{place}].network"), format!("network {} does not exist", attachment.network)),
            Some(network) => {
                let obstacle = attachment.address.and_then(|address| address_conflict(view, network, address, own));
                obstacle.into_iter().for_each(|reason| problems.add(&format!("task.networks[{place}].address"), reason));
            }
        }
    }
    if let Some(reason) = spec.task.sidecar_of().and_then(|name| network_parent_error(view, name)) {
        problems.add("task.network", reason);
    }
    if let Some(joins) = spec.task.joins() {
        let (name, field) = (&joins.service, "task.container.compose.joins");
        if view.service_by_name(name).is_none() || *name == spec.name {
            problems.add(field, format!("cannot share a namespace of {name}: name another service that exists"));
        } else if spec.task.parent() != Some(name) {
            problems.add(field, format!("cannot share a namespace of {name} and the network of another service: use the same one"));
        }
    }
    check_ingress_network(&mut problems, view, spec);
    for (place, port) in spec.ports.iter().enumerate().filter(|(_, port)| port.published != 0) {
        let number = format!("{}/{}", port.published, port.protocol.as_str());
        if let Some(use_of_it) = reserved_port_reason(view, port) {
            problems.add(&format!("ports[{place}].published"), format!("{number} {use_of_it}: publish another port"));
        } else if let Some((holder, mode)) = conflicting_service(view, port, own) {
            let name = &holder.spec.name;
            let reason = match mode {
                PublishMode::Ingress => format!("{number} is already published by service {name} on every host"),
                PublishMode::Host => format!("{number} is already published by service {name} on the hosts of its tasks"),
            };
            problems.add(&format!("ports[{place}].published"), reason);
        }
    }
    routes::in_cluster(&mut problems, view, spec, own);
    problems.list
}

/// Returns why a new service would run a stack's service twice. `docker stack deploy` calls it `shop_db`, and
/// `cluster deploy` calls it `shop-db`, and both would write to the same volumes.
#[must_use]
pub fn namesake(view: &View, spec: &ServiceSpec) -> Option<String> {
    let stack = stack_of(&spec.labels)?;
    let is_called = |one: &ServiceSpec, other: &ServiceSpec| one.swarm_name().is_some_and(|name| name.eq_ignore_ascii_case(&other.name));
    let others = view.services().map(|other| &other.spec).filter(|other| other.name != spec.name);
    let mut others = others.filter(|other| stack_of(&other.labels).is_some_and(|own| own.eq_ignore_ascii_case(stack)));
    let other = others.find(|other| is_called(other, spec) || is_called(spec, other))?;
    let fix = if other.compose().is_some() { "use `cluster deploy`, or add --prune to replace it" } else { "let the deploy prune it" };
    Some(format!("the stack {stack} already runs this service as {}: {fix}", other.name))
}

/// Returns why a service cannot have a specific address in a network.
fn address_conflict(view: &View, network: &Network, address: Ipv4Addr, own: Option<ServiceId>) -> Option<String> {
    let (name, subnet) = (&network.spec.name, network.subnet);
    let Some(number) = network.block_of(address) else {
        return Some(format!("{address} is not in {subnet}, the subnet of network {name}"));
    };
    let asks = |service: &&Arc<Service>| {
        service.spec.task.networks.iter().any(|other| (other.network, other.address) == (network.id, Some(address)))
    };
    if let Some(other) = view.services().filter(|service| Some(service.id) != own).find(asks) {
        return Some(format!("{address} is already requested by service {}", other.spec.name));
    }
    let block = network.block(number)?;
    if network.blocks.get(&number).is_some_and(|owner| owner.is_leased()) {
        return Some(format!("{address} is in {block}, which a host uses for standalone containers: choose an address outside that block"));
    }
    let mut holders = view.addresses_within(block);
    if let Some(BlockOwner::Node(_)) = network.blocks.get(&number) {
        return holders.next().map(|_| {
            format!(
                "{address} is in a range used for tasks, {} to {}: choose an address outside that range",
                block.base(),
                block.range().end()
            )
        });
    }
    match holders.find(|(has, _)| *has == address)?.1 {
        AddressHolder::Service(id) if Some(id) == own => None,
        AddressHolder::Service(id) => {
            let other = view.service(id).map(|service| service.spec.name.clone()).unwrap_or_default();
            Some(format!("{address} is already assigned to service {other}: choose another address"))
        }
        AddressHolder::Task(_) => Some(format!("{address} is already assigned to a task: choose another address")),
    }
}

/// Returns why a container cannot share a service's network.
fn network_parent_error(view: &View, name: &str) -> Option<String> {
    match view.service_by_name(name) {
        None => Some(format!("cannot share the network of service {name}, which does not exist")),
        Some(service) => sharing_error(service),
    }
}

/// Checks that a service with ingress ports does not have an internal network as its first network,
/// because ingress traffic goes to the first network.
fn check_ingress_network(problems: &mut Problems, view: &View, spec: &ServiceSpec) {
    let first = spec.task.network_ids().next().and_then(|network| view.network(network));
    let Some(network) = first.filter(|network| network.spec.internal) else { return };
    if let Some(place) = spec.ports.iter().position(|port| port.mode == PublishMode::Ingress) {
        let name = &network.spec.name;
        let reason = format!(
            "network {name} is internal, but ingress ports use the service's first network: \
             list a non-internal network first, or use mode=host"
        );
        problems.add(&format!("ports[{place}].mode"), reason);
    }
}

/// Returns why the cluster itself needs a port. The managers' port is reserved on workers too,
/// because they may be promoted.
fn reserved_port_reason(view: &View, port: &PublishedPort) -> Option<&'static str> {
    let is_managers =
        || view.nodes().filter_map(|node| node.manager.as_ref()).any(|raft_member| raft_member.address.port() == port.published);
    match port.protocol {
        Protocol::Tcp if port.published == REGISTRY_PORT => Some("is reserved for the cluster registry"),
        Protocol::Tcp => is_managers().then_some("is reserved for the cluster's managers"),
        Protocol::Udp => {
            let is_data = view.cluster().is_some_and(|cluster| match cluster.overlay {
                Some(_) => cluster_types::overlay::OverlayPorts::around(cluster.network.data_port).contains(&port.published),
                None => cluster.network.data_port == port.published,
            });
            is_data.then_some("is reserved for overlay traffic between hosts")
        }
    }
}

/// Returns another service whose use of the port conflicts with this one. Two services may publish
/// the same port in host mode, because the scheduler keeps their tasks apart.
fn conflicting_service<'a>(view: &'a View, port: &PublishedPort, own: Option<ServiceId>) -> Option<(&'a Service, PublishMode)> {
    let is_other = |service: &&Service| Some(service.id) != own;
    // Ignore a service that holds the port but no longer requests it, because it is about to
    // release the port.
    let asks = |service: &&Service| {
        service.spec.ports.iter().any(|asked| asked.protocol == port.protocol && [0, port.published].contains(&asked.published))
    };
    let given = view.service_publishing(port.published, port.protocol).map(|service| &**service).filter(asks);
    if let Some(other) = given.filter(is_other) {
        return Some((other, PublishMode::Ingress));
    }
    // Also check the specs of other services, because a port that they request may not have been
    // allocated yet.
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
