//! Reconciles the Raft membership with the nodes' desired roles, one safe change at a time.
//!
//! The leader calls this whenever a role, a node's Raft membership or the group changes, and
//! performs the one change that it returns. No such change loses the quorum: a majority of the
//! resulting voters is always reachable. [`can_remove_manager`] checks a user's request before it
//! is written.

pub mod replacement;

use std::collections::{BTreeMap, BTreeSet};

use cluster_state::View;
use cluster_types::{NodeId, Role};

/// The leader's view of the Raft group, by Raft ID.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RaftGroup {
    /// The leader itself.
    pub own: u64,
    /// Members that vote.
    pub voters: BTreeSet<u64>,
    /// Members that only receive the log.
    pub learners: BTreeSet<u64>,
    /// Members that currently respond. The leader always counts as reachable, even if it is not in
    /// the set.
    pub reachable: BTreeSet<u64>,
    /// Learners that have caught up with all but the newest entries.
    pub caught_up: BTreeSet<u64>,
}

/// One change to the Raft group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MembershipChange {
    /// Adds a node as a learner, which starts receiving the log.
    AddLearner {
        /// The node to add.
        node: NodeId,
        /// The node's Raft ID.
        raft_id: u64,
    },
    /// Promotes a learner that has caught up to a voter.
    Promote {
        /// The learner's Raft ID.
        raft_id: u64,
    },
    /// Removes a voter or learner from the group.
    Remove {
        /// The member's Raft ID.
        raft_id: u64,
    },
    /// Transfers leadership because the current leader must leave the group. The new leader then
    /// removes the old one.
    TransferLeadership {
        /// A reachable voter that stays in the group.
        to: u64,
    },
}

/// Returns the next change toward the desired roles, or `None` if the group is up to date or no
/// change is safe now.
///
/// The view must include everything committed before this leader's term. Otherwise a member missing
/// from the view would be removed.
///
/// Changes are tried in this order. First, a leader that must leave transfers leadership, because
/// its own removal may already be half done, which would block all other changes. Next, unwanted
/// members that are unreachable are removed, which only lowers the majority. Then new members are
/// added, and finally the remaining unwanted members are removed.
#[must_use]
pub fn next_change(view: &View, group: &RaftGroup) -> Option<MembershipChange> {
    let wanted = desired_voters(view);
    let remove = |raft_id: &u64| MembershipChange::Remove { raft_id: *raft_id };
    let unwanted = |raft_id: &&u64| !wanted.contains_key(raft_id) && **raft_id != group.own;
    let silent = group.voters.iter().filter(unwanted).filter(|raft_id| !group.is_reachable(**raft_id));
    let ready = group.learners.iter().filter(|raft_id| group.caught_up.contains(raft_id) && group.is_reachable(**raft_id));
    let is_new = |raft_id: u64| !group.voters.contains(&raft_id) && !group.learners.contains(&raft_id);
    let new = wanted.iter().filter(|(raft_id, _)| is_new(**raft_id));
    transfer(&wanted, group)
        .into_iter()
        .chain(group.learners.iter().filter(unwanted).chain(silent).map(remove))
        .chain(ready.map(|raft_id| MembershipChange::Promote { raft_id: *raft_id }))
        .chain(new.map(|(raft_id, node)| MembershipChange::AddLearner { node: *node, raft_id: *raft_id }))
        .chain(group.voters.iter().filter(unwanted).map(remove))
        .find(|step| group.keeps_quorum(*step))
}

fn transfer(wanted: &BTreeMap<u64, NodeId>, group: &RaftGroup) -> Option<MembershipChange> {
    let stays = |raft_id: &&u64| **raft_id != group.own && wanted.contains_key(raft_id) && group.is_reachable(**raft_id);
    let successor = group.voters.iter().find(stays)?;
    (!wanted.contains_key(&group.own)).then_some(MembershipChange::TransferLeadership { to: *successor })
}

/// Returns the Raft IDs that should be voters. These belong to the nodes that have the manager role
/// and a Raft membership.
fn desired_voters(view: &View) -> BTreeMap<u64, NodeId> {
    let managers = view.nodes().filter(|node| node.spec.role == Role::Manager);
    managers.filter_map(|node| Some((node.manager.as_ref()?.raft_id, node.id))).collect()
}

impl RaftGroup {
    fn is_reachable(&self, raft_id: u64) -> bool {
        raft_id == self.own || self.reachable.contains(&raft_id)
    }

    /// Returns whether a majority of the voters is reachable after the change.
    fn keeps_quorum(&self, step: MembershipChange) -> bool {
        let mut voters = self.voters.clone();
        match step {
            MembershipChange::AddLearner { .. } | MembershipChange::TransferLeadership { .. } => return true,
            MembershipChange::Promote { raft_id } => voters.insert(raft_id),
            MembershipChange::Remove { raft_id } => voters.remove(&raft_id),
        };
        voters == self.voters || voters.iter().filter(|raft_id| self.is_reachable(**raft_id)).count() >= majority(voters.len())
    }
}

/// Returns the smallest number that is more than half of `voters`.
fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

/// The reason why a manager cannot be demoted, be removed or leave.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RemoveManagerError {
    /// No manager would be left to hold the state.
    #[error("the node is the last manager: promote another node first")]
    LastManager,
    /// The remaining managers would have no quorum.
    #[error(
        "only {reachable} of the remaining {managers} managers would be reachable, but a quorum \
         needs {needed}: bring a manager back online or promote another node first"
    )]
    Quorum {
        /// The number of remaining managers.
        managers: usize,
        /// The number of remaining managers that are reachable.
        reachable: usize,
        /// The number that must be reachable.
        needed: usize,
    },
}

/// Checks that a node can stop being a manager (`node demote`, `node rm`, `leave`). `reachable`
/// holds the Raft IDs of the reachable members, including the leader. Always succeeds for a node
/// that is not a Raft member.
pub fn can_remove_manager(view: &View, node: NodeId, reachable: &BTreeSet<u64>) -> Result<(), RemoveManagerError> {
    let raft_members = desired_voters(view);
    if !raft_members.values().any(|holder| *holder == node) {
        return Ok(());
    }
    let left = || raft_members.iter().filter(|(_, holder)| **holder != node).map(|(raft_id, _)| raft_id);
    let (managers, answering) = (left().count(), left().filter(|raft_id| reachable.contains(raft_id)).count());
    let needed = majority(managers);
    match managers {
        0 => Err(RemoveManagerError::LastManager),
        _ if answering < needed => Err(RemoveManagerError::Quorum { managers, reachable: answering, needed }),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests;
