//! Tracks the current leader, as seen by this manager.

use std::net::SocketAddr;

use openraft::async_runtime::WatchReceiver;
use openraft::metrics::{RaftDataMetrics, RaftServerMetrics};
use tokio::sync::watch;

use super::Raft;
use crate::machine::StateMachine;
use crate::platform::Platform;
use crate::types::TypeConfig;

/// The current leader and term.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Leadership {
    /// The leader's Raft id and address, or `None` if no leader is known.
    pub leader: Option<(u64, SocketAddr)>,
    /// The current term, which never decreases. A leader of an older term must be ignored.
    pub term: u64,
    /// Whether this manager is the leader and has applied all entries that earlier leaders
    /// committed.
    pub is_self_and_ready: bool,
}

impl Raft {
    /// Returns a watch channel for the current leader and term.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.inner.leadership.clone()
    }
}

/// Keeps the leadership up to date until Raft stops.
pub(super) async fn track(raft: openraft::Raft<TypeConfig, StateMachine>, sender: watch::Sender<Leadership>) {
    let mut server = raft.server_metrics();
    let mut data = raft.data_metrics();
    loop {
        let (now, waits) = {
            let (server, data) = (server.borrow_and_update(), data.borrow_and_update());
            (Leadership::of(&server, &data), server.state.is_leader() && !is_ready(&server, &data))
        };
        sender.send_if_modified(|known| std::mem::replace(known, now) != now);
        // The data metrics change with every applied entry, so watch them only while this manager
        // is a new leader that has not yet applied an entry of its own term.
        let changed = tokio::select! {
            changed = server.changed() => changed,
            changed = data.changed(), if waits => changed,
        };
        if changed.is_err() {
            break;
        }
    }
    sender.send_modify(|known| *known = Leadership { term: known.term, ..Leadership::default() });
}

impl Leadership {
    /// Derives the leadership state from openraft's metrics.
    #[must_use]
    pub fn of<P: Platform>(server: &RaftServerMetrics<TypeConfig<P>>, data: &RaftDataMetrics<TypeConfig<P>>) -> Self {
        let leader = server.current_leader.and_then(|id| {
            let node = server.membership_config.membership().get_node(&id)?;
            Some((id, node.addr.parse().ok()?))
        });
        Self { leader, term: server.vote.leader_id.term, is_self_and_ready: is_ready(server, data) }
    }
}

/// Returns whether this manager is the leader and has applied an entry of its own term, which
/// implies that it has applied all earlier entries.
fn is_ready<P: Platform>(server: &RaftServerMetrics<TypeConfig<P>>, data: &RaftDataMetrics<TypeConfig<P>>) -> bool {
    server.state.is_leader()
        && server.vote.committed
        && data.last_applied.is_some_and(|applied| applied.leader_id.term == server.vote.leader_id.term)
}
