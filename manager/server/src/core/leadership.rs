//! Tracks where the leader is, and the term during which this manager leads.

use std::net::SocketAddr;
use std::sync::{Arc, PoisonError, RwLock};

use cluster_api::{ApiError, status};
use cluster_raft::Leadership;
use cluster_state::View;
use cluster_types::{Node, Timestamp};
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::Core;

/// A term during which this manager is the leader.
#[derive(Debug, Clone)]
pub(crate) struct LeaderTerm {
    /// The Raft term.
    pub(crate) number: u64,
    /// The cluster's incarnation, which identifies its last recovery.
    pub(crate) incarnation: u64,
    /// The time at which this manager began to lead.
    pub(crate) since: Timestamp,
    /// Canceled when this manager stops leading.
    pub(crate) ended: CancellationToken,
}

/// The current term, while this manager is the leader.
#[derive(Default)]
pub(super) struct CurrentTerm(RwLock<Option<LeaderTerm>>);

/// The location of the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LeaderLocation {
    /// This manager is the leader.
    Here,
    /// Another manager is the leader.
    At(SocketAddr),
    /// No leader is known, or the new leader is not ready yet.
    Unknown,
}

impl Core {
    /// Returns the current term if this manager is the leader.
    pub(crate) fn term(&self) -> Option<LeaderTerm> {
        self.leading.0.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Uses what the leader knows about standbys, with the current state. Returns `None` unless this manager leads.
    pub(crate) fn with_standbys<T>(&self, work: impl FnOnce(&mut crate::standbys::Knowledge, &View) -> T) -> Option<T> {
        self.standbys.with(self.term()?.number, || self.raft.view(), work)
    }

    /// Starts a term as the leader.
    pub(crate) fn begin_term(&self, number: u64) -> LeaderTerm {
        let view = self.raft.view();
        let incarnation = view.cluster().map_or(0, |cluster| cluster.incarnation);
        let term = LeaderTerm { number, incarnation, since: self.clock.now(), ended: CancellationToken::new() };
        *self.leading.0.write().unwrap_or_else(PoisonError::into_inner) = Some(term.clone());
        term
    }

    /// Ends this manager's term: closes sessions and streams, and discards pending reports.
    pub(crate) fn end_term(&self) {
        let term = self.leading.0.write().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(term) = term {
            term.ended.cancel();
        }
        self.sessions.end_all();
        self.looks.clear();
        self.reports.clear();
        *self.readings() = cluster_decide::reports::alerts::Readings::default();
    }

    /// Returns the location of the leader.
    pub(crate) fn leader(&self) -> LeaderLocation {
        if let Some(successor) = self.superseded_by() {
            return LeaderLocation::At(successor);
        }
        let leadership = *self.raft.leadership().borrow();
        match leadership.leader {
            _ if self.term().is_some_and(|term| term.number == leadership.term) => LeaderLocation::Here,
            Some((_, address)) if !self.is_own(leadership.leader) => LeaderLocation::At(address),
            Some(_) | None => LeaderLocation::Unknown,
        }
    }

    fn is_own(&self, leader: Option<(u64, SocketAddr)>) -> bool {
        let view = self.raft.view();
        let own = view.node(self.node).and_then(|node| node.manager.as_ref()).map(|raft_member| raft_member.raft_id);
        leader.is_some_and(|(id, _)| Some(id) == own)
    }

    /// Returns the leader's node.
    pub(crate) fn leader_node<'v>(&self, view: &'v View) -> Option<&'v Arc<Node>> {
        let (leader, _) = self.raft.leadership().borrow().leader?;
        view.nodes().find(|node| node.manager.as_ref().is_some_and(|raft_member| raft_member.raft_id == leader))
    }

    /// Returns the error for an agent or client that reached a manager that is not the leader. It
    /// includes the leader's address if known.
    pub(crate) fn not_leader_error(&self) -> Status {
        status::not_leader(match self.leader() {
            LeaderLocation::At(address) => Some(address),
            LeaderLocation::Here | LeaderLocation::Unknown => None,
        })
    }

    /// Returns whether the leader of `earlier` has been replaced or soon will be, because it does not
    /// respond and a majority of the managers does.
    pub(crate) async fn expects_new_leader(&self, earlier: &Leadership) -> bool {
        let view = self.raft.view();
        let reachable = self.probe_managers(&view).await;
        let leader_responds = self.leader_node(&view).is_some_and(|leader| reachable.contains(&leader.id));
        reachable.len() > manager_count(&view) / 2 && (!leader_responds || *self.raft.leadership().borrow() != *earlier)
    }

    /// Returns the error for a missing leader, with the number of reachable managers and the number
    /// needed for a quorum.
    pub(crate) async fn no_leader_error(&self) -> ApiError {
        let view = self.raft.view();
        let reachable = self.probe_managers(&view).await.len();
        let total = manager_count(&view);
        let needed = total / 2 + 1;
        let message = format!("no leader: {reachable} of {total} managers reachable, {needed} needed");
        ApiError::no_leader(if reachable >= needed { format!("{message}; an election is under way") } else { message })
    }
}

fn manager_count(view: &View) -> usize {
    view.nodes().filter(|node| node.manager.is_some()).count()
}
