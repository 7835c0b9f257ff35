//! Tests of when an older cluster enables encryption at rest.

use cluster_types::*;

use super::DOWNGRADE_WINDOW;
use crate::testbed::{Testbed, node_id};

/// Upgrades a node, which starts a new session.
fn upgrade(bed: &mut Testbed, number: u128, format: FormatVersion) {
    let description = NodeDescription { format, ..bed.view().node(node_id(number)).unwrap().description.clone() };
    bed.apply(vec![Change::Node(node_id(number), NodeStep::Describe(description))]);
    bed.set_node(number, NodeState::Ready);
}

fn is_encrypted_after_pass(bed: &mut Testbed) -> bool {
    bed.pass();
    bed.view().cluster().unwrap().encryption.is_some()
}

#[test]
fn an_older_cluster_is_encrypted_a_day_after_its_last_host_was_upgraded() {
    let mut bed = Testbed::new(2);
    upgrade(&mut bed, 1, FormatVersion::ENCRYPTION);
    bed.advance(2 * DOWNGRADE_WINDOW);
    assert!(!is_encrypted_after_pass(&mut bed), "one node could not read encrypted data");
    upgrade(&mut bed, 2, FormatVersion::ENCRYPTION);
    bed.advance(DOWNGRADE_WINDOW / 2);
    assert!(!is_encrypted_after_pass(&mut bed), "the upgrade may still be rolled back");
    // One node is downgraded and upgraded again, which restarts the one-day wait.
    upgrade(&mut bed, 2, FormatVersion::NAMED);
    upgrade(&mut bed, 2, FormatVersion::ENCRYPTION);
    bed.advance(DOWNGRADE_WINDOW / 2);
    assert!(!is_encrypted_after_pass(&mut bed));
    bed.advance(DOWNGRADE_WINDOW / 2);
    assert!(is_encrypted_after_pass(&mut bed));
    assert_eq!(bed.pass().changes, [], "once");
}
