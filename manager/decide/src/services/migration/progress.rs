//! Reports the progress of a node drain to users who wait for it. Read by the control service;
//! makes no decisions.

use std::sync::Arc;

use cluster_state::View;
use cluster_types::{NodeId, Task, TaskState};

use crate::queries::job_work::is_working;

/// The progress of a drain, which is complete when no tasks are left.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DrainProgress {
    /// The number of tasks still on the node.
    pub left: usize,
    /// The number of those tasks that are stopping or whose replacement is starting.
    pub moving: usize,
    /// The tasks that cannot currently be replaced, each with its name and the reason.
    pub cannot_move: Vec<(String, String)>,
}

/// Returns the progress of a node's drain.
#[must_use]
pub fn drain_progress(view: &View, node: NodeId) -> DrainProgress {
    let mut progress = DrainProgress::default();
    for task in view.tasks_on_node(node).filter(|task| task.holds_resources()) {
        progress.left += 1;
        let replacement = view.tasks_of_slot(task.service, task.slot).find(|other| is_replacement(task, other));
        if !task.should_run() {
            progress.moving += 1;
        } else if let Some(reason) = blocking_reason(view, task, replacement) {
            progress.cannot_move.push((name(view, task), reason));
        } else {
            progress.moving += usize::from(replacement.is_some());
        }
    }
    progress
}

fn is_replacement(task: &Task, other: &Arc<Task>) -> bool {
    task.slot > 0 && other.id != task.id && other.node != task.node && other.should_run() && !other.status.state.is_terminal()
}

/// Returns why a task has no working replacement: either the replacement cannot be scheduled, or
/// the last replacement failed.
fn blocking_reason(view: &View, task: &Task, replacement: Option<&Arc<Task>>) -> Option<String> {
    if is_working(view, task) {
        return Some("it is a job, so it stays until it has finished; --deadline stops it earlier".to_owned());
    }
    if let Some(reason) = replacement.and_then(|replacement| replacement.unschedulable_reason()) {
        return Some(reason.to_owned());
    }
    let unplaced = view.service(task.service).zip(replacement).and_then(|(service, replacement)| service.unschedulable_reason(replacement));
    if let Some(unplaced) = unplaced {
        return Some(unplaced.reason.clone());
    }
    let failed = |other: &&Arc<Task>| matches!(other.status.state, TaskState::Failed | TaskState::Rejected);
    let later = |other: &&Arc<Task>| (other.meta.created, other.id) > (task.meta.created, task.id);
    let slot = view.tasks_of_slot(task.service, task.slot).filter(|_| task.slot > 0);
    let last = slot.filter(failed).filter(later).max_by_key(|task| (task.meta.created, task.id))?;
    let words = last.status.error.as_ref().unwrap_or(&last.status.message);
    Some(format!("its replacement failed: {}", if words.is_empty() { last.status.state.as_str() } else { words }))
}

fn name(view: &View, task: &Task) -> String {
    view.service(task.service).map_or_else(|| task.id.to_string(), |service| task.name(&service.spec.name))
}
