//! Notifies the data path when this node has had no session with a manager for a while, because the
//! node then no longer learns which hosts are down.

use std::time::Duration;

use cluster_agent::{AgentStatus, SessionState};
use cluster_network::HostNetwork;
use tokio::sync::watch;
use tokio::time::timeout;

/// How long the node may be without a session before it counts as disconnected. This is longer than
/// a leader change takes.
const GRACE_PERIOD: Duration = Duration::from_secs(3);

/// Watches the agent's session until the agent stops.
pub(crate) async fn watch_session(mut status: watch::Receiver<AgentStatus>, network: HostNetwork) {
    let is_open = |status: &AgentStatus| matches!(status.presence, SessionState::Open { .. });
    loop {
        if status.wait_for(|status| !is_open(status)).await.is_err() {
            return;
        }
        if !matches!(timeout(GRACE_PERIOD, status.wait_for(is_open)).await, Ok(Ok(_))) {
            network.set_disconnected(true);
            if status.wait_for(is_open).await.is_err() {
                return;
            }
            network.set_disconnected(false);
        }
    }
}
