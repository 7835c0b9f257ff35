//! Round-trip tests for networks, network views, and the network fields of services, tasks and
//! nodes.

use std::net::Ipv4Addr;
use std::sync::Arc;

use cluster_types::{
    BlockOwner, Canary, Endpoint, EndpointAffinity, EndpointDelta, EndpointMode, EndpointSpec, EndpointView, LocalNodeView, Network,
    NetworkAttachment, NetworkPool, NetworkSpec, NetworkView, NodeNetwork, PeerView, Protocol, Ratio, RoutesView, ServiceNetworkView,
    ServiceView, Subnet, SyncUpdate, TaskAddress, Version, ViewItem, ViewKey, ViewUpdate,
};
use proptest::collection::{btree_map, vec};
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;
use prost::Message as _;

use super::{id, labels, meta, port, text, texts};
use crate::{FieldError, chunking, pb};

pub(super) fn ipv4() -> impl Strategy<Value = Ipv4Addr> {
    any::<u32>().prop_map(Ipv4Addr::from)
}

/// Generates a subnet of a size that users may specify.
fn subnet() -> impl Strategy<Value = Subnet> {
    (ipv4(), 8_u8..=29).prop_map(|(address, prefix)| Subnet::containing(address, prefix).unwrap())
}

/// Generates an address block of any size.
fn block() -> impl Strategy<Value = Subnet> {
    (ipv4(), 0_u8..=32).prop_map(|(address, prefix)| Subnet::containing(address, prefix).unwrap())
}

fn mode() -> impl Strategy<Value = EndpointMode> {
    select(vec![EndpointMode::Vip, EndpointMode::Dnsrr])
}

fn affinity() -> impl Strategy<Value = EndpointAffinity> {
    select(vec![EndpointAffinity::None, EndpointAffinity::ClientIp])
}

fn pool() -> impl Strategy<Value = NetworkPool> {
    (subnet(), any::<u8>(), any::<u16>()).prop_map(|(pool, network_prefix, data_port)| NetworkPool { pool, network_prefix, data_port })
}

pub(super) fn attachment() -> impl Strategy<Value = NetworkAttachment> {
    (id(), texts(), option::of(ipv4())).prop_map(|(network, aliases, address)| NetworkAttachment { network, aliases, address })
}

pub(super) fn endpoint_spec() -> impl Strategy<Value = EndpointSpec> {
    (mode(), affinity()).prop_map(|(mode, affinity)| EndpointSpec { mode, affinity })
}

pub(super) fn endpoint() -> impl Strategy<Value = Endpoint> {
    (btree_map(id(), ipv4(), 0..3), vec(port(), 0..3), option::of(text())).prop_map(|(vips, ports, error)| Endpoint { vips, ports, error })
}

pub(super) fn task_address() -> impl Strategy<Value = TaskAddress> {
    (id(), ipv4()).prop_map(|(network, address)| TaskAddress { network, address })
}

pub(super) fn data_path() -> impl Strategy<Value = NodeNetwork> {
    let conflict = (any::<u16>(), select(vec![Protocol::Tcp, Protocol::Udp]));
    (vec(conflict, 0..3), option::of(text()), any::<u64>(), option::of(text())).prop_map(|(conflicts, last_error, repairs, repaired)| {
        NodeNetwork { failing_part: cluster_types::NetworkPart::Router, conflicts, last_error, repairs, repaired, tunnel: None }
    })
}

prop_compose! {
    fn network()(
        (meta, id, subnet) in (meta(), id(), subnet()),
        (name, labels, asked, attachable, internal) in (text(), labels(), option::of(subnet()), any::<bool>(), any::<bool>()),
        blocks in btree_map(any::<u32>(), option::of((id(), 0..3_u64)), 0..4),
    ) -> Network {
        let of_node = |(node, lease_id)| if lease_id == 0 { BlockOwner::Node(node) } else { BlockOwner::Leased { node, lease_id } };
        let owner = |node: Option<_>| node.map_or(BlockOwner::Services, of_node);
        Network {
            meta, id, subnet, names: Default::default(),
            spec: NetworkSpec { name, labels, subnet: asked, attachable, internal },
            blocks: blocks.into_iter().map(|(number, node)| (number, owner(node))).collect(),
        }
    }
}

prop_compose! {
    fn service_network()(
        (network, vip, aliases) in (id(), option::of(ipv4()), texts()),
        endpoints in vec((ipv4(), text()).prop_map(|(address, hostname)| EndpointView { address, hostname: hostname.into(), replica: None }), 0..3),
        containers in proptest::option::of(super::compose::container_names()),
    ) -> ServiceNetworkView {
        ServiceNetworkView { network, vip, containers, aliases, endpoints: endpoints.into() }
    }
}

prop_compose! {
    fn service_view()(
        (id, name, mode, affinity) in (id(), text(), mode(), affinity()),
        (networks, ports) in (vec(service_network(), 0..3), vec(port(), 0..3)),
        (list, is_stopped, canary) in (super::routes(), any::<bool>(), any::<Option<(u64, u32)>>()),
    ) -> ServiceView {
        let canary = canary.map(|(revision, share)| Canary { revision, share: Ratio(share) });
        let routes = (!list.is_empty()).then_some(RoutesView { list, is_stopped, is_updating: !is_stopped, may_sleep: is_stopped, canary });
        ServiceView { id, name, mode, affinity, networks, ports, routes, groups: None }
    }
}

