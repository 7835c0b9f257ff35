//! Which services and tasks are being replaced.

use cluster_types::{Service, Task, TaskState, UpdateState};

use crate::base::draft::Draft;
use crate::base::node_loss::is_lost;

/// Returns whether an update or rollback is replacing a service's replicas.
pub(crate) fn is_updating(service: &Service) -> bool {
    service.update.as_ref().is_some_and(|update| matches!(update.state, UpdateState::Updating | UpdateState::RollbackStarted))
}

/// Returns whether a task must move to another node. Returns false for a task on a lost node, which
/// `enforce` handles instead.
pub(crate) fn must_move(draft: &Draft<'_>, task: &Task) -> bool {
    // Few nodes are drained, so most tasks need no node lookup.
    let is_asked = task.relocate || task.node.is_some_and(|node| draft.view.is_drained(node));
    // After a canceled volume move, a task returns to the node that has its volume. Let it start
    // there before trying to move it again.
    let comes_back = || task.status.state < TaskState::Running && draft.view.has_canceled_volume_move(task);
    is_asked && is_live(task) && task.holds_resources() && !comes_back() && !is_lost(task.node.and_then(|node| draft.node(node)))
}

pub(crate) fn is_live(task: &Task) -> bool {
    task.should_run() && !task.status.state.is_terminal()
}
