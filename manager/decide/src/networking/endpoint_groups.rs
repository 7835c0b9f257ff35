//! Decides which services are divided into groups of endpoints, and what each group contains.
//!
//! Without groups, every node would receive every change of a large service. See [`super::whole_services`] for the nodes
//! that still do.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::num::NonZeroU16;

use cluster_state::View;
use cluster_types::{EndpointAffinity, EndpointGroups, EndpointMode, NodeId, Service, ServiceMode, ServiceSpec};

use super::canary_share;

/// The number of replicas up to which a service is not divided, and the size that its groups have at most on average.
const GROUP_SIZE: u64 = 1_000;
/// A group needs many nodes, so that the differences between their loads even out.
const MIN_NODES_PER_GROUP: usize = 50;

/// The number of spares that a group has even if it is on every host, for the case that all of its containers die.
pub(super) const MIN_SPARES: usize = 16;

/// The properties of the cluster that limit the division of all services.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct GroupLimits {
    max_count: u64,
    has_ipv6: bool,
}

impl GroupLimits {
    pub(super) fn of(view: &View) -> Self {
        Self { max_count: (view.node_count() / MIN_NODES_PER_GROUP) as u64, has_ipv6: view.cluster().is_some_and(|cluster| cluster.ipv6) }
    }
}

/// Returns the number of groups that a spec calls for, which is 1 if every node needs all endpoints.
pub(super) fn wanted_count(spec: &ServiceSpec) -> u64 {
    let ServiceMode::Replicated { replicas } = spec.mode else { return 1 };
    let selects_replicas = spec.endpoint.affinity != EndpointAffinity::None || spec.routes.iter().any(|route| route.sticky.is_some());
    // A node could not tell that a DNS query is about a replica with a host name of its own.
    let needs_names = spec.endpoint.mode == EndpointMode::Dnsrr || spec.task.container.hostname.is_some();
    if selects_replicas || needs_names { 1 } else { replicas.div_ceil(GROUP_SIZE).max(1) }
}

/// Returns the number of a service's groups, or `None` if it is not divided.
pub(super) fn count(view: &View, service: &Service) -> Option<NonZeroU16> {
    let limits = GroupLimits::of(view);
    let count = u16::try_from(wanted_count(&service.spec).min(limits.max_count)).unwrap_or(u16::MAX);
    // Nodes do not count the connections that arrive over IPv6.
    let is_unmeasured = limits.has_ipv6 && !service.spec.ports.is_empty();
    NonZeroU16::new(count).filter(|_| count > 1 && !is_unmeasured && canary_share::share(view, service).is_none())
}

/// Returns the group of a node.
pub(super) fn group_of_node(count: NonZeroU16, number: u16) -> u16 {
    number % count
}

/// Returns, for each group, the addresses of its spares: one on each host that has no endpoint in the group, and
/// others up to `min_spares`.
///
/// A group that has endpoints waits for a better choice that is `starting`. Otherwise most spares would be sent and
/// withdrawn again while a service starts.
pub(super) fn spares(
    count: NonZeroU16,
    min_spares: usize,
    serving: impl Iterator<Item = (NodeId, Ipv4Addr)>,
    starting: impl Iterator<Item = (NodeId, Ipv4Addr)>,
) -> Vec<BTreeSet<Ipv4Addr>> {
    let mut hosts: BTreeMap<NodeId, Vec<(u16, bool, Ipv4Addr)>> = BTreeMap::new();
    for ((node, address), is_starting) in serving.map(|it| (it, false)).chain(starting.map(|it| (it, true))) {
        hosts.entry(node).or_default().push((EndpointGroups::group_of(count, address), is_starting, address));
    }
    let of_group = |own: u16| {
        let may_wait = hosts.values().flatten().any(|(group, is_starting, _)| *group == own && !is_starting);
        let ranked = |&(group, is_starting, address): &(u16, bool, Ipv4Addr)| {
            (may_wait || !is_starting).then_some((group.wrapping_sub(own), is_starting, address))
        };
        let nearest = hosts.values().filter_map(|endpoints| endpoints.iter().filter_map(ranked).min());
        let mut spares = BTreeSet::from_iter(nearest.filter(|(distance, is_starting, _)| *distance > 0 && !is_starting).map(|it| it.2));
        let others = hosts.values().flatten().filter(|(group, is_starting, _)| *group != own && !is_starting).map(|it| it.2);
        let added = Vec::from_iter(others.filter(|address| !spares.contains(address)).take(min_spares.saturating_sub(spares.len())));
        spares.extend(added);
        spares
    };
    (0..count.get()).map(of_group).collect()
}

#[cfg(test)]
mod tests;
