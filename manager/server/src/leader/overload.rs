//! Distinguishes an overloaded node from a dead one. When a node's heartbeats stop, the leader
//! connects to its registry port. The kernel accepts the connection as long as the host is up and
//! the daemon exists, however little CPU time the daemon gets.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};

use cluster_decide::nodes::liveness;
use cluster_decide::storage::images;
use cluster_state::View;
use cluster_types::heartbeat::silence_limit;
use cluster_types::{NodeId, NodeState, Timestamp};
use futures::future::join_all;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::core::Core;

/// The maximum number of nodes probed at once. Each probe uses a file descriptor.
const MAX_CONCURRENT_PROBES: usize = 256;

/// Records, for each node that has stopped sending heartbeats, when its registry port last accepted
/// a connection.
#[derive(Debug, Default)]
pub(super) struct OverloadDetector(Mutex<BTreeMap<NodeId, Timestamp>>);

impl OverloadDetector {
    /// Probes the silent nodes until the future is dropped.
    pub(super) async fn probe(&self, core: &Core, leader_since: Timestamp) {
        loop {
            let (view, now) = (core.raft.view(), core.clock.now());
            let beat = liveness::HeartbeatTiming::of(&view).period;
            let (limit, period) = (silence_limit(beat), silence_limit(beat) - beat);
            let heard = core.sessions.last_heard();
            let is_silent = |(node, _): &(NodeId, SocketAddr)| now.since(heard.get(node).copied().unwrap_or(leader_since)) > limit;
            let (mut ports, alive): (Vec<(NodeId, SocketAddr)>, Vec<_>) = images::peer_registries(&view).partition(is_silent);
            // A host that was reinstalled and has joined again says nothing about its earlier node.
            ports.retain(|(_, port)| !alive.iter().any(|(node, taken)| taken == port && heard.contains_key(node)));
            ports.truncate(MAX_CONCURRENT_PROBES);
            self.lock().retain(|node, _| ports.iter().any(|(silent, _)| silent == node));
            drop(view);
            let connect = async |(node, port): (NodeId, SocketAddr)| {
                if matches!(timeout(period, TcpStream::connect(port)).await, Ok(Ok(_))) {
                    self.lock().insert(node, core.clock.now());
                }
            };
            tokio::join!(join_all(ports.into_iter().map(connect)), cluster_async::tick(period));
        }
    }

    /// Counts the accepted connections as signs of life in `presence`.
    pub(super) fn extend_presence(&self, view: &View, presence: &mut liveness::Presence) {
        for (node, accepted) in self.lock().iter() {
            // If this leader has never heard from the node, count the connection only once the node
            // has been marked as disconnected. That status keeps new tasks off the node.
            let is_disconnected = view.node(*node).is_some_and(|node| node.status.state == NodeState::Disconnected);
            if let Some(heard) = presence.sessions.get(node).copied().or(is_disconnected.then_some(presence.leader_since)) {
                presence.sessions.insert(*node, liveness::last_sign_of_life(heard, *accepted, presence.grace));
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, Timestamp>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
