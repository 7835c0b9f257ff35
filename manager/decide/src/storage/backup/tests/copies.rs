//! The copies of a `hosts` target follow the nodes, without a backup.

use std::collections::BTreeSet;

use super::*;
use crate::nodes::departure::{Departure, assess};
use crate::testbed::node;

/// Returns a cluster whose volume has a backup on both other nodes, and those nodes.
fn with_copies() -> (Testbed, [NodeId; 2]) {
    let (mut bed, _) = cluster(|_| {});
    step(&mut bed, RepositoryStep::Opened(vec![1].into(), Vec::new()));
    let holders = copy(&mut bed);
    store(&mut bed, "a");
    assert!(!holders.contains(&home(&bed)));
    (bed, Vec::from_iter(holders).try_into().unwrap())
}

/// Does what the leader does for a copy, and returns the chosen nodes.
fn copy(bed: &mut Testbed) -> BTreeSet<NodeId> {
    let view = bed.view();
    let chosen = choose_holders(&view, repository(&view, TARGET, &subject()).unwrap(), &BTreeSet::new());
    chosen.iter().for_each(|node| step(bed, RepositoryStep::Holder(*node, true)));
    step(bed, RepositoryStep::Complete(chosen.clone()));
    chosen
}

fn add_node(bed: &mut Testbed) {
    bed.apply(vec![Change::Create(Object::Node(Arc::new(node(4))))]);
}

fn copy_due_in(bed: &Testbed) -> Option<Duration> {
    due_in(bed, &Job::Copy(TARGET, subject()))
}

fn departure(bed: &Testbed, node: NodeId) -> Departure {
    let view = bed.view();
    assess(&view, bed.now, view.node(node).unwrap())
}

#[test]
fn a_removed_holder_is_replaced_at_once_and_a_lost_one_after_ten_minutes() {
    let (mut bed, [first, second]) = with_copies();
    add_node(&mut bed);
    assert_eq!(copy_due_in(&bed), None, "a new node moves no copy");
    bed.set_node(first.bits(), NodeState::Down);
    assert_eq!(copy_due_in(&bed), Some(Duration::from_secs(600)));
    bed.remove(ObjectKey::Node(first));
    assert_eq!(copy_due_in(&bed), Some(Duration::ZERO));
    assert_eq!(only_stored_on(&bed.view(), second), Some(&subject()));
    assert_eq!(copy(&mut bed), [second, node_id(4)].into());
    assert_eq!((copy_due_in(&bed), only_stored_on(&bed.view(), second)), (None, None));
}

#[test]
fn a_holder_leaves_when_its_successor_has_the_backups() {
    let (mut bed, [first, _]) = with_copies();
    add_node(&mut bed);
    let waiting = Departure::Waiting("the backups of volume data are being copied to another node".to_owned());
    assert_eq!(departure(&bed, first), waiting);
    bed.update_node(first.bits(), |node| node.availability = Availability::Drain);
    assert_eq!(copy_due_in(&bed), Some(Duration::ZERO));

    step(&mut bed, RepositoryStep::Failed(Operation::Copy, "the disk is nearly full".into()));
    assert!(matches!(departure(&bed, first), Departure::Refused { why, .. } if why.ends_with("the disk is nearly full")));
    assert!(problems(&bed.view())[0].what.starts_with("the last copy of volume data in target peers failed"));
    bed.now = bed.now.plus(copy_due_in(&bed).unwrap());
    assert_eq!(departure(&bed, first), waiting);

    copy(&mut bed);
    assert_eq!((departure(&bed, first), problems(&bed.view())), (Departure::Ready, Vec::new()));
}

#[test]
fn a_holder_that_has_missed_a_backup_is_completed_before_the_other_one_leaves() {
    let (mut bed, [first, second]) = with_copies();
    assert_eq!(departure(&bed, first), Departure::Ready);
    bed.set_node(second.bits(), NodeState::Down);
    copy(&mut bed);
    store(&mut bed, "b");
    assert!(matches!(departure(&bed, first), Departure::Refused { why, .. } if why.ends_with("no other node can take them")));
    bed.set_node(second.bits(), NodeState::Ready);
    assert!(matches!(departure(&bed, first), Departure::Waiting(_)));
    assert_eq!(copy_due_in(&bed), Some(Duration::ZERO));
    copy(&mut bed);
    assert_eq!(departure(&bed, first), Departure::Ready);
}

#[test]
fn an_incomplete_copy_is_not_passed_on_as_a_complete_one() {
    let (mut bed, [first, second]) = with_copies();
    step(&mut bed, RepositoryStep::Complete([first].into()));
    add_node(&mut bed);
    bed.set_node(first.bits(), NodeState::Down);
    assert_eq!(copy_due_in(&bed), None);
    assert!(matches!(departure(&bed, second), Departure::Refused { why, .. } if why.ends_with("may have later backups of volume data")));
}
