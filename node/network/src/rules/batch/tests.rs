//! Tests that use `nft` as the reference: a table changed by our batches must list identically to
//! one that `nft` loaded from the full text. They require root and `nft`.

use std::net::Ipv4Addr;
use std::sync::Arc;

use cluster_types::{
    EndpointAffinity, EndpointMode, EndpointView, NetworkId, NetworkView, NodeId, PeerView, Protocol, PublishMode, PublishedPort,
    ServiceId, ServiceNetworkView, ServiceView, Subnet, SyncItem as _, ViewItem,
};
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed, TestRunner};

use super::*;
use crate::netfilter::Netfilter;
use crate::nft;
use crate::rules::tests::strategies;
use crate::rules::{RuleInputs, RulesetChange, RulesetDraft};
use crate::tests::lab::Machine;

const AFFINITIES: [EndpointAffinity; 2] = [EndpointAffinity::None, EndpointAffinity::ClientIp];
const NAME: &str = "cluster_test";

/// Two network namespaces, of which one receives batches and the other whole documents.
struct KernelPair {
    changed: Machine,
    whole: Machine,
    socket: Netfilter,
}

impl KernelPair {
    fn new() -> Self {
        let changed = Machine::new();
        let socket = changed.place.within(Netfilter::open).unwrap();
        Self { changed, whole: Machine::new(), socket }
    }

    /// Loads the first table and then moves to each following one with a batch.
    fn follow(&self, wishes: impl IntoIterator<Item = RuleInputs>) {
        let mut draft = RulesetDraft::default();
        for (number, inputs) in wishes.into_iter().enumerate() {
            match draft.update(inputs) {
                RulesetChange::Whole if number == 0 => load(&self.changed, draft.rules().document()),
                RulesetChange::Whole => panic!("input {number} needs a full rewrite"),
                RulesetChange::Steps(steps) => {
                    self.socket.commit(&batch(NAME, &steps)).unwrap_or_else(|error| panic!("input {number}: {error}"));
                    load(&self.whole, draft.rules().document());
                    let (changed, whole) = (list(&self.changed), list(&self.whole));
                    let differing = changed.lines().zip(whole.lines()).find(|(ours, theirs)| ours != theirs);
                    assert!(changed == whole, "input {number}: {differing:#?}");
                }
            }
            draft.mark_written();
        }
    }
}

fn load(machine: &Machine, document: String) {
    machine.run(async move { nft::apply(&document).await }).unwrap();
}

fn list(machine: &Machine) -> String {
    machine.run(nft::list(NAME)).unwrap().unwrap()
}

fn host(items: impl IntoIterator<Item = ViewItem>) -> RuleInputs {
    let mut view = strategies::host();
    view.extend(items.into_iter().map(|item| (item.key(), Arc::new(item))));
    RuleInputs { tag: "test".to_owned(), view: Arc::new(view), ..RuleInputs::default() }
}

fn service(number: u16, affinity: EndpointAffinity, endpoints: u32, protocols: &[Protocol]) -> ViewItem {
    let endpoint = |at| EndpointView { address: Ipv4Addr::from_bits(0x0ac5_0001 + at), hostname: Default::default(), replica: None };
    let port = |&protocol| PublishedPort { target: 80, published: 8000 + number, protocol, mode: PublishMode::Ingress, address: None };
    let network = ServiceNetworkView {
        network: NetworkId::from_bits(1),
        vip: Some(Ipv4Addr::from_bits(0x0ac4_0001 + u32::from(number))),
        containers: None,
        aliases: Vec::new(),
        endpoints: (0..endpoints).map(endpoint).collect(),
    };
    ViewItem::Service(ServiceView {
        id: ServiceId::from_bits(number.into()),
        name: String::new(),
        mode: EndpointMode::Vip,
        affinity,
        networks: vec![network],
        ports: protocols.iter().map(port).collect(),
        routes: None,
        groups: None,
    })
}

/// Returns inputs with numbered internal networks and a peer that owns their addresses, so that
/// every interval set contains them.
fn networks(subnets: &[Subnet]) -> RuleInputs {
    let network = |(subnet, number): (&Subnet, u128)| {
        let id = NetworkId::from_bits(number);
        ViewItem::Network(NetworkView {
            id,
            name: String::new(),
            subnet: *subnet,
            internal: true,
            leased: Vec::new(),
            names: Default::default(),
        })
    };
    let peer = PeerView {
        node: NodeId::from_bits(2),
        number: 0x0203,
        underlay: Some(Ipv4Addr::new(192, 0, 2, 2)),
        blocks: subnets.to_vec(),
        tunnel: None,
    };
    host(subnets.iter().zip(1..).map(network).chain([ViewItem::Peer(peer)]))
}

fn subnets(texts: &str) -> Vec<Subnet> {
    texts.split_whitespace().map(|text| text.parse().unwrap()).collect()
}

