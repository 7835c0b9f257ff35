//! Compares the table of a host that uses every feature with a golden file.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

use cluster_types::{
    EndpointAffinity, EndpointMode, EndpointView, LocalNodeView, NetworkId, NetworkPool, NetworkView, NodeId, PeerView, Protocol,
    PublishMode, PublishedPort, ServiceId, ServiceNetworkView, ServiceView, Subnet, SyncItem as _, ViewItem, ViewItems,
};

use crate::rules::{PortForward, RuleInputsRef, Ruleset, desired};

fn view() -> ViewItems {
    let service = |id: u8, mode, affinity, endpoints: &[u8], ports: &[u16]| {
        let port = |published: &u16| PublishedPort {
            target: 80,
            published: *published,
            protocol: Protocol::Tcp,
            mode: PublishMode::Ingress,
            address: None,
        };
        let endpoint = |host: &u8| EndpointView { address: Ipv4Addr::new(10, 196, *host, 9), hostname: Default::default(), replica: None };
        let network = ServiceNetworkView {
            network: NetworkId::from_bits(1),
            vip: Some(Ipv4Addr::new(10, 196, 0, id)),
            containers: None,
            aliases: Vec::new(),
            endpoints: endpoints.iter().map(endpoint).collect(),
        };
        let ports = ports.iter().map(port).collect();
        ViewItem::Service(ServiceView {
            id: ServiceId::from_bits(u128::from(id)),
            name: format!("s{id}"),
            mode,
            affinity,
            networks: vec![network],
            ports,
            routes: None,
            groups: None,
        })
    };
    let network = |number: u128, subnet: &str, internal| {
        ViewItem::Network(NetworkView {
            id: NetworkId::from_bits(number),
            name: String::new(),
            subnet: subnet.parse().unwrap(),
            internal,
            leased: Vec::new(),
            names: Default::default(),
        })
    };
    let list = [
        ViewItem::Own(LocalNodeView {
            node: NodeId::from_bits(1),
            number: 1,
            pool: NetworkPool::large(),
            ipv6: false,
            is_relay: false,
            overlay: None,
        }),
        ViewItem::Peer(PeerView {
            node: NodeId::from_bits(2),
            number: 0x0203,
            underlay: Some(Ipv4Addr::new(192, 0, 2, 2)),
            blocks: vec![Subnet::containing(Ipv4Addr::new(10, 196, 2, 0), 26).unwrap()],
            tunnel: None,
        }),
        network(1, "10.196.0.0/14", false),
        network(2, "10.1.0.0/24", true),
        service(11, EndpointMode::Vip, EndpointAffinity::None, &[1, 2], &[8080, 8081]),
        service(12, EndpointMode::Vip, EndpointAffinity::ClientIp, &[1, 2], &[]),
        service(13, EndpointMode::Dnsrr, EndpointAffinity::None, &[2], &[9090]),
        service(14, EndpointMode::Vip, EndpointAffinity::None, &[], &[9091]),
    ];
    list.into_iter().map(|item| (item.key(), Arc::new(item))).collect()
}

fn rules(view: &ViewItems) -> Ruleset {
    let attached = BTreeSet::from([Ipv4Addr::new(10, 196, 1, 9), Ipv4Addr::new(10, 196, 1, 10)]);
    let forward = |protocol, published, at, target| PortForward { protocol, published, at, address: Ipv4Addr::new(10, 196, 1, 10), target };
    let forwards = [forward(Protocol::Udp, 53, None, 5353), forward(Protocol::Tcp, 5432, Some(Ipv4Addr::LOCALHOST), 5432)];
    let closed = BTreeSet::from([(8081, Protocol::Tcp)]);
    desired(&RuleInputsRef {
        tag: "x",
        view,
        attached: &attached,
        forwards: &forwards,
        closed: &closed,
        local: &BTreeSet::new(),
        redirects: &Default::default(),
        is_router: false,
        limits: &Default::default(),
    })
}

#[test]
fn the_ruleset_for_a_view_with_every_feature_matches_the_golden_file() {
    assert_eq!(rules(&view()).document(), include_str!("golden.nft"));
}

#[test]
fn a_host_with_an_empty_view_has_no_rules() {
    assert_eq!(rules(&ViewItems::new()).document(), "table ip cluster_x\ndelete table ip cluster_x\n");
}
