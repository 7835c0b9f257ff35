//! Builds the data path's view of host-local networks. The view lists their subnets, and represents
//! each container that has an address as a service with one task. This module performs no I/O.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

use cluster_types::{
    ContainerNames, EndpointAffinity, EndpointMode, EndpointView, LeasedNames, MemberView, NetworkId, NetworkView, ServiceId,
    ServiceNetworkView, ServiceView, SyncItem as _, ViewItem, ViewItems, publishable_names,
};

use crate::{BRIDGE, Container, Endpoint, Network};

/// The aliases that other containers' links define, by network and container name.
type Links<'a> = BTreeMap<(NetworkId, &'a str), Vec<String>>;

/// Returns the view items for the given networks and containers.
pub(crate) fn items<'a>(networks: impl Iterator<Item = &'a Network>, containers: &[Arc<Container>]) -> ViewItems {
    let networks = networks.filter_map(|network| {
        let (id, name, internal) = (network.key, network.name.clone(), network.is_internal);
        Some(ViewItem::Network(NetworkView { id, name, subnet: network.subnet?, internal, leased: Vec::new(), names: Default::default() }))
    });
    let links = links(containers);
    let names = containers.iter().filter_map(|container| service(container, &links));
    networks.chain(names).map(|item| (item.key(), Arc::new(item))).collect()
}

/// Returns the DNS names in this host's blocks of a cluster network, if they differ from the
/// managers' copy.
pub(crate) fn unpublished_names(view: &ViewItems, network: &NetworkView) -> Option<LeasedNames> {
    let is_own = |address: &Ipv4Addr| network.leased.iter().any(|(_, block)| block.contains(*address));
    let services = view.values().filter_map(|item| if let ViewItem::Service(service) = &**item { Some(service) } else { None });
    let parts = services.flat_map(|service| &service.networks).filter(|part| part.network == network.id);
    let endpoints = parts.flat_map(|part| part.endpoints.iter().filter(|it| is_own(&it.address)).map(move |it| (it, &part.aliases)));
    let named = endpoints
        .map(|(endpoint, aliases)| (endpoint.address, publishable_names([&endpoint.hostname.to_string()].into_iter().chain(aliases))));
    let names: LeasedNames = named.filter(|(_, names)| !names.is_empty()).collect();
    names.iter().ne(network.names.iter().filter(|(address, _)| is_own(address))).then_some(names)
}

fn links(containers: &[Arc<Container>]) -> Links<'_> {
    let mut links = Links::new();
    for endpoint in containers.iter().flat_map(|container| &container.desired.endpoints) {
        for link in &endpoint.links {
            let (name, alias) = crate::link::parse(link);
            let known = links.entry((endpoint.network, name)).or_default();
            known.extend(Some(alias.to_owned()).filter(|alias| !known.contains(alias)));
        }
    }
    links
}

fn service(container: &Container, links: &Links<'_>) -> Option<ViewItem> {
    let name = &container.desired.name;
    let part = |endpoint: &Endpoint| {
        let linked = [name, &container.id].into_iter().filter_map(|name| links.get(&(endpoint.network, name.as_str()))).flatten();
        let mut aliases: Vec<String> = linked.chain(&endpoint.aliases).cloned().collect();
        if endpoint.name == BRIDGE && aliases.is_empty() {
            return None;
        }
        aliases.extend(container.desired.spec.container.hostname.clone().into_iter().chain([container.short_id().to_owned()]));
        aliases.sort();
        aliases.dedup();
        let address = container.address(endpoint.network)?;
        let endpoints = vec![EndpointView { address, hostname: name.clone().into(), replica: None }].into();
        let member = MemberView { address, names: vec![format!("{name}.{}", endpoint.name)], is_current: true };
        let containers = Some(ContainerNames { is_direct: false, members: vec![member] });
        Some(ServiceNetworkView { network: endpoint.network, vip: None, containers, aliases, endpoints })
    };
    let networks: Vec<_> = container.desired.endpoints.iter().filter_map(part).collect();
    let (id, mode, affinity) = (ServiceId::from_bits(container.task.bits()), EndpointMode::Dnsrr, EndpointAffinity::None);
    (!networks.is_empty()).then(|| {
        ViewItem::Service(ServiceView { id, name: name.clone(), mode, affinity, networks, ports: Vec::new(), routes: None, groups: None })
    })
}
