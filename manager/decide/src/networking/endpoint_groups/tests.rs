//! Tests of divided services, from the state to the share of the traffic that each replica gets.

use std::sync::Arc;
use std::time::Duration;

use cluster_types::*;

use super::*;
use crate::networking::network_view::tests::Watcher;
use crate::networking::network_view::{Fabric, build};
use crate::networking::whole_services::WholeServices;
use crate::testbed::{Testbed, ingress_port, node, node_id, service_id, spec};

fn cluster(nodes: u128, replicas: u64) -> Testbed {
    let mut bed = Testbed::new(nodes);
    bed.create(1, ServiceSpec { ports: vec![ingress_port(80)], ..spec("web", replicas) });
    bed.settle();
    bed
}

fn web(items: &ViewItems) -> ServiceView {
    let ViewItem::Service(service) = &*items[&ViewKey::Service(service_id(1))] else { panic!() };
    service.clone()
}

/// Returns the ratio between the highest and the lowest load of a replica.
fn imbalance(view: &View, whole: &WholeServices, rates: &[(u128, u32)]) -> f64 {
    let fabric = Fabric::of(view);
    let mut loads: BTreeMap<Ipv4Addr, f64> = view.tasks_of_service(service_id(1)).map(|task| (task.addresses[0].address, 0.0)).collect();
    for (node, rate) in rates {
        let service = web(&fabric.parts(view, node_id(*node), &whole.of_node(node_id(*node))).0);
        let targets = Vec::from_iter(service.networks[0].targets().filter(|address| !service.groups.unwrap().is_spare(*address)));
        targets.iter().for_each(|address| *loads.get_mut(address).unwrap() += f64::from(*rate) / targets.len() as f64);
    }
    loads.values().copied().fold(0.0, f64::max) / loads.values().copied().fold(f64::MAX, f64::min)
}

fn report(whole: &mut WholeServices, bed: &Testbed, node: u128, demand: Demand, is_first: bool) {
    whole.report(&bed.view(), node_id(node), &[(service_id(1), demand)].into(), is_first, bed.now);
}

#[test]
fn every_replica_gets_its_share_wherever_the_traffic_enters() {
    let bed = cluster(200, 4_000);
    let everywhere = |rate: fn(u32) -> u32| Vec::from_iter((1..=200).map(|node| (u128::from(node), rate(node))));
    // The second number is the most nodes that may need the whole service.
    let cases = [
        (everywhere(|_| 600), 10),
        (everywhere(|node| 300 + node * 7_919 % 600), 20),
        (everywhere(|node| if node <= 2 { 1_000_000 } else { 60 }), 2),
        (everywhere(|node| 100_000 / node), 20),
        (everywhere(|node| if node % 4 == 1 { 600 } else { 0 }), 50),
        (vec![(7, 1)], 1),
        (vec![(1, 9_000), (2, 9_000), (3, 9_000)], 3),
    ];
    for (rates, most) in cases {
        let mut whole = WholeServices::default();
        rates.iter().for_each(|&(node, rate)| report(&mut whole, &bed, node, Demand { rate, ..Demand::default() }, false));
        let gaining = whole.rebalance(&bed.view(), bed.now);
        let imbalance = imbalance(&bed.view(), &whole, &rates);
        assert!(imbalance <= 1.101 && gaining.len() <= most, "{imbalance} with {} whole for {rates:?}", gaining.len());
        assert_eq!(whole.rebalance(&bed.view(), bed.now.plus(Duration::from_secs(3_600))), [].into(), "the choice is stable");
    }
}

#[test]
fn a_group_has_an_endpoint_on_every_host_and_the_groups_cover_all_replicas() {
    let view = cluster(150, 2_001).view();
    let hosts: BTreeMap<Ipv4Addr, _> = view.tasks_of_service(service_id(1)).map(|task| (task.addresses[0].address, task.node)).collect();
    let mut covered = Vec::new();
    for node in 1..=3 {
        let service = web(&build(&view, node_id(node)));
        let (groups, addresses) = (service.groups.unwrap(), Vec::from_iter(service.networks[0].targets()));
        assert!(groups.count.get() == 3 && addresses.len() < 750, "{}", addresses.len());
        assert_eq!(BTreeSet::from_iter(addresses.iter().map(|address| hosts[address])).len(), 150);
        assert!(addresses.iter().filter(|address| groups.is_spare(**address)).count() >= MIN_SPARES);
        covered.extend(addresses.into_iter().filter(|address| !groups.is_spare(*address)));
    }
    covered.sort();
    assert!(covered.iter().eq(hosts.keys()));
}

