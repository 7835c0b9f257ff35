//! Tests of when an older cluster enables encryption at rest.

use cluster_types::*;

use super::WAY_BACK;
use crate::testbed::{Testbed, node_id};

/// Upgrades a node, which starts a new session.
fn upgrade(bed: &mut Testbed, number: u128, format: Format) {
    let description = NodeDescription { format, ..bed.view().node(node_id(number)).unwrap().description.clone() };
    bed.apply(vec![Change::Node(node_id(number), NodeStep::Describe(description))]);
    bed.set_node(number, NodeState::Ready);
}

fn seals(bed: &mut Testbed) -> bool {
    bed.pass();
    bed.view().cluster().unwrap().sealing.is_some()
}

#[test]
fn an_older_cluster_seals_a_day_after_its_last_host_was_upgraded() {
    let mut bed = Testbed::new(2);
    upgrade(&mut bed, 1, Format::SEALED);
    bed.advance(2 * WAY_BACK);
    assert!(!seals(&mut bed), "one node could not read encrypted data");
    upgrade(&mut bed, 2, Format::SEALED);
    bed.advance(WAY_BACK / 2);
    assert!(!seals(&mut bed), "the upgrade may still be rolled back");
    // One node is downgraded and upgraded again, which restarts the one-day wait.
    upgrade(&mut bed, 2, Format::NAMED);
    upgrade(&mut bed, 2, Format::SEALED);
    bed.advance(WAY_BACK / 2);
    assert!(!seals(&mut bed));
    bed.advance(WAY_BACK / 2);
    assert!(seals(&mut bed));
    assert_eq!(bed.pass().changes, [], "once");
}
