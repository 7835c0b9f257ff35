//! Tests of the desired kernel state for a small view, and of the operations that lead to it.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_types::{LocalNodeView, NetworkId, NetworkPool, NetworkView, NodeId, PeerView, SyncItem as _, ViewItem, ViewItems};
use proptest::collection::btree_set;
use proptest::prelude::*;

use super::*;
use crate::naming::{KernelNames, MAIN_TABLE, node_mac};

fn subnet(base: [u8; 4], prefix: u8) -> Subnet {
    Subnet::containing(Ipv4Addr::from(base), prefix).unwrap()
}

fn view() -> ViewItems {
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
            number: 2,
            underlay: Some(Ipv4Addr::new(192, 0, 2, 2)),
            blocks: vec![subnet([10, 196, 2, 0], 26)],
            tunnel: None,
        }),
        ViewItem::Network(NetworkView {
            id: NetworkId::from_bits(2),
            name: "outer".to_owned(),
            subnet: subnet([10, 1, 0, 0], 24),
            internal: false,
            leased: Vec::new(),
            names: Default::default(),
        }),
    ];
    list.into_iter().map(|item| (item.key(), Arc::new(item))).collect()
}

#[test]
fn a_peer_gets_a_tunnel_a_neighbor_entry_and_a_route_for_each_block() {
    let places = KernelNames::of("x");
    let underlay = Underlay { address: [192, 0, 2, 1].into(), local: [192, 0, 2, 1].into(), interface: "eth0".to_owned(), mtu: 1500 };
    let containers = BTreeMap::from([(Ipv4Addr::new(10, 196, 1, 9), "clux1".to_owned())]);
    let fabric = desired(&places, &view(), Some(&underlay), &containers);
    let device = fabric.device.unwrap();
    assert_eq!((device.mac, device.local.into(), device.port, device.mtu), (node_mac(1), underlay.address, 4789, 1450));
    assert_eq!(device.address, Some(Ipv4Addr::new(10, 192, 0, 1)));
    let (peer, pool, outer) = (Ipv4Addr::new(10, 192, 0, 2), subnet([10, 192, 0, 0], 10), subnet([10, 1, 0, 0], 24));
    let route = |table, destination, target| FabricEntry::Route { table, destination, target };
    let expected = [
        FabricEntry::Tunnel { mac: node_mac(2), underlay: Ipv4Addr::new(192, 0, 2, 2) },
        FabricEntry::Neighbour { address: peer, mac: node_mac(2) },
        route(MAIN_TABLE, subnet([10, 192, 0, 2], 32), RouteTarget::Overlay(None)),
        route(MAIN_TABLE, subnet([10, 196, 2, 0], 26), RouteTarget::Overlay(Some(peer))),
        route(places.table_of(2), subnet([0; 4], 0), RouteTarget::Overlay(Some(peer))),
        route(MAIN_TABLE, subnet([10, 196, 1, 9], 32), RouteTarget::Container("clux1".to_owned())),
        route(MAIN_TABLE, pool, RouteTarget::Unreachable),
        route(MAIN_TABLE, outer, RouteTarget::Unreachable),
        FabricEntry::Policy(PolicyRule::End),
        FabricEntry::Policy(PolicyRule::Skip),
        FabricEntry::Policy(PolicyRule::Return { from: pool, number: 2 }),
        FabricEntry::Policy(PolicyRule::Return { from: outer, number: 2 }),
    ];
    assert_eq!(fabric.entries, expected.into());
}

#[test]
fn without_an_underlay_there_is_no_overlay_but_containers_are_reached() {
    let containers = BTreeMap::from([(Ipv4Addr::new(10, 196, 1, 9), "clux1".to_owned())]);
    let fabric = desired(&KernelNames::of("x"), &view(), None, &containers);
    assert!(fabric.device.is_none() && fabric.entries.len() == 3, "{fabric:?}");
}

fn entry() -> impl Strategy<Value = FabricEntry> {
    let target = prop_oneof![
        Just(RouteTarget::Unreachable),
        Just(RouteTarget::Overlay(None)),
        (1_u8..3).prop_map(|via| RouteTarget::Overlay(Some(Ipv4Addr::new(10, 192, 0, via)))),
    ];
    prop_oneof![
        (1_u16..4, 1_u8..4)
            .prop_map(|(number, host)| FabricEntry::Tunnel { mac: node_mac(number), underlay: Ipv4Addr::new(192, 0, 2, host) }),
        (1_u8..4, 1_u16..4)
            .prop_map(|(host, number)| FabricEntry::Neighbour { address: Ipv4Addr::new(10, 192, 0, host), mac: node_mac(number) }),
        (1_u32..3, 1_u8..4, target).prop_map(|(table, last, target)| {
            FabricEntry::Route { table, destination: Subnet::containing(Ipv4Addr::new(10, 196, 0, last), 32).unwrap(), target }
        }),
        Just(FabricEntry::Policy(PolicyRule::Skip)),
        (1_u16..4).prop_map(|number| FabricEntry::Policy(PolicyRule::Return {
            from: Subnet::containing(Ipv4Addr::new(10, 0, 0, 0), 8).unwrap(),
            number
        })),
    ]
}

/// Generates a set with one entry per key, as in the kernel.
fn entries() -> impl Strategy<Value = BTreeMap<String, FabricEntry>> {
    btree_set(entry(), 0..12).prop_map(|set| set.into_iter().map(|entry| (name(&entry), entry)).collect())
}

/// Returns the key by which the kernel identifies an entry.
fn name(entry: &FabricEntry) -> String {
    match entry {
        FabricEntry::Tunnel { mac, .. } => format!("{mac:?}"),
        FabricEntry::Neighbour { address, .. } => format!("{address}"),
        FabricEntry::Route { table, destination, target } => format!("{table} {destination} {}", *target == RouteTarget::Unreachable),
        FabricEntry::Policy(policy) => format!("{policy:?}"),
        FabricEntry::Ipv6(entry) => format!("IPv6 {}", name(entry)),
    }
}

proptest! {
    #[test]
    fn applying_the_diff_turns_the_old_entries_into_the_new_ones(old in entries(), new in entries()) {
        let set = |map: &BTreeMap<String, FabricEntry>| map.values().cloned().collect::<BTreeSet<_>>();
        let mut kernel = old.clone();
        for operation in difference(&set(&old), &set(&new)) {
            match operation {
                Operation::Put(entry) => drop(kernel.insert(name(&entry), entry)),
                Operation::Remove(entry) => prop_assert_eq!(kernel.remove(&name(&entry)), Some(entry)),
            }
            // A key that is in both sets is never missing.
            prop_assert!(old.keys().filter(|key| new.contains_key(*key)).all(|key| kernel.contains_key(key)));
        }
        prop_assert_eq!(set(&kernel), set(&new));
        prop_assert!(difference(&set(&new), &set(&new)).is_empty());
    }
}
