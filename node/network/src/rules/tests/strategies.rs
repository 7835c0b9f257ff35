//! Proptest strategies for views and hosts.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

use cluster_types::{
    EndpointAffinity, EndpointMode, EndpointView, LocalNodeView, NetworkId, NetworkPool, NetworkView, NodeId, PeerView, Protocol,
    PublishMode, PublishedPort, ServiceId, ServiceNetworkView, ServiceView, Subnet, SyncItem as _, ViewItem, ViewItems,
};
use proptest::collection::{btree_set, vec};
use proptest::prelude::*;

use crate::rules::{PortForward, RuleInputs, Ruleset, desired};

const SUBNETS: [&str; 3] = ["10.196.0.0/14", "10.200.0.0/18", "10.1.0.0/16"];

fn address() -> impl Strategy<Value = Ipv4Addr> {
    (0_u8..3, 1_u8..5).prop_map(|(host, last)| Ipv4Addr::new(10, 196, host, last))
}

fn protocol() -> impl Strategy<Value = Protocol> {
    prop_oneof![Just(Protocol::Tcp), Just(Protocol::Udp)]
}

fn service(id: u8) -> impl Strategy<Value = ServiceView> {
    let ports = vec((8000_u16..8004, protocol()), 0..3);
    (vec(btree_set(address(), 0..4), 1..3), ports, any::<[bool; 3]>()).prop_map(move |(networks, ports, [dnsrr, affinity, is_divided])| {
        let networks = networks.into_iter().zip(1_u8..).map(|(endpoints, network)| ServiceNetworkView {
            network: NetworkId::from_bits(u128::from(network)),
            vip: (!dnsrr).then(|| Ipv4Addr::new(10, 196, 99, 10 * network + id)),
            containers: None,
            aliases: Vec::new(),
            endpoints: endpoints.into_iter().map(|address| EndpointView { address, hostname: Default::default(), replica: None }).collect(),
        });
        let port = |(published, protocol)| PublishedPort { target: 80, published, protocol, mode: PublishMode::Ingress, address: None };
        ServiceView {
            id: ServiceId::from_bits(u128::from(id)),
            name: format!("s{id}"),
            mode: if dnsrr { EndpointMode::Dnsrr } else { EndpointMode::Vip },
            affinity: if affinity { EndpointAffinity::ClientIp } else { EndpointAffinity::None },
            networks: networks.collect(),
            ports: ports.into_iter().map(port).collect(),
            routes: None,
            groups: is_divided.then(|| cluster_types::EndpointGroups { count: 2.try_into().unwrap(), own: None }),
        }
    })
}

fn services() -> impl Strategy<Value = Vec<ServiceView>> {
    (0_u8..4).map(|id| proptest::option::of(service(id))).collect::<Vec<_>>().prop_map(|list| list.into_iter().flatten().collect())
}

/// Generates a view without services.
fn hosts() -> impl Strategy<Value = ViewItems> {
    (btree_set(0_usize..3, 0..4), btree_set(2_u8..6, 0..4), any::<bool>()).prop_map(|(networks, peers, internal)| {
        let own = LocalNodeView {
            node: NodeId::from_bits(1),
            number: 1,
            pool: NetworkPool::large(),
            ipv6: false,
            is_relay: false,
            overlay: None,
        };
        let mut list = vec![ViewItem::Own(own)];
        list.extend(networks.into_iter().map(|number| {
            let id = NetworkId::from_bits(number as u128 + 1);
            ViewItem::Network(NetworkView {
                id,
                name: String::new(),
                subnet: SUBNETS[number].parse().unwrap(),
                internal,
                leased: Vec::new(),
                names: Default::default(),
            })
        }));
        list.extend(peers.into_iter().map(|number| {
            let blocks = (0..number % 3).map(|block| Subnet::containing(Ipv4Addr::new(10, 196, number, 64 * block), 26).unwrap()).collect();
            let underlay = Ipv4Addr::new(10, 91, 0, number);
            ViewItem::Peer(PeerView {
                node: NodeId::from_bits(u128::from(number)),
                number: u16::from(number),
                underlay: Some(underlay),
                blocks,
                tunnel: None,
            })
        }));
        list.into_iter().map(|item| (item.key(), Arc::new(item))).collect()
    })
}

fn attached() -> impl Strategy<Value = BTreeSet<Ipv4Addr>> {
    btree_set(address(), 0..4)
}

fn with(mut view: ViewItems, services: Vec<ServiceView>) -> Arc<ViewItems> {
    view.extend(services.into_iter().map(ViewItem::Service).map(|item| (item.key(), Arc::new(item))));
    Arc::new(view)
}

/// Generates the inputs of a host's table.
pub(in crate::rules) fn inputs() -> impl Strategy<Value = RuleInputs> {
    let at = proptest::option::of(Just(Ipv4Addr::LOCALHOST));
    let forward = (protocol(), 8003_u16..8006, at, address()).prop_map(|(protocol, published, at, address)| PortForward {
        protocol,
        published,
        at,
        address,
        target: 80,
    });
    let closed = btree_set((8000_u16..8004, protocol()), 0..2);
    (hosts(), services(), attached(), vec(forward, 0..3), closed, any::<bool>()).prop_map(
        |(hosts, services, attached, forwards, closed, is_router)| RuleInputs {
            tag: "test".to_owned(),
            view: with(hosts, services),
            attached,
            forwards,
            closed,
            is_router,
            local: Default::default(),
            redirects: Default::default(),
            limits: Default::default(),
        },
    )
}

/// Generates two inputs that differ only in services and containers.
pub(in crate::rules) fn similar_inputs() -> impl Strategy<Value = (RuleInputs, RuleInputs)> {
    (inputs(), vec(service(0), 0..2), any::<[bool; 4]>(), attached()).prop_map(|(old, first, kept, attached)| {
        let mut view = ViewItems::clone(&old.view);
        let mut keep = kept.into_iter();
        view.retain(|_, item| !matches!(**item, ViewItem::Service(_)) || keep.next().unwrap_or(true));
        let new = RuleInputs { view: with(view, first), attached, ..old.clone() };
        (old, new)
    })
}

/// Generates a table.
pub(super) fn rules() -> impl Strategy<Value = Ruleset> {
    inputs().prop_map(|inputs| desired(&inputs.as_borrowed()))
}

/// Returns the view of a host without services.
pub(in crate::rules) fn host() -> ViewItems {
    let own = ViewItem::Own(LocalNodeView {
        node: NodeId::from_bits(1),
        number: 1,
        pool: NetworkPool::large(),
        ipv6: false,
        is_relay: false,
        overlay: None,
    });
    [(own.key(), Arc::new(own))].into()
}
