//! The health check: an agent must have a session, and a manager must also have a leader. The
//! failure reasons name no hosts, because the endpoint is unauthenticated.

use cluster_agent::SessionState;

use cluster_membership::NodeHandle;

/// Checks the node's health. The error is the reason that it is unhealthy.
pub(crate) fn check(part: Option<&NodeHandle>) -> Result<(), &'static str> {
    let part = part.ok_or("this host is not in a cluster")?;
    if part.raft.as_ref().is_some_and(|raft| raft.leadership().borrow().leader.is_none()) {
        return Err("the managers have no leader");
    }
    match part.agent.borrow().presence {
        SessionState::Open { .. } => Ok(()),
        SessionState::Connecting => Err("this node has no session with a manager"),
        SessionState::Removed { .. } => Err("this node was removed from its cluster"),
    }
}
