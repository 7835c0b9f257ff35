//! The task reaper: deletes task records that exceed the history limit, and those of removed slots
//! or services once they can no longer be running.
//!
//! It never deletes a task that may still be running on a member node, even a node that is down.
//! The record holds the task's addresses until the node reports that the task has finished
//! (`docs/decisions/0008`). Deleting a record also deletes the container's files and logs on the
//! node (see [`crate::nodes::assignment`]).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_state::View;
use cluster_types::{Change, DesiredState, JobStatus, NodeId, ObjectKey, ServiceId, Task, TaskState, bug, limits};

use crate::base::draft::Draft;

/// Reaps the services that changed or had tasks on a removed node. A task that this pass changes is
/// left for the next pass.
pub(crate) fn step(draft: &mut Draft<'_>) {
    let gone = draft.nodes_due().into_iter().filter(|node| draft.node(*node).is_none());
    let bereft: BTreeSet<ServiceId> = gone.flat_map(|node| draft.tasks_on(node)).map(|task| task.service).collect();
    for service in draft.services_due().union(&bereft).copied() {
        for change in reap_service(draft.view, service) {
            if !matches!(change, Change::Remove { key: ObjectKey::Task(task), .. } if draft.changes(task)) {
                draft.push(change);
            }
        }
    }
}

/// Returns the deletions for all services, including removed services.
#[must_use]
pub fn reap(view: &View) -> Vec<Change> {
    let services: BTreeSet<ServiceId> = view.tasks().map(|task| task.service).collect();
    services.into_iter().flat_map(|service| reap_service(view, service)).collect()
}

/// Returns the deletions for one service, which may have been removed. The result changes only when
/// the service's spec, its tasks or the nodes of those tasks change.
#[must_use]
pub fn reap_service(view: &View, service: ServiceId) -> Vec<Change> {
    let history = history_limit(view, service);
    let job = view.service(service).and_then(|service| service.job.as_ref());
    let mut ended: BTreeMap<HistoryKey, Vec<&Arc<Task>>> = BTreeMap::new();
    let mut changes = Vec::new();
    for task in view.tasks_of_service(service) {
        match retention(view, task) {
            Retention::Keep => {}
            Retention::Delete => changes.push(removal(task)),
            Retention::History => ended.entry(history_key(task, job)).or_default().push(task),
        }
    }
    for (place, mut tasks) in ended {
        tasks.sort_by_key(|task| (task.meta.version, task.id));
        let kept = if place == HistoryKey::Done { limits::JOB_TASK_HISTORY } else { history };
        let beyond = tasks.len().saturating_sub(kept);
        changes.extend(tasks.into_iter().take(beyond).map(|task| removal(task)));
    }
    changes
}

/// Whether a task record is kept or deleted.
enum Retention {
    /// The task is running or about to run, or another step has not yet processed its exit.
    Keep,
    /// The record is history, which users can inspect and which is used to count restarts.
    History,
    /// The record is no longer needed.
    Delete,
}

fn retention(view: &View, task: &Task) -> Retention {
    let state = task.status.state;
    match task.desired {
        DesiredState::Ready | DesiredState::Running => Retention::Keep,
        // The task was never sent to a node.
        DesiredState::Shutdown | DesiredState::Remove if state < TaskState::Assigned => Retention::Delete,
        // A global service keeps its history per node, so the history is deleted with the node.
        DesiredState::Shutdown if state.is_terminal() && task.slot == 0 && !has_node(view, task) => Retention::Delete,
        DesiredState::Shutdown if state.is_terminal() => Retention::History,
        DesiredState::Shutdown => Retention::Keep,
        DesiredState::Remove if state.is_terminal() || !has_node(view, task) || bug!(ReaperRunning) => Retention::Delete,
        DesiredState::Remove => Retention::Keep,
    }
}

/// Returns whether a node may still report the task's exit. A removed node cannot: its agent is
/// rejected and stops all its tasks.
fn has_node(view: &View, task: &Task) -> bool {
    task.node.is_some_and(|node| view.node(node).is_some())
}

/// Identifies the tasks that share one history limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum HistoryKey {
    Slot(u64),
    /// A node of a global service.
    Node(Option<NodeId>),
    /// All finished slots of a job. A run never reuses a slot, so a history per slot would grow
    /// without bound.
    Done,
}

fn history_key(task: &Task, job: Option<&JobStatus>) -> HistoryKey {
    let is_done = |job: &JobStatus| !job.is_running() || task.iteration != job.iteration || job.settled.contains(task.slot);
    match task.slot {
        _ if job.is_some_and(is_done) => HistoryKey::Done,
        0 => HistoryKey::Node(task.node),
        slot => HistoryKey::Slot(slot),
    }
}

/// Returns how many finished tasks are kept per slot: the history shown to users, or more if that
/// is needed to count restart attempts.
fn history_limit(view: &View, service: ServiceId) -> usize {
    let attempts = view.service(service).map_or(0, |service| service.spec.task.restart.max_attempts);
    let counted = usize::try_from(attempts.min(limits::MAX_RESTART_ATTEMPTS)).unwrap_or(0);
    if bug!(HistoryUnbounded) {
        return usize::MAX;
    }
    if counted == 0 { limits::TASK_HISTORY } else { limits::TASK_HISTORY.max(counted + 1) }
}

/// Deletes a task at the version that was evaluated, so that a task that has since changed is
/// evaluated again.
fn removal(task: &Task) -> Change {
    Change::Remove { key: ObjectKey::Task(task.id), expect: Some(task.meta.version) }
}

#[cfg(test)]
mod tests;
