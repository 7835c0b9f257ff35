//! Tests of the order in which a lost manager is replaced.

use cluster_types::{NodeStep, RaftMember};

use super::ReplacementStep::{Abandon, Begin, Demote};
use super::*;
use crate::nodes::membership::{MembershipChange, next_change};
use crate::testbed::{Testbed, node_id};

/// Returns a cluster whose third manager has just gone down. Of the workers, 5 and 6 are eligible.
fn after_a_loss() -> (Testbed, RaftGroup) {
    let mut bed = Testbed::new(6);
    let policy = ManagerPolicy { count: 3, replace_after: ManagerPolicy::DEFAULT_DELAY, candidate: None, failed: None };
    let cluster = Cluster { manager_policy: Some(policy), ..Cluster::clone(bed.view().cluster().unwrap()) };
    bed.apply(vec![Change::Update { expect: cluster.meta.version, object: Object::Cluster(Arc::new(cluster)) }]);
    for number in 1..=3 {
        bed.update_node(number.into(), |spec| spec.role = Role::Manager);
        admit(&mut bed, number);
    }
    for number in [5, 6] {
        bed.update_node(number, |spec| _ = spec.labels.insert("cluster.manager".to_owned(), "eligible".to_owned()));
    }
    bed.set_node(3, NodeState::Down);
    (bed, RaftGroup { own: 1, voters: [1, 2, 3].into(), reachable: [2].into(), ..RaftGroup::default() })
}

fn admit(bed: &mut Testbed, number: u8) {
    let member = RaftMember { raft_id: number.into(), address: ([10, 0, 0, number], 4740).into() };
    bed.apply(vec![Change::Node(node_id(number.into()), NodeStep::Seat(Some(member)))]);
}

fn step(bed: &mut Testbed, group: &RaftGroup) -> Option<ReplacementStep> {
    let step = next_step(&bed.view(), group, bed.now)?;
    bed.apply(step.changes(&bed.view(), bed.now));
    Some(step)
}

fn with_caught_up_candidate() -> (Testbed, RaftGroup) {
    let (mut bed, group) = after_a_loss();
    assert_eq!(step(&mut bed, &group), None);
    bed.advance(ManagerPolicy::DEFAULT_DELAY);
    assert_eq!([step(&mut bed, &group), step(&mut bed, &group)], [Some(Begin(node_id(5))), None]);
    admit(&mut bed, 5);
    (bed, RaftGroup { learners: [5].into(), caught_up: [5].into(), reachable: [2, 5].into(), ..group })
}

#[test]
fn the_lost_voter_leaves_before_the_candidate_votes() {
    let (mut bed, group) = with_caught_up_candidate();
    assert_eq!([step(&mut bed, &group), step(&mut bed, &group)], [Some(Demote(node_id(3))), None]);
    assert_eq!(next_change(&bed.view(), &group), Some(MembershipChange::Remove { raft_id: 3 }));
}

#[test]
fn a_manager_that_returns_in_time_keeps_its_role() {
    let (mut bed, group) = with_caught_up_candidate();
    bed.set_node(3, NodeState::Ready);
    assert_eq!(step(&mut bed, &group), Some(Demote(node_id(5))));
}

#[test]
fn only_marked_workers_are_tried_and_each_in_turn() {
    let (mut bed, group) = after_a_loss();
    for number in [5, 6, 5] {
        bed.advance(ManagerPolicy::DEFAULT_DELAY);
        assert_eq!(step(&mut bed, &group), Some(Begin(node_id(number))));
        bed.advance(PROMOTION_TIMEOUT);
        assert_eq!(step(&mut bed, &group), Some(Abandon(node_id(number))));
    }
    assert!(bed.view().node(node_id(3)).unwrap().is_manager());
}
