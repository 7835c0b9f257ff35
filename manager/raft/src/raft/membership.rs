//! Reads and changes the Raft membership. The leader makes one change at a time. Callers must check
//! beforehand that a change preserves the quorum.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::net::SocketAddr;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::raft::ClientWriteResponse;
use openraft::{BasicNode, ChangeMembers};

use super::Raft;
use super::error::MembershipError;
use crate::types::TypeConfig;

/// The timeout of a membership change. A change needs two commits, and a new member may have to
/// receive a snapshot first.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);

/// A member of the group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Member {
    /// The member's Raft id.
    pub id: u64,
    /// The member's address, or `None` if it cannot be parsed.
    pub address: Option<SocketAddr>,
}

/// The members of the group.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Membership {
    /// The voting members, ordered by id.
    pub voters: Vec<Member>,
    /// The non-voting members, ordered by id.
    pub learners: Vec<Member>,
}

impl Raft {
    /// Returns the latest membership known to this manager.
    #[must_use]
    pub fn membership(&self) -> Membership {
        let metrics = self.inner.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let member = |(id, node): (&u64, &BasicNode)| Member { id: *id, address: node.addr.parse().ok() };
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        let (voting, learning): (Vec<_>, Vec<_>) = membership.nodes().map(member).partition(|member| voters.contains(&member.id));
        Membership { voters: voting, learners: learning }
    }

    /// Adds a non-voting member and waits until it has caught up.
    ///
    /// # Errors
    /// See [`MembershipError`].
    pub async fn add_learner(&self, id: u64, address: SocketAddr) -> Result<(), MembershipError> {
        self.change(self.inner.raft.add_learner(id, BasicNode::new(address.to_string()), true)).await
    }

    /// Promotes a learner to a voter.
    ///
    /// # Errors
    /// See [`MembershipError`].
    pub async fn promote(&self, id: u64) -> Result<(), MembershipError> {
        let change = ChangeMembers::AddVoterIds(BTreeSet::from([id]));
        self.change(self.inner.raft.change_membership(change, true)).await
    }

    /// Removes a voter or learner. Succeeds if it is not a member.
    ///
    /// # Errors
    /// See [`MembershipError`].
    pub async fn remove(&self, id: u64) -> Result<(), MembershipError> {
        let membership = self.membership();
        let change = if membership.voters.iter().any(|member| member.id == id) {
            ChangeMembers::RemoveVoters(BTreeSet::from([id]))
        } else if membership.learners.iter().any(|member| member.id == id) {
            ChangeMembers::RemoveNodes(BTreeSet::from([id]))
        } else {
            return Ok(());
        };
        self.change(self.inner.raft.change_membership(change, false)).await
    }

    /// Changes the address of a member. It must be the same manager, with the same Raft directory.
    ///
    /// # Errors
    /// See [`MembershipError`].
    pub async fn update_address(&self, id: u64, address: SocketAddr) -> Result<(), MembershipError> {
        let change = ChangeMembers::SetNodes(BTreeMap::from([(id, BasicNode::new(address.to_string()))]));
        self.change(self.inner.raft.change_membership(change, true)).await
    }

    /// Starts a leadership transfer to another voter and returns without waiting. Watch
    /// [`Raft::leadership`] for the result. Does nothing if this manager is not the leader.
    ///
    /// # Errors
    /// Returns `Stopped` if Raft has stopped.
    pub async fn transfer_leader(&self, to: u64) -> Result<(), MembershipError> {
        self.inner.raft.trigger().transfer_leader(to).await.map_err(|fatal| MembershipError::Stopped(fatal.to_string()))
    }

    async fn change<F>(&self, change: F) -> Result<(), MembershipError>
    where
        F: Future<Output = Result<ClientWriteResponse<TypeConfig>, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>>,
    {
        match tokio::time::timeout(CHANGE_TIMEOUT, change).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(membership_error(error)),
            Err(_) => Err(MembershipError::Timeout),
        }
    }
}

fn membership_error(error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> MembershipError {
    match error {
        RaftError::Fatal(fatal) => MembershipError::Stopped(fatal.to_string()),
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => {
            MembershipError::NotLeader { leader: forward.leader_node.and_then(|node| node.addr.parse().ok()) }
        }
        RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => MembershipError::Timeout,
        // A precondition fails if another change was made between the two entries of this one.
        RaftError::APIError(
            ClientWriteError::PreconditionFailed(_)
            | ClientWriteError::ChangeMembershipError(ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_)),
        ) => MembershipError::Busy,
        RaftError::APIError(error @ ClientWriteError::ChangeMembershipError(_)) => MembershipError::Refused(error.to_string()),
    }
}
