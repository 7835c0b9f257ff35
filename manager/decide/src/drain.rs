//! Which tasks go on running for a moment though they are to stop: until every node has taken them out of its view, so that none still
//! sends them traffic, and until they have answered the requests that they had before. Called by the dispatcher before [`crate::assignment::wanted`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::Duration;

use cluster_state::View;
use cluster_types::route::drain_limit;
use cluster_types::{DesiredState, NodeId, NodeState, Task, TaskId, TaskState, Timestamp, Version, bug};

use crate::enforce::is_lost;

/// What the nodes say of their traffic.
#[derive(Debug, Clone, Default)]
pub struct Traffic {
    /// When this leader took over. While there was none, no node heard of anything.
    pub leader_since: Timestamp,
    /// Which view each has applied.
    pub applied: Applied,
    /// Who still answers requests though no node sends new ones.
    pub answering: BTreeSet<Ipv4Addr>,
}

/// What the leader knows: the version of the state that each node's data path has caught up with. A node whose view has not changed since
/// a version has caught up with that one too.
pub type Applied = BTreeMap<NodeId, Version>;

/// The tasks of a node that must not be told to stop yet, and when to look again though nothing is acknowledged.
///
/// A node that is down or has not come is not waited for, and nobody is waited for longer than `grace` after the task last changed, or than
/// the routes of its service allow. Under a new leader nodes have `grace` again to hear of it.
#[must_use]
pub fn held(view: &View, node: NodeId, traffic: &Traffic, now: Timestamp, grace: Duration) -> (BTreeSet<TaskId>, Option<Timestamp>) {
    if is_lost(view.node(node)) || bug!(DrainSkipped) {
        return (BTreeSet::new(), None);
    }
    let mut waiting = view.tasks_on_node(node).filter(|task| drains(task)).peekable();
    if waiting.peek().is_none() {
        return (BTreeSet::new(), None);
    }
    let reached = slowest(view, &traffic.applied);
    let until = |task: &Task| {
        let is_known = reached.is_none_or(|reached| reached >= task.meta.version);
        let answers = task.addresses.iter().any(|has| traffic.answering.contains(&has.address));
        let routes = view.service(task.service).map(|service| &service.spec).or(view.spec_of(task)).map_or(&[][..], |spec| &spec.routes);
        // A router goes on while its daemon is away, and nobody hears of its requests then.
        let limit = match (is_known, answers) {
            (true, false) => return None,
            (false, false) if routes.is_empty() => grace,
            // Routers end streams in order within the drain, counted from when the view reaches them.
            _ => drain_limit(routes) + grace,
        };
        let anew = end(traffic.leader_since, grace, now).filter(|_| !is_known);
        end(task.meta.updated, limit, now).max(anew)
    };
    let held: Vec<(TaskId, Timestamp)> = waiting.filter_map(|task| Some((task.id, until(task)?))).collect();
    let look_again = held.iter().map(|(_, until)| *until).min();
    (held.into_iter().map(|(task, _)| task).collect(), look_again)
}

/// Whether other nodes may send it traffic until they know that it stops.
fn drains(task: &Task) -> bool {
    task.desired > DesiredState::Running && task.status.state == TaskState::Running && !task.addresses.is_empty()
}

/// When a time is over, unless it is. A stamp far in the future is of a leader whose clock was wrong, and says nothing.
fn end(from: Timestamp, time: Duration, now: Timestamp) -> Option<Timestamp> {
    Some(from.plus(time)).filter(|end| now < *end && from <= now.plus(time))
}

/// The version that all nodes have reached that may send traffic; none when there is no such node.
#[must_use]
pub fn slowest(view: &View, applied: &Applied) -> Option<Version> {
    let sends = view.nodes().filter(|node| match node.status.state {
        NodeState::Ready | NodeState::Disconnected => true,
        NodeState::Unknown | NodeState::Down => false,
    });
    sends.map(|node| applied.get(&node.id).copied().unwrap_or_default()).min()
}

#[cfg(test)]
mod tests;