#[test]
fn a_service_is_divided_only_while_it_and_the_cluster_are_large_and_any_replica_will_do() {
    let mut bed = Testbed::new(99);
    let mut wide = ServiceSpec { ports: vec![ingress_port(80)], ..spec("web", 1_001) };
    wide.task.placement.max_per_node = 1;
    let id = bed.create(1, wide.clone());
    bed.settle();
    let mut watcher = Watcher::new(&bed);
    let mut is_divided_after = |change: &dyn Fn(&mut Testbed)| {
        change(&mut bed);
        bed.pass();
        watcher.follow(&bed);
        web(&build(&bed.view(), node_id(1))).groups.is_some()
    };
    assert!(!is_divided_after(&|_| {}));
    assert!(is_divided_after(&|bed| bed.apply(vec![Change::Create(Object::Node(Arc::new(node(100))))])));
    let changes: [fn(&mut ServiceSpec); 3] = [
        |spec| spec.mode = ServiceMode::Replicated { replicas: 1_000 },
        |spec| spec.endpoint.affinity = EndpointAffinity::ClientIp,
        |spec| spec.task.container.hostname = Some("front".to_owned()),
    ];
    for change in changes {
        assert!(!is_divided_after(&|bed| bed.update(id, change)));
        assert!(is_divided_after(&|bed| bed.update(id, |spec| *spec = wide.clone())));
    }
    assert!(!is_divided_after(&|bed| bed.remove(ObjectKey::Node(node_id(100)))));
}

#[test]
fn a_node_keeps_a_whole_service_across_leaders_and_for_a_while_after_it_needed_it() {
    let (mut bed, mut whole) = (cluster(100, 1_001), WholeServices::default());
    let holders = |whole: &WholeServices| Vec::from_iter((1..=4).filter(|node| !whole.of_node(node_id(*node)).is_empty()));
    report(&mut whole, &bed, 1, Demand { has_all: true, ..Demand::default() }, true);
    report(&mut whole, &bed, 2, Demand { has_all: true, ..Demand::default() }, false);
    report(&mut whole, &bed, 3, Demand { needs_all: true, ..Demand::default() }, false);
    whole.keep(node_id(4), service_id(1), bed.now);
    for (seconds, expected) in [(599, vec![1, 3, 4]), (2, vec![3])] {
        bed.now = bed.now.plus(Duration::from_secs(seconds));
        whole.rebalance(&bed.view(), bed.now);
        assert_eq!(holders(&whole), expected);
    }
    bed.remove(ObjectKey::Service(service_id(1)));
    whole.rebalance(&bed.view(), bed.now);
    assert!(whole.is_empty());
}

#[test]
fn a_group_waits_for_a_starting_task_only_if_it_has_an_endpoint() {
    let on_hosts = |list: &'static [(u128, u32)]| list.iter().map(|&(host, address)| (node_id(host), Ipv4Addr::from_bits(address)));
    let spares = spares(3.try_into().unwrap(), 0, on_hosts(&[(1, 30), (2, 61), (3, 91)]), on_hosts(&[(2, 63), (2, 65), (3, 92)]));
    let spares = Vec::from_iter(spares.iter().map(|group| Vec::from_iter(group.iter().map(|address| address.to_bits()))));
    assert_eq!(spares, [vec![91], vec![30], vec![30, 61, 91]]);
}

#[test]
fn the_groups_follow_each_step_of_starting_tasks() {
    let mut bed = cluster(100, 150);
    let mut watcher = Watcher::new(&bed);
    bed.update(service_id(1), |spec| (spec.mode, spec.task.placement.max_per_node) = (ServiceMode::Replicated { replicas: 1_001 }, 3));
    bed.settle_checked(|bed| watcher.follow(bed));
    assert!(web(&build(&bed.view(), node_id(1))).is_partial());
}
