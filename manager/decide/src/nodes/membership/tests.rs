//! Tests of Raft membership changes: for random groups, no change loses the quorum and the desired
//! roles are reached.

use cluster_state::State;
use proptest::prelude::*;

use super::*;
use crate::samples::{add_manager, node_id};

/// The desired and actual membership of one node.
#[derive(Debug, Clone)]
struct Member {
    wanted: bool,
    voter: bool,
    learner: bool,
    answers: bool,
}

fn any_members() -> impl Strategy<Value = Vec<Member>> {
    let one =
        any::<[bool; 4]>().prop_map(|[wanted, voter, learner, answers]| Member { wanted, voter, learner: learner && !voter, answers });
    prop::collection::vec(one, 1..7)
}

fn setting(members: &[Member]) -> (State, RaftGroup) {
    let mut state = State::new();
    let mut group = RaftGroup::default();
    for (raft_id, member) in (1..).zip(members) {
        add_manager(&mut state, raft_id, if member.wanted { Role::Manager } else { Role::Worker }, Some(raft_id));
        let sets = [(member.voter, &mut group.voters), (member.learner, &mut group.learners), (member.answers, &mut group.reachable)];
        for (belongs, set) in sets {
            if belongs {
                set.insert(raft_id);
            }
        }
    }
    (state, group)
}

fn has_quorum(group: &RaftGroup) -> bool {
    group.voters.iter().filter(|raft_id| group.is_reachable(**raft_id)).count() > group.voters.len() / 2
}

/// Performs a change. Learners catch up immediately.
fn take(group: &mut RaftGroup, step: MembershipChange) {
    match step {
        MembershipChange::AddLearner { raft_id, .. } => drop(group.learners.insert(raft_id)),
        MembershipChange::Promote { raft_id } => {
            assert!(group.learners.remove(&raft_id), "only learners are promoted");
            group.voters.insert(raft_id);
        }
        MembershipChange::Remove { raft_id } => {
            assert_ne!(raft_id, group.own, "a leader does not remove itself");
            assert!(group.voters.remove(&raft_id) | group.learners.remove(&raft_id));
        }
        MembershipChange::TransferLeadership { to } => {
            assert!(group.voters.contains(&to) && group.is_reachable(to));
            group.reachable.insert(group.own);
            group.own = to;
        }
    }
    group.caught_up = group.learners.clone();
}

fn managers(state: &State) -> BTreeSet<u64> {
    desired_voters(&state.view()).into_keys().collect()
}

proptest! {
    #[test]
    fn no_step_loses_the_quorum_and_the_desired_roles_are_reached(members in any_members(), leader: prop::sample::Index) {
        let (state, mut group) = setting(&members);
        prop_assume!(!group.voters.is_empty());
        group.own = *leader.get(&group.voters.iter().copied().collect::<Vec<_>>());
        group.reachable.insert(group.own);
        prop_assume!(has_quorum(&group));
        group.caught_up = group.learners.clone();
        for round in 0.. {
            prop_assert!(round < 40, "the group never converges: {:?}", group);
            let Some(step) = next_change(&state.view(), &group) else { break };
            take(&mut group, step);
            prop_assert!(has_quorum(&group), "{:?} leaves {:?}", step, group);
        }
        let wanted = managers(&state);
        if wanted.iter().all(|raft_id| group.is_reachable(*raft_id)) && !wanted.is_empty() {
            prop_assert_eq!((&group.voters, group.learners.len()), (&wanted, 0));
        }
    }

    #[test]
    fn a_manager_can_be_removed_only_if_a_quorum_remains(members in any_members(), number in 1..7_u64) {
        let (state, group) = setting(&members);
        let mut left = managers(&state);
        let is_manager = left.remove(&number);
        let quorum = has_quorum(&RaftGroup { voters: left.clone(), reachable: group.reachable.clone(), ..RaftGroup::default() });
        let allowed = can_remove_manager(&state.view(), node_id(number), &group.reachable);
        prop_assert_eq!(allowed.is_ok(), !is_manager || quorum);
        prop_assert_eq!(allowed == Err(RemoveManagerError::LastManager), is_manager && left.is_empty());
    }
}

#[test]
fn a_new_manager_catches_up_as_a_learner_before_it_becomes_a_voter() {
    let mut state = State::new();
    add_manager(&mut state, 1, Role::Manager, Some(1));
    add_manager(&mut state, 2, Role::Manager, Some(2));
    add_manager(&mut state, 3, Role::Manager, None);
    let mut group = RaftGroup { own: 1, voters: [1].into(), ..RaftGroup::default() };
    assert_eq!(next_change(&state.view(), &group), Some(MembershipChange::AddLearner { node: node_id(2), raft_id: 2 }));
    group.learners.insert(2);
    group.reachable.insert(2);
    assert_eq!(next_change(&state.view(), &group), None, "the learner has not caught up yet");
    group.caught_up.insert(2);
    assert_eq!(next_change(&state.view(), &group), Some(MembershipChange::Promote { raft_id: 2 }));
}

#[test]
fn a_demoted_leader_transfers_leadership_before_any_other_change() {
    let mut state = State::new();
    add_manager(&mut state, 1, Role::Worker, Some(1));
    add_manager(&mut state, 2, Role::Manager, Some(2));
    add_manager(&mut state, 3, Role::Worker, Some(3));
    let mut group = RaftGroup { own: 1, voters: [1, 2, 3].into(), reachable: [1, 2, 3].into(), ..RaftGroup::default() };
    assert_eq!(next_change(&state.view(), &group), Some(MembershipChange::TransferLeadership { to: 2 }));
    group.own = 2;
    assert_eq!(next_change(&state.view(), &group), Some(MembershipChange::Remove { raft_id: 1 }));
    group = RaftGroup { own: 1, voters: [1, 2].into(), reachable: [1].into(), ..group };
    assert_eq!(next_change(&state.view(), &group), None, "no reachable voter could take over");
}

#[test]
fn removing_the_last_manager_or_breaking_quorum_is_rejected_with_a_reason() {
    let mut state = State::new();
    add_manager(&mut state, 1, Role::Manager, Some(1));
    let refusal = can_remove_manager(&state.view(), node_id(1), &[1].into()).unwrap_err();
    assert_eq!(refusal.to_string(), "the node is the last manager: promote another node first");
    add_manager(&mut state, 2, Role::Manager, Some(2));
    add_manager(&mut state, 3, Role::Manager, Some(3));
    let refusal = can_remove_manager(&state.view(), node_id(1), &[1, 2].into()).unwrap_err();
    assert_eq!(refusal, RemoveManagerError::Quorum { managers: 2, reachable: 1, needed: 2 });
    assert_eq!(can_remove_manager(&state.view(), node_id(3), &[1, 2].into()), Ok(()));
}
