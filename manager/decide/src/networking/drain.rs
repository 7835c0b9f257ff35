//! Connection draining: decides which stopping tasks keep running for now. A task is held until
//! every node has removed it from its network view and its in-flight requests have finished. Called
//! by the dispatcher before [`crate::nodes::assignment::for_node`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::Duration;

use cluster_state::View;
use cluster_types::route::drain_timeout;
use cluster_types::{DesiredState, NodeId, NodeState, Task, TaskId, TaskState, Timestamp, Version, bug};

use crate::base::node_loss::is_lost;

/// The traffic state that the nodes have reported.
#[derive(Debug, Clone, Default)]
pub struct Traffic {
    /// When this leader was elected. Nodes receive no updates while there is no leader.
    pub leader_since: Timestamp,
    /// The version of the view that each node has applied.
    pub applied: AppliedVersions,
    /// The task addresses that still have requests in flight, although no node sends them new
    /// requests.
    pub answering: BTreeSet<Ipv4Addr>,
}

/// The state version that each node's data path has caught up with, as known to the leader. A node
/// also counts as caught up with later versions that did not change its view.
pub type AppliedVersions = BTreeMap<NodeId, Version>;

/// Returns the tasks on a node that must not be stopped yet, and when to check again if no
/// acknowledgment arrives.
///
/// Nodes that are down or have never connected are not waited for. A task is held for at most
/// `grace` after its last change, plus the drain time that its service's routes allow. After a
/// leader change, nodes get another `grace` to apply the change.
#[must_use]
pub fn held(view: &View, node: NodeId, traffic: &Traffic, now: Timestamp, grace: Duration) -> (BTreeSet<TaskId>, Option<Timestamp>) {
    if is_lost(view.node(node)) || bug!(DrainSkipped) {
        return (BTreeSet::new(), None);
    }
    let mut waiting = view.tasks_on_node(node).filter(|task| needs_draining(task)).peekable();
    if waiting.peek().is_none() {
        return (BTreeSet::new(), None);
    }
    let reached = min_applied_version(view, &traffic.applied);
    let until = |task: &Task| {
        let is_known = reached.is_none_or(|reached| reached >= task.meta.version);
        let answers = task.addresses.iter().any(|has| traffic.answering.contains(&has.address));
        let routes = view.service(task.service).map(|service| &service.spec).or(view.spec_of(task)).map_or(&[][..], |spec| &spec.routes);
        // Tasks with routes get the full drain time until every node has applied the change, even
        // if no requests are reported: a router keeps serving while its daemon is down, and nothing
        // reports its in-flight requests then.
        let limit = match (is_known, answers) {
            (true, false) => return None,
            (false, false) if routes.is_empty() => grace,
            // Routers close streams gracefully within the drain time, counted from when they
            // receive the view.
            _ => drain_timeout(routes) + grace,
        };
        let anew = pending_deadline(traffic.leader_since, grace, now).filter(|_| !is_known);
        pending_deadline(task.meta.updated, limit, now).max(anew)
    };
    let held: Vec<(TaskId, Timestamp)> = waiting.filter_map(|task| Some((task.id, until(task)?))).collect();
    let look_again = held.iter().map(|(_, until)| *until).min();
    (held.into_iter().map(|(task, _)| task).collect(), look_again)
}

/// Returns whether the task is stopping and may still receive traffic from other nodes.
fn needs_draining(task: &Task) -> bool {
    task.desired > DesiredState::Running && task.status.state == TaskState::Running && !task.addresses.is_empty()
}

/// Returns the deadline `from + time`, or `None` if it has passed. Also returns `None` if `from` is
/// far in the future, because such a timestamp comes from a leader with a wrong clock.
fn pending_deadline(from: Timestamp, time: Duration, now: Timestamp) -> Option<Timestamp> {
    Some(from.plus(time)).filter(|end| now < *end && from <= now.plus(time))
}

/// Returns the lowest version applied by any node that may send traffic, or `None` if there is no
/// such node.
#[must_use]
pub fn min_applied_version(view: &View, applied: &AppliedVersions) -> Option<Version> {
    let sends = view.nodes().filter(|node| match node.status.state {
        NodeState::Ready | NodeState::Disconnected => true,
        NodeState::Unknown | NodeState::Down => false,
    });
    sends.map(|node| applied.get(&node.id).copied().unwrap_or_default()).min()
}

#[cfg(test)]
mod tests;
