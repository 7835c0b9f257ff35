//! Builds each node's network view: the data that it needs to forward the cluster's traffic. Called
//! by the dispatcher.
//!
//! Views are built from a [`Fabric`], which holds the parts shared by all nodes and is updated from
//! events, so building one view does not scan unrelated services or tasks. [`affected_nodes`] determines
//! whose views an event can change.
//!
//! Traffic goes to tasks that are running and not stopping. A task on a node that is not ready gets
//! no traffic from other nodes, as long as the service has another task in the network on a ready
//! node.

mod affected_nodes;
mod fabric;
mod members;
mod peers;
mod prepared;
mod routing;
mod targets;

use cluster_state::View;
use cluster_types::{DesiredState, NodeId, Task, TaskState, ViewItems, bug};

pub use self::affected_nodes::{AffectedNodes, affected_nodes};
pub use self::fabric::Fabric;

/// Builds one node's view from scratch, for tests and one-off queries. Empty if the node has no
/// overlay number yet.
#[must_use]
pub fn build(view: &View, node: NodeId) -> ViewItems {
    Fabric::for_node(view, node).node_view(view, node)
}

/// Returns whether a task receives traffic: it is running, passes its health and readiness checks,
/// and is not stopping.
fn takes_traffic(task: &Task) -> bool {
    let goes_on = task.desired <= DesiredState::Running || bug!(EndpointStays);
    task.status.is_serving() && goes_on && !task.addresses.is_empty()
}

/// Returns whether a task has its addresses and is on its way to receiving traffic.
fn is_starting(task: &Task) -> bool {
    is_member(task) && task.status.state < TaskState::Running
}

/// Returns whether a task's service may be divided into groups of endpoints.
fn may_be_divided(view: &View, task: &Task) -> bool {
    view.service(task.service).is_some_and(|service| super::endpoint_groups::wanted_count(&service.spec) > 1)
}

/// Returns whether a task of a service from a Compose file can be found by name.
fn is_member(task: &Task) -> bool {
    is_attached(task) && task.should_run()
}

/// Returns whether a task runs or is going to. A service from a Compose file has names only while
/// it has such a task.
fn is_alive(task: &Task) -> bool {
    task.should_run() && !task.status.state.is_terminal()
}

/// Returns whether a task's service lists its members in views.
fn lists_members(view: &View, task: &Task) -> bool {
    view.service(task.service).is_some_and(|service| service.spec.compose().is_some() || service.spec.release_policy().is_some())
}

/// Returns whether the task's node must be attached to the task's networks.
fn is_attached(task: &Task) -> bool {
    task.holds_resources() && !task.addresses.is_empty()
}

#[cfg(test)]
pub(crate) mod tests;
