//! A simulated operator that changes the Raft membership by adding machines, first as learners, and
//! removing them.
//!
//! As in a real cluster, a removed machine starts again with an empty disk and a new Raft id.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::{BasicNode, ChangeMembers};

use crate::checks::Quorums;
use crate::fault::Class;
use crate::manager::Raft;
use crate::platform::{sleep, timeout};
use crate::world::World;

/// The timeout of a membership change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// The minimum number of voters.
const MIN_VOTERS: usize = 2;

/// Makes random membership changes until fault injection ends.
pub(crate) async fn run(world: Arc<World>) {
    loop {
        let pause = world.chance(|chance| chance.millis(100..=5_000));
        sleep(pause).await;
        if world.lock().conditions.is_fair {
            return;
        }
        let Some((raft, leader)) = world.leader() else { continue };
        let voters = voters(&raft);
        // As in a real cluster, a leader whose own removal is in progress first transfers
        // leadership.
        if !target_voters(&raft).contains(&leader.id) {
            transfer_leadership(&world, &raft, leader.id).await;
            continue;
        }
        let outside: Vec<u64> = world.ids().into_iter().filter(|id| !voters.contains(id)).collect();
        let is_raft_member = world.chance(|chance| if chance.percent(50) { chance.pick(&outside) } else { None });
        match is_raft_member {
            Some(id) => add_member(&world, &raft, id).await,
            None if voters.len() > MIN_VOTERS => {
                // As in a real cluster, a leader never removes itself.
                let others: Vec<u64> = voters.into_iter().filter(|id| *id != leader.id).collect();
                if let Some(id) = world.chance(|chance| chance.pick(&others)) {
                    remove_member(&world, &raft, id).await;
                }
            }
            None => {}
        }
    }
}

/// Returns the voters according to this manager.
pub(crate) fn voters(raft: &Raft) -> BTreeSet<u64> {
    raft.server_metrics().borrow_watched().membership_config.voter_ids().collect()
}

/// Returns the voter sets with which this manager commits: its newest configuration, committed or
/// not.
pub(crate) fn quorums(raft: &Raft) -> Quorums {
    raft.server_metrics().borrow_watched().membership_config.membership().get_joint_config().clone()
}

/// Returns the voters that remain once a membership change in progress has completed.
fn target_voters(raft: &Raft) -> BTreeSet<u64> {
    quorums(raft).pop().unwrap_or_default()
}

/// Asks another voter to become the leader, as a real manager does. Returns whether the transfer
/// was started.
pub(crate) async fn transfer_leadership(world: &World, raft: &Raft, leader: u64) -> bool {
    let successors: Vec<u64> = target_voters(raft).into_iter().filter(|id| *id != leader).collect();
    let Some(successor) = world.chance(|chance| chance.pick(&successors)) else { return false };
    world.log(&format!("manager {leader} is asked to hand the lead to {successor}"));
    raft.trigger().transfer_leader(successor).await.is_ok()
}

async fn add_member(world: &World, raft: &Raft, id: u64) {
    world.log(&format!("manager {id} is to have a seat"));
    let added = timeout(CHANGE_TIMEOUT, raft.add_learner(id, node(id), true)).await;
    if !matches!(added, Some(Ok(_))) {
        return;
    }
    let promoted = timeout(CHANGE_TIMEOUT, raft.change_membership(ChangeMembers::AddVoterIds(BTreeSet::from([id])), true)).await;
    if matches!(promoted, Some(Ok(_))) {
        world.log(&format!("manager {id} votes"));
        world.fired(Class::Joined);
    }
}

async fn remove_member(world: &World, raft: &Raft, id: u64) {
    world.log(&format!("manager {id} is to lose its seat"));
    let removed = timeout(CHANGE_TIMEOUT, raft.change_membership(ChangeMembers::RemoveVoters(BTreeSet::from([id])), false)).await;
    // After a timeout the manager may still be a member, so its disk must be kept.
    if matches!(removed, Some(Ok(_))) {
        world.replace_machine(id);
        world.fired(Class::Removed);
    }
}

/// Returns a member's openraft description. The address is never used.
pub(crate) fn node(id: u64) -> BasicNode {
    BasicNode::new(format!("127.0.0.1:{}", 7_000 + id))
}

/// Returns the members of a new group.
pub(crate) fn initial_members(managers: u64) -> BTreeMap<u64, BasicNode> {
    (1..=managers).map(|id| (id, node(id))).collect()
}
