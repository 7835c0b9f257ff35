//! Whether a daemon does what it is for: a manager knows a leader, an agent has a session. The reason names no host: anybody may read it.

use cluster_agent::SessionState;

use cluster_membership::NodeHandle;

/// Why not, when it does not.
pub(crate) fn judge(part: Option<&NodeHandle>) -> Result<(), &'static str> {
    let part = part.ok_or("this host is in no cluster")?;
    if part.raft.as_ref().is_some_and(|raft| raft.leadership().borrow().leader.is_none()) {
        return Err("the managers have no leader");
    }
    match part.agent.borrow().presence {
        SessionState::Open { .. } => Ok(()),
        SessionState::Connecting => Err("this node has no session with a manager"),
        SessionState::Removed { .. } => Err("this node was removed from its cluster"),
    }
}
