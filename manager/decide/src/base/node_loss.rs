//! When a node counts as lost, and when its tasks are replaced.

use std::sync::Arc;

use cluster_types::{Node, NodeLossPolicy, NodeState, Timestamp};

/// Returns whether a node's tasks are unreachable because it was removed or marked down.
pub(crate) fn is_lost(node: Option<&Arc<Node>>) -> bool {
    node.is_none_or(|node| node.status.state == NodeState::Down)
}

/// Returns when to replace a task on a node that went down at `since`, or `None` if the task is
/// never replaced. With a zero delay the task is due immediately regardless of `since`, which may
/// come from a leader whose clock was ahead.
pub(crate) fn replacement_time(policy: NodeLossPolicy, since: Timestamp) -> Option<Timestamp> {
    policy.delay().map(|after| if after.is_zero() { Timestamp::default() } else { since.plus(after) })
}
