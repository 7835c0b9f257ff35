//! Tests of address block leases, including their effect on passes and network views.

use std::sync::Arc;

use cluster_types::{Entry, EntryMode, NetworkId, NetworkSpec, NodeState, Object, ObjectKey, RequestId, ServiceSpec, ViewItem, ViewKey};

use super::*;
use crate::networking::network_view::{Fabric, affected_nodes, build};
use crate::testbed::{Testbed, attachment, default_network, network_id, node_id, service_id, spec};

const NET: u128 = 7;

/// Creates a cluster with the attachable network `open`.
fn bed(nodes: u128, subnet: &str) -> Testbed {
    let mut bed = Testbed::new(nodes);
    let spec = NetworkSpec { name: "open".to_owned(), attachable: true, ..NetworkSpec::default() };
    let network = Network { id: net(), spec, subnet: subnet.parse().unwrap(), ..default_network() };
    bed.apply(vec![Change::Create(Object::Network(Arc::new(network)))]);
    bed.settle();
    bed
}

fn net() -> NetworkId {
    network_id(NET)
}

fn web(replicas: u64) -> ServiceSpec {
    let mut web = spec("web", replicas);
    web.task.networks = vec![attachment(net())];
    web
}

fn borrow(bed: &mut Testbed, node: u128, lease_id: u64) -> Result<(), LeaseError> {
    grant(&bed.view(), node_id(node), "open", lease_id).map(|changes| bed.apply(changes))
}

fn lease_ids(bed: &Testbed) -> Vec<u64> {
    bed.view().network(net()).unwrap().leases().map(|(.., lease_id)| lease_id).collect()
}

/// Applies a change and returns the reason why it was rejected.
fn refusal(bed: &mut Testbed, change: Change) -> String {
    let index = bed.state.index().0 + 1;
    let entry = Entry { request: RequestId::from_bits(index.into()), at: bed.now, mode: EntryMode::Each, changes: vec![change] };
    bed.state.apply(index, &entry).outcomes.remove(0).unwrap_err().to_string()
}

#[test]
fn a_node_leases_a_limited_number_of_attachable_network_blocks_idempotently() {
    let mut bed = bed(2, "10.1.0.0/24");
    assert!(matches!(grant(&bed.view(), node_id(1), "default", 1), Err(LeaseError::NotAttachable(_))));
    assert!(matches!(grant(&bed.view(), node_id(1), "", 1), Err(LeaseError::Unknown(_))));
    let by_id = grant(&bed.view(), node_id(1), &net().to_string(), 1).unwrap();
    assert_eq!(by_id.len(), 1);
    [1, 1, 2, 3, 4, 4].into_iter().for_each(|lease_id| borrow(&mut bed, 1, lease_id).unwrap());
    assert_eq!(lease_ids(&bed), [1, 2, 3, 4]);
    assert!(borrow(&mut bed, 1, 5).unwrap_err().to_string().contains("at most 64"));
    let fifth = NetworkStep::Claim(9, BlockOwner::Leased { node: node_id(1), lease_id: 5 });
    assert!(refusal(&mut bed, Change::Network(net(), fifth)).contains("at most 4"), "concurrent requests cannot exceed the limit");
    assert_eq!(release(&bed.view(), node_id(2), &[1, 2]), [], "the leases belong to another node");
    let late = release(&bed.view(), node_id(1), &[1]);
    bed.apply(late.clone());
    borrow(&mut bed, 1, 6).unwrap();
    bed.apply(late);
    assert_eq!(lease_ids(&bed), [6, 2, 3, 4], "the same block now belongs to another lease");
}

#[test]
fn a_leased_block_stays_reserved_until_its_node_is_removed() {
    let mut bed = bed(2, "10.1.0.0/29");
    borrow(&mut bed, 2, 1).unwrap();
    let web = bed.create(1, web(8));
    bed.settle();
    assert_eq!((bed.running(web).values().sum::<usize>(), bed.state.check()), (4, Vec::new()), "one of the four blocks holds the VIP");
    assert!(refusal(&mut bed, Change::Network(net(), NetworkStep::Release(0))).contains("is leased"));
    bed.remove(ObjectKey::Service(web));
    bed.settle();
    assert!(refusal(&mut bed, Change::Remove { key: ObjectKey::Network(net()), expect: None }).contains("on node node-2"));
    bed.set_node(2, NodeState::Down);
    bed.remove(ObjectKey::Node(node_id(2)));
    bed.settle();
    bed.remove(ObjectKey::Network(net()));
}

#[test]
fn a_lease_holder_sees_the_network_and_its_services_and_peers_route_to_it() {
    let mut bed = bed(2, "10.1.0.0/24");
    let (mut fabric, from) = (Fabric::of(&bed.view()), bed.events.len());
    borrow(&mut bed, 2, 9).unwrap();
    let told = |bed: &Testbed, from: usize| affected_nodes(&bed.events[from..], &bed.view()).includes(node_id(2));
    assert!(told(&bed, from));
    let before = bed.events.len();
    bed.create(1, web(0));
    assert!(told(&bed, before), "the node is notified of a new service");
    bed.settle();
    let view = bed.view();
    fabric.apply_events(&view, &bed.events[from..]);
    let (own, other, block) = (fabric.node_view(&view, node_id(2)), build(&view, node_id(1)), "10.1.0.0/28".parse().unwrap());
    assert_eq!(own, build(&view, node_id(2)));
    assert!(matches!(&*own[&ViewKey::Network(net())], ViewItem::Network(network) if network.leased == [(9, block)]));
    assert!(own.contains_key(&ViewKey::Service(service_id(1))) && !other.contains_key(&ViewKey::Network(net())));
    assert!(matches!(&*other[&ViewKey::Peer(node_id(2))], ViewItem::Peer(peer) if peer.blocks == [block]));
}

#[test]
fn a_node_can_name_only_its_leased_addresses_and_release_removes_the_names() {
    let mut bed = bed(3, "10.1.0.0/24");
    borrow(&mut bed, 1, 1).unwrap();
    borrow(&mut bed, 2, 1).unwrap();
    let names = |list: &[(u8, &str)]| -> LeasedNames {
        list.iter().map(|(last, names)| ([10, 1, 0, *last].into(), names.split(' ').map(str::to_owned).collect())).collect()
    };
    let tell = |bed: &Testbed, node, list: &[(u8, &str)]| update_names(&bed.view(), node_id(node), net(), &names(list)).unwrap();
    let has = |bed: &Testbed| bed.view().network(net()).unwrap().names.clone();
    bed.apply(tell(&bed, 1, &[(1, "db")]).into_iter().collect());
    let (from, greedy) = (bed.events.len(), [(1, "mine"), (17, "cache bank.example"), (18, "a.b"), (99, "free")]);
    bed.apply(tell(&bed, 2, &greedy).into_iter().collect());
    assert_eq!(has(&bed), names(&[(1, "db"), (17, "cache")]));
    assert_eq!((tell(&bed, 2, &greedy), tell(&bed, 3, &greedy)), (None, None));
    let told = [1, 2, 3].map(|node| affected_nodes(&bed.events[from..=from], &bed.view()).includes(node_id(node)));
    assert_eq!(told, [true, true, false]);

    bed.apply(release(&bed.view(), node_id(1), &[1]));
    assert_eq!(has(&bed), names(&[(17, "cache")]));
    bed.apply(tell(&bed, 2, &[]).into_iter().collect());
    assert_eq!(has(&bed), names(&[]));
}
