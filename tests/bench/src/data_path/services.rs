//! Pure functions that build the benchmark's network views: many services that share a few real
//! backends, and changes to a single service.

use std::net::Ipv4Addr;
use std::sync::Arc;

use cluster_types::{
    DEFAULT_NETWORK, DEFAULT_NETWORK_NAME, EndpointAffinity, EndpointMode, EndpointView, LocalNodeView, NetworkPool, NetworkView, NodeId,
    Protocol, PublishMode, PublishedPort, ServiceId, ServiceNetworkView, ServiceView, Subnet, SyncItem as _, ViewItem, ViewItems, ViewKey,
};

use super::BenchConfig;

/// The number of backend containers.
pub(super) const BACKEND_COUNT: u32 = 8;
/// The port on which the backends listen.
pub(super) const TARGET_PORT: u16 = 80;
/// The published port of the first service.
pub(super) const PUBLISHED_PORT: u16 = 8080;
/// The first of the ports that are published one by one during the benchmark.
const FIRST_EXTRA_PORT: u16 = 20_000;
/// The offset of the containers' addresses in the subnet, well above the VIPs.
const CONTAINER_ADDRESS_OFFSET: u32 = 0x3_0000;

/// Returns the subnet of the default network.
pub(super) fn subnet() -> Subnet {
    NetworkPool::large().default_network().unwrap_or_else(|| NetworkPool::large().pool)
}

/// Returns the address of a container. The backends are numbered from 0, followed by the client.
pub(super) fn container(number: u32) -> Ipv4Addr {
    address(CONTAINER_ADDRESS_OFFSET + 1 + number)
}

/// Returns the VIP of a service.
pub(super) fn vip(service: u32) -> Ipv4Addr {
    address(1 + service)
}

fn address(number: u32) -> Ipv4Addr {
    subnet().address(u64::from(number)).unwrap_or(Ipv4Addr::UNSPECIFIED)
}

/// Returns a view without services.
pub(super) fn empty_view() -> ViewItems {
    let own = ViewItem::Own(LocalNodeView {
        node: NodeId::from_bits(1),
        number: 1,
        pool: NetworkPool::large(),
        ipv6: false,
        is_relay: false,
        overlay: None,
    });
    let network = NetworkView {
        id: DEFAULT_NETWORK,
        name: DEFAULT_NETWORK_NAME.to_owned(),
        subnet: subnet(),
        internal: false,
        leased: Vec::new(),
        names: Default::default(),
    };
    [own, ViewItem::Network(network)].into_iter().map(|item| (item.key(), Arc::new(item))).collect()
}

/// Returns a view with all services.
pub(super) fn view(plan: BenchConfig) -> ViewItems {
    let mut view = empty_view();
    for number in 0..plan.services {
        put(&mut view, service(number, plan));
    }
    view
}

/// Replaces one endpoint of one service with another backend.
pub(super) fn change_endpoint(view: &mut ViewItems, plan: BenchConfig, number: u16) {
    change(view, plan, number, |service| {
        if let Some(network) = service.networks.first_mut() {
            let mut endpoints = Vec::from(std::mem::take(&mut network.endpoints));
            if let Some(first) = endpoints.first_mut() {
                *first = backend(u32::from(number), plan.endpoints);
            }
            network.endpoints = endpoints.into();
        }
    });
}

/// Adds a published port to one service.
pub(super) fn publish_one_more(view: &mut ViewItems, plan: BenchConfig, number: u16) {
    change(view, plan, number, |service| service.ports.push(port(FIRST_EXTRA_PORT + number)));
}

fn change(view: &mut ViewItems, plan: BenchConfig, number: u16, how: impl FnOnce(&mut ServiceView)) {
    // The changed services are spread out so that different parts of the maps and lists are
    // exercised.
    let service = u32::from(number) * 7919 % plan.services.max(1);
    if let Some(ViewItem::Service(service)) = view.get(&ViewKey::Service(id(service))).map(|item| &**item) {
        let mut service = service.clone();
        how(&mut service);
        put(view, service);
    }
}

fn put(view: &mut ViewItems, service: ServiceView) {
    let item = ViewItem::Service(service);
    view.insert(item.key(), Arc::new(item));
}

fn service(number: u32, plan: BenchConfig) -> ServiceView {
    let endpoints = (0..plan.endpoints).map(|at| backend(number, at)).collect();
    ServiceView {
        id: id(number),
        name: format!("service-{number}"),
        mode: EndpointMode::Vip,
        affinity: EndpointAffinity::None,
        networks: vec![ServiceNetworkView {
            network: DEFAULT_NETWORK,
            vip: Some(vip(number)),
            containers: None,
            aliases: Vec::new(),
            endpoints,
        }],
        ports: if number == 0 { vec![port(PUBLISHED_PORT)] } else { Vec::new() },
        routes: None,
        groups: None,
    }
}

/// Returns the endpoint at index `at` of a service.
fn backend(service: u32, at: usize) -> EndpointView {
    let number = service.wrapping_add(u32::try_from(at).unwrap_or_default()) % BACKEND_COUNT;
    EndpointView { address: container(number), hostname: format!("service-{service}.{}", at + 1).into(), replica: None }
}

fn id(service: u32) -> ServiceId {
    ServiceId::from_bits(u128::from(service) + 1)
}

fn port(published: u16) -> PublishedPort {
    PublishedPort { target: TARGET_PORT, published, protocol: Protocol::Tcp, mode: PublishMode::Ingress, address: None }
}
