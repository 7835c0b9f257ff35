//! Waits for nodes that have no session at the moment, but are expected to open one.
//!
//! Every node is in that state after a leader change or a restart of its daemon. An operation that
//! did not wait would fail, or would choose another node for the data.

use std::time::Duration;

use cluster_types::{NodeId, NodeState};
use tokio::time::{Instant, sleep};

use super::Core;

/// The longest wait. It applies only to a slow or restarting node, because a dead one is normally
/// marked down sooner.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Core {
    /// Waits until each node is ready and connected, down or removed, or until the timeout expires.
    /// The caller must still check the nodes.
    ///
    /// A forwarded request times out sooner, so call this only after the response stream has started.
    pub(crate) async fn wait_for_reconnects(&self, nodes: &[NodeId]) {
        let deadline = Instant::now() + RECONNECT_TIMEOUT;
        while nodes.iter().any(|node| self.is_reconnecting(*node)) && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
        }
    }

    fn is_reconnecting(&self, node: NodeId) -> bool {
        match self.raft.view().node(node).map(|node| node.status.state) {
            Some(NodeState::Ready) => self.sessions.get(node).is_none(),
            Some(NodeState::Unknown | NodeState::Disconnected) => true,
            Some(NodeState::Down) | None => false,
        }
    }
}