fn view_item() -> impl Strategy<Value = ViewItem> {
    let own = (id(), any::<u16>(), pool())
        .prop_map(|(node, number, pool)| ViewItem::Own(LocalNodeView { node, number, pool, ipv6: false, is_relay: false, overlay: None }));
    let peer = (id(), any::<u16>(), ipv4(), vec(block(), 0..3)).prop_map(|(node, number, underlay, blocks)| {
        ViewItem::Peer(PeerView { node, number, underlay: Some(underlay), blocks, tunnel: None })
    });
    let network = (id(), text(), block(), any::<bool>(), vec((any::<u64>(), block()), 0..3), btree_map(ipv4(), vec(text(), 0..3), 0..3))
        .prop_map(|(id, name, subnet, internal, leased, names)| {
            ViewItem::Network(NetworkView { id, name, subnet, internal, leased, names })
        });
    prop_oneof![own, peer, network, service_view().prop_map(ViewItem::Service)]
}

fn view_key() -> impl Strategy<Value = ViewKey> {
    prop_oneof![Just(ViewKey::Own), id().prop_map(ViewKey::Peer), id().prop_map(ViewKey::Network), id().prop_map(ViewKey::Service)]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn networks_round_trip(network in network()) {
        prop_assert_eq!(Network::try_from(pb::Network::from(&network)), Ok(network));
    }

    #[test]
    fn pools_round_trip(pool in pool()) {
        prop_assert_eq!(NetworkPool::try_from(pb::NetworkPool::from(&pool)), Ok(pool));
    }

    #[test]
    fn endpoints_round_trip(endpoint in endpoint(), spec in endpoint_spec()) {
        prop_assert_eq!(Endpoint::try_from(pb::Endpoint::from(&endpoint)), Ok(endpoint));
        prop_assert_eq!(EndpointSpec::try_from(pb::EndpointSpec::from(&spec)), Ok(spec));
    }

    #[test]
    fn addresses_round_trip(address in task_address(), attachment in attachment()) {
        prop_assert_eq!(TaskAddress::try_from(pb::TaskAddress::from(&address)), Ok(address));
        prop_assert_eq!(NetworkAttachment::try_from(pb::NetworkAttachment::from(&attachment)), Ok(attachment));
    }

    #[test]
    fn node_network_status_round_trips(network in data_path()) {
        prop_assert_eq!(NodeNetwork::try_from(pb::NodeNetwork::from(&network)), Ok(network));
    }

    #[test]
    fn views_round_trip(full: bool, version: u64, put in vec(view_item(), 0..4), remove in vec(view_key(), 0..3)) {
        let delivery = SyncUpdate { full, put: put.into_iter().map(Arc::new).collect(), remove };
        let piece = chunking::EncodeCache::default().chunks(&delivery, None, Version(version)).pop().unwrap_or_default();
        prop_assert_eq!(ViewUpdate::try_from(piece).map(|read| read.items), Ok(delivery));
    }

    #[test]
    fn endpoint_deltas_round_trip(service in service_view(), gone in vec(any::<std::net::Ipv4Addr>(), 0..3)) {
        for part in service.networks {
            let endpoint_delta = EndpointDelta { service: service.id, network: part.network, gone: gone.clone(), come: part.endpoints };
            let piece = pb::NetworkPiece { put: vec![pb::ViewItem::from(endpoint_delta.clone()).encode_to_vec().into()], ..Default::default() };
            prop_assert_eq!(ViewUpdate::try_from(piece).map(|read| read.endpoint_deltas), Ok(vec![endpoint_delta]));
        }
    }
}

#[test]
fn view_errors_name_the_field_path() {
    let refused = |piece: pb::NetworkPiece| ViewUpdate::try_from(piece).unwrap_err().to_string();
    let put = |item| refused(pb::NetworkPiece { put: vec![pb::ViewItem { item }.encode_to_vec().into()], ..Default::default() });
    assert_eq!(put(None), "put[0].item: is missing");
    let peer = pb::PeerView { node: "0".repeat(25), underlay: "10.0.0.1".into(), blocks: vec!["10.0.0.1/8".into()], ..Default::default() };
    assert_eq!(put(Some(pb::view_item::Item::Peer(peer))), "put[0].peer.blocks: `10.0.0.1/8` is not a valid subnet");
    let remove = vec![pb::ViewKey { key: Some(pb::view_key::Key::Service("x".into())) }];
    assert!(refused(pb::NetworkPiece { remove, ..Default::default() }).starts_with("remove[0].service: `x` is not a valid id"));
}

#[test]
fn network_errors_name_the_field_path() {
    let refused = |spec: pb::NetworkSpec| NetworkSpec::try_from(spec).unwrap_err();
    let FieldError { field, reason } = refused(pb::NetworkSpec { subnet: "10.0.0.1/20".into(), ..Default::default() });
    assert!(field == "subnet" && reason.contains("10.0.0.1/20"), "{field}: {reason}");
    let pool = NetworkPool::try_from(pb::NetworkPool { pool: "10.0.0.0/8".into(), network_prefix: 300, data_port: 1 });
    assert_eq!(pool.unwrap_err().to_string(), "network_prefix: 300 is not a valid prefix length");
}
