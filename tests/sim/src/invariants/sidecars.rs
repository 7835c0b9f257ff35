//! Invariant: a sidecar is on the same node as its network parent, which belongs to the service
//! named in the sidecar's spec. Once the cluster has settled, a sidecar runs only if its parent
//! does.

use std::sync::Arc;

use cluster_state::{Applied, View};
use cluster_types::{Task, TaskState};

use super::CheckResult;

/// Checks the tasks that an entry changed.
pub(super) fn follow(applied: &Applied, view: &View) -> CheckResult {
    let tasks = applied.events.iter().filter_map(|event| event.after()?.task());
    tasks.filter(|task| task.holds_resources()).try_for_each(|task| {
        let Some(name) = view.spec_of(task).and_then(|spec| spec.task.sidecar_of().map(str::to_owned)) else { return Ok(()) };
        let id = task.network_parent.ok_or_else(|| format!("sidecar task {} is assigned but has no network parent", task.id.short()))?;
        // The parent may have been removed since.
        let Some(other) = view.task(id) else { return Ok(()) };
        let is_its = view.service(other.service).is_none_or(|service| service.spec.name == name);
        // A global sidecar may use any task of the parent service on its node.
        let are_close = other.node == task.node && (task.slot == 0 || other.slot == task.slot);
        if is_its && are_close {
            Ok(())
        } else {
            Err(format!("the network parent of task {} is {}, which is in the wrong slot, node or service", task.id.short(), id.short()))
        }
    })
}

/// Checks that no sidecar is running without its network parent.
pub(super) fn check_settled(view: &View) -> CheckResult {
    let runs = |task: &Arc<Task>| task.status.state == TaskState::Running;
    let is_left = |task: &&Arc<Task>| runs(task) && !task.network_parent.and_then(|other| view.task(other)).is_some_and(runs);
    let left = view.sidecars().find(is_left);
    left.map_or(Ok(()), |task| Err(format!("task {} is running but its network parent is not", task.id.short())))
}
