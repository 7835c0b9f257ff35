//! How long the managers wait for a stopping task before they reuse its slot anyway. Used by
//! rollouts and jobs.

use std::time::Duration;

use cluster_types::{Task, TaskState, Timestamp};

use crate::base::draft::Draft;
use crate::base::node_loss::is_lost;

/// The time that a task may take to stop beyond its grace period, as in Swarm.
const STOP_TIMEOUT_MARGIN: Duration = Duration::from_secs(60);

/// Returns whether a task may still be running: it is assigned to a reachable node and has not
/// reported its exit. A takeover has frozen the tasks of the former owner, even if that does not count as down yet.
pub(crate) fn may_run(draft: &Draft<'_>, task: &Task) -> bool {
    let placed = task.status.state >= TaskState::Assigned && !task.status.state.is_terminal();
    let is_fenced = |node| {
        let mut left = draft.view.standby_sets().filter(|(_, set)| !set.has_ended() && set.pair.owner != node);
        left.any(|(_, set)| set.succession.is_some_and(|it| it.from == node) && task.volumes.iter().any(|id| set.contains(*id)))
    };
    placed && task.node.is_some_and(|node| !is_lost(draft.node(node)) && (task.volumes.is_empty() || !is_fenced(node)))
}

/// Returns the deadline for a task to stop, or `None` if it cannot be running or the deadline has
/// passed. The time counts from the task's last change, which is no earlier than the stop request.
pub(crate) fn stop_deadline(draft: &Draft<'_>, task: &Task) -> Option<Timestamp> {
    let grace = draft.spec_of(task).map(|spec| spec.task.container.stop_timeout()).unwrap_or_default();
    let until = task.meta.updated.plus(grace).plus(STOP_TIMEOUT_MARGIN);
    (may_run(draft, task) && until > draft.now).then_some(until)
}