/// Runs a property test. A failure prints the seed that reproduces it.
fn check_all(cases: u32, sequences: impl Strategy<Value = Vec<RuleInputs>>) {
    let seed = if let RngSeed::Fixed(seed) = Config::default().rng_seed { seed } else { rand::random() };
    let config = Config { cases, rng_seed: RngSeed::Fixed(seed), max_shrink_iters: 50, failure_persistence: None, ..Config::default() };
    let witness = KernelPair::new();
    let follow = |sequence| {
        witness.follow(sequence);
        Ok(())
    };
    TestRunner::new(config).run(&sequences, follow).unwrap_or_else(|error| panic!("PROPTEST_RNG_SEED={seed}: {error}"));
}

#[test]
fn batches_match_a_full_reload_for_arbitrary_inputs() {
    check_all(12, proptest::collection::vec(strategies::inputs(), 6));
}

#[test]
fn batches_match_a_full_reload_for_inputs_that_differ_in_services() {
    check_all(12, strategies::similar_inputs().prop_map(|(old, new)| vec![old.clone(), new, old]));
}

#[test]
fn batches_match_a_full_reload_for_few_and_many_endpoints() {
    let both = |count| AFFINITIES.into_iter().zip(1..).map(move |(by, id)| service(id, by, count, &[Protocol::Tcp, Protocol::Udp]));
    KernelPair::new().follow([0, 1, 2, 64, 65, 3000, 5000, 64, 65, 0].map(|count| host(both(count))));
}

#[test]
fn batches_match_a_full_reload_for_ten_thousand_services() {
    let all = |endpoints| host((0..10_000).map(|number| service(number, AFFINITIES[usize::from(number % 2)], endpoints, &[])));
    KernelPair::new().follow([all(0), all(1), all(2), all(0)]);
}

#[test]
fn batches_match_a_full_reload_for_adjacent_and_boundary_ranges() {
    let sequence = [
        "",
        "10.1.1.0/24",
        "10.1.1.0/24 10.1.0.0/24 10.1.2.0/24",
        "10.1.0.0/24 10.1.2.0/24",
        "10.1.0.0/23 10.1.2.0/24 10.1.3.0/29",
        "10.1.0.0/22",
        "10.128.0.0/10 11.0.0.0/8",
        "0.0.0.0/8 255.255.255.0/24",
        "0.0.0.0/8 255.255.255.0/24 1.0.0.0/8 255.255.254.0/24",
        "0.0.0.0/9 255.255.254.0/23",
        "255.255.254.0/24",
        "",
    ];
    KernelPair::new().follow(sequence.map(|texts| networks(&subnets(texts))));
    // Ranges that `nft` created can be deleted too.
    KernelPair::new().follow(sequence.into_iter().rev().skip(3).map(|texts| networks(&subnets(texts))));
}

#[test]
fn batches_match_a_full_reload_for_arbitrary_adjacent_ranges() {
    let quarter = |third: u8| {
        let part = move |last, prefix| Subnet::containing(Ipv4Addr::new(10, 1, third, last), prefix).unwrap();
        proptest::sample::select(vec![vec![], vec![part(0, 24)], vec![part(0, 25)], vec![part(128, 25)], vec![part(0, 25), part(128, 25)]])
    };
    let inputs = [0, 1, 2, 3].map(quarter).prop_map(|parts| networks(&parts.concat()));
    check_all(6, proptest::collection::vec(inputs, 10));
}

#[test]
fn batches_match_a_full_reload_for_more_ranges_than_fit_in_one_message() {
    let many = |range: std::ops::Range<u32>| range.map(|at| Subnet::containing(Ipv4Addr::from_bits(0x0a01_0000 + 8 * at), 29).unwrap());
    KernelPair::new().follow([0..0, 0..300, 150..450, 0..0].map(|range| networks(&many(range).collect::<Vec<_>>())));
}

#[test]
fn batches_match_a_full_reload_for_local_networks_and_forwarding_modes() {
    let with = |local: &[u128], is_router| {
        let local = local.iter().copied().map(NetworkId::from_bits).collect();
        RuleInputs { local, is_router, ..networks(&subnets("172.24.0.0/20 172.25.0.0/16")) }
    };
    KernelPair::new().follow([with(&[1], true), with(&[1, 2], false), with(&[2], true)]);
}

#[test]
fn a_refused_batch_changes_nothing_and_leaves_nothing_in_the_socket() {
    let witness = KernelPair::new();
    witness.follow([host([])]);
    let before = (list(&witness.changed), witness.socket.generation().unwrap());
    // The errors of the larger batch overflow the socket buffer.
    for wrong in [1, 5000] {
        let mut steps = vec![RulesetStep::AddChain("new".to_owned())];
        steps.extend(vec![RulesetStep::FlushChain("missing".to_owned()); wrong]);
        assert!(witness.socket.commit(&batch(NAME, &steps)).is_err());
        assert_eq!((list(&witness.changed), witness.socket.generation().unwrap()), before);
    }
    witness.socket.commit(&batch(NAME, &[RulesetStep::AddChain("new".to_owned())])).unwrap();
}
