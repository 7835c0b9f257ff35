//! The task reaper: deletes task records that exceed the history limit, and those of removed slots
//! or services once they can no longer be running.
//!
//! It never deletes a task that may still be running on a member node, even a node that is down.
//! The record holds the task's addresses until the node reports that the task has finished
//! (`docs/decisions/0008`). Deleting a record also deletes the container's files and logs on the
//! node (see [`crate::assignment`]).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_state::View;
use cluster_types::{Change, DesiredState, JobStatus, NodeId, ObjectKey, ServiceId, Task, TaskState, bug, limits};

use crate::draft::Draft;

/// Reaps the services that changed or had tasks on a removed node. A task that this pass changes is
/// left for the next pass.
pub(crate) fn step(draft: &mut Draft<'_>) {
    let gone = draft.nodes_due().into_iter().filter(|node| draft.node(*node).is_none());
    let bereft: BTreeSet<ServiceId> = gone.flat_map(|node| draft.tasks_on(node)).map(|task| task.service).collect();
    for service in draft.services_due().union(&bereft).copied() {
        for change in of_service(draft.view, service) {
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
    services.into_iter().flat_map(|service| of_service(view, service)).collect()
}

/// Returns the deletions for one service, which may have been removed. The result changes only when
/// its tasks, its spec or one of their nodes changes.
#[must_use]
pub fn of_service(view: &View, service: ServiceId) -> Vec<Change> {
    let history = history(view, service);
    let job = view.service(service).and_then(|service| service.job.as_ref());
    let mut ended: BTreeMap<Place, Vec<&Arc<Task>>> = BTreeMap::new();
    let mut changes = Vec::new();
    for task in view.tasks_of_service(service) {
        match fate(view, task) {
            Fate::Stays => {}
            Fate::Goes => changes.push(removal(task)),
            Fate::History => ended.entry(place(task, job)).or_default().push(task),
        }
    }
    for (place, mut tasks) in ended {
        tasks.sort_by_key(|task| (task.meta.version, task.id));
        let kept = if place == Place::Done { limits::JOB_RECORDS } else { history };
        let beyond = tasks.len().saturating_sub(kept);
        changes.extend(tasks.into_iter().take(beyond).map(|task| removal(task)));
    }
    changes
}

/// Whether a task record is kept or deleted.
enum Fate {
    /// The task is running or about to run, or another step has not yet processed its exit.
    Stays,
    /// The record is history, which users can inspect and which is used to count restarts.
    History,
    /// The record is no longer needed.
    Goes,
}

fn fate(view: &View, task: &Task) -> Fate {
    let state = task.status.state;
    match task.desired {
        DesiredState::Ready | DesiredState::Running => Fate::Stays,
        // The task was never sent to a node.
        DesiredState::Shutdown | DesiredState::Remove if state < TaskState::Assigned => Fate::Goes,
        // A global service's history belongs to its node.
        DesiredState::Shutdown if state.is_terminal() && task.slot == 0 && !has_node(view, task) => Fate::Goes,
        DesiredState::Shutdown if state.is_terminal() => Fate::History,
        DesiredState::Shutdown => Fate::Stays,
        DesiredState::Remove if state.is_terminal() || !has_node(view, task) || bug!(ReaperRunning) => Fate::Goes,
        DesiredState::Remove => Fate::Stays,
    }
}

/// Returns whether a node may still report the task's exit. A removed node cannot: its agent is
/// rejected and stops all its tasks.
fn has_node(view: &View, task: &Task) -> bool {
    task.node.is_some_and(|node| view.node(node).is_some())
}

/// Identifies the tasks that share one history limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Place {
    Slot(u64),
    /// A node of a global service.
    Node(Option<NodeId>),
    /// All finished slots of a job. A run never reuses a slot, so a history per slot would grow
    /// without bound.
    Done,
}

fn place(task: &Task, job: Option<&JobStatus>) -> Place {
    let is_done = |job: &JobStatus| !job.is_on() || task.iteration != job.iteration || job.settled.contains(task.slot);
    match task.slot {
        _ if job.is_some_and(is_done) => Place::Done,
        0 => Place::Node(task.node),
        slot => Place::Slot(slot),
    }
}

/// Returns how many finished tasks are kept per slot: the history shown to users, or more if that
/// is needed to count restart attempts.
fn history(view: &View, service: ServiceId) -> usize {
    let attempts = view.service(service).map_or(0, |service| service.spec.task.restart.max_attempts);
    let counted = usize::try_from(attempts.min(limits::RESTART_ATTEMPTS)).unwrap_or(0);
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
