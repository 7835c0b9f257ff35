//! Sidecars: services whose containers share the network of another service's containers, as with
//! `network_mode: service:vpn` in a compose file.
//!
//! Each sidecar task has a network parent: the other service's task in the same slot, or on the
//! same node if both services are global. It is scheduled on the parent's node once the parent
//! runs, and stops with it, because the network is useless without the parent. `schedule` calls
//! `parent_task`; the other steps decide which tasks exist. A task that shares only the PID or IPC
//! namespace has a parent in the same way.

use std::sync::Arc;

use cluster_types::{ObjectKey, Task, bug};

use crate::base::draft::Draft;
use crate::queries::parents::has_ended;

/// Stops the sidecar tasks whose parent has stopped or is stopping. Their replacements wait for the
/// next parent.
pub(crate) fn step(draft: &mut Draft<'_>) {
    let is_left = |task: &Arc<Task>| task.network_parent.is_some_and(|other| draft.task(other).is_none_or(|other| has_ended(&other)));
    let tasks = draft.view.sidecars().filter_map(|task| draft.task(task.id));
    let left: Vec<Arc<Task>> = tasks.filter(|task| !has_ended(task) && is_left(task) && !bug!(SidecarStays)).collect();
    for task in left {
        draft.note(ObjectKey::Task(task.id), "the container whose network the task shares has stopped".to_owned());
        draft.stop(&task);
    }
}

#[cfg(test)]
mod tests;
