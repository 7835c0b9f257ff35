//! Tests of changes of transport, with nodes that apply their views late.

use cluster_types::overlay::TunnelReport;
use cluster_types::{NodeDescription, NodeNetwork, NodeStep};
use proptest::prelude::*;

use super::*;
use crate::testbed::{Testbed, node_id};

const NODES: [u128; 3] = [1, 2, 3];

fn bed(initial: fn(u16, Timestamp) -> OverlayConfig) -> Testbed {
    let mut bed = Testbed::new(3);
    for id in NODES.map(node_id) {
        let description = NodeDescription { registry: Some(4750), ..bed.view().node(id).unwrap().description.clone() };
        bed.apply(vec![Change::Node(id, NodeStep::Describe(description))]);
    }
    let initial = initial(4789, bed.now);
    store(&mut bed, initial);
    bed
}

fn config(bed: &Testbed) -> OverlayConfig {
    bed.view().cluster().unwrap().overlay.clone().unwrap()
}

fn store(bed: &mut Testbed, config: OverlayConfig) {
    let cluster = Cluster { overlay: Some(config), ..Cluster::clone(bed.view().cluster().unwrap()) };
    bed.apply(vec![Change::Update { expect: cluster.meta.version, object: Object::Cluster(Arc::new(cluster)) }]);
}

fn request(bed: &mut Testbed, change: impl Fn(&OverlayConfig) -> OverlayConfig) {
    let changed = change(&config(bed));
    store(bed, changed);
}

fn acknowledge(bed: &mut Testbed, node: u128, unreachable: &[u128]) -> OverlayStage {
    let stage = config(bed).stage;
    let report =
        TunnelReport { stage: stage.number, unreachable: unreachable.iter().copied().map(node_id).collect(), ..TunnelReport::default() };
    bed.apply(vec![Change::Node(node_id(node), NodeStep::Network(NodeNetwork { tunnel: Some(report), ..NodeNetwork::default() }))]);
    stage
}

/// Lets `nodes` acknowledge every stage, and returns the ports that carried traffic, in order.
fn finish(bed: &mut Testbed, nodes: &[u128]) -> Vec<u16> {
    let mut ports = Vec::new();
    for _ in 0..12 {
        nodes.iter().for_each(|node| _ = acknowledge(bed, *node, &[]));
        ports.push(bed.view().cluster().unwrap().overlay_port());
        bed.pass();
    }
    ports.dedup();
    ports
}

#[test]
fn keys_rotate_after_ninety_days_and_return_to_the_data_port() {
    let mut bed = bed(OverlayConfig::encrypted);
    bed.advance(KEY_LIFETIME - DAY);
    assert_eq!(finish(&mut bed, &NODES), [4789]);
    bed.advance(DAY);
    assert_eq!(finish(&mut bed, &NODES), [4789, 4790, 4789]);
    assert_eq!(config(&bed).stage.sending, Transport::Encrypted(2));
}

#[test]
fn a_blocked_pair_is_named_and_the_change_is_abandoned() {
    let mut bed = bed(OverlayConfig::plain);
    request(&mut bed, |config| set_encryption(config, true));
    bed.pass();
    acknowledge(&mut bed, 2, &[3]);
    assert_eq!(finish(&mut bed, &[1, 3]), [4789]);
    let presence = crate::nodes::liveness::Presence { leader_since: bed.now, grace: DAY, ..Default::default() };
    bed.apply(crate::pass(&bed.view(), bed.now.plus(PROBE_TIMEOUT), 0, &crate::Dirty::all(), &presence).changes);
    assert_eq!(finish(&mut bed, &[1, 3]), [4789]);
    assert_eq!(config(&bed).failure.unwrap(), "node-2 has not reached node-3 on UDP port 4790");
    assert!(!config(&bed).is_changing());
}

#[test]
fn a_change_waits_for_a_silent_node_until_it_is_down() {
    let mut bed = bed(OverlayConfig::plain);
    request(&mut bed, |config| set_encryption(config, true));
    assert_eq!(finish(&mut bed, &[1, 2]), [4789]);
    bed.set_node(3, NodeState::Down);
    assert_eq!(finish(&mut bed, &[1, 2]), [4789, 4790]);
    assert_eq!(progress(&bed.view(), &config(&bed)), None);
}

proptest! {
    #[test]
    fn every_node_accepts_what_any_other_sends(actions in prop::collection::vec(0_usize..40, 0..200)) {
        let mut bed = bed(OverlayConfig::plain);
        let mut applied = [config(&bed).stage; 3];
        for action in actions {
            match action {
                0 | 1 => request(&mut bed, |config| set_encryption(config, action == 0)),
                2 => request(&mut bed, with_new_keys),
                3 => bed.advance(PROBE_TIMEOUT),
                4..16 => drop(bed.pass()),
                _ => applied[action % 3] = acknowledge(&mut bed, NODES[action % 3], &[]),
            }
            for receiver in applied {
                prop_assert!(applied.iter().all(|sender| receiver.accepted().any(|accepted| accepted == sender.sending)), "{applied:?}");
                let ports: Vec<u16> = receiver.accepted().map(|transport| receiver.ports.of(transport)).collect();
                prop_assert_ne!(ports.first(), ports.get(1));
            }
        }
        finish(&mut bed, &NODES);
        prop_assert_eq!(progress(&bed.view(), &config(&bed)), None);
    }
}
