//! Tests of when an older cluster enables encryption at rest.

use cluster_types::*;

use super::DELAY;
use crate::testbed::Testbed;

fn is_encrypted_after_pass(bed: &mut Testbed) -> bool {
    bed.pass();
    bed.view().cluster().unwrap().encryption.is_some()
}

#[test]
fn an_older_cluster_is_encrypted_a_day_after_its_last_host_was_upgraded() {
    let mut bed = Testbed::new(2);
    bed.advance(DELAY / 2);
    assert!(!is_encrypted_after_pass(&mut bed), "the copy from before the upgrade is still kept");
    // Another node is upgraded, which restarts the wait.
    bed.set_node(2, NodeState::Ready);
    bed.advance(DELAY / 2);
    assert!(!is_encrypted_after_pass(&mut bed));
    bed.advance(DELAY / 2);
    assert!(is_encrypted_after_pass(&mut bed));
    assert_eq!(bed.pass().changes, [], "once");
}
