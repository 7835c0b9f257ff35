//! Derives task store records and runtime inputs from a tracked task.

use std::sync::Arc;

use cluster_runtime::ContainerConfig;
use cluster_task::TrackedTask;
use cluster_types::{FileContent, FileKey, FileMount, NodeId, Payload, SyncSet, TaskId};

use crate::task_store::Record;

pub(super) fn memory_record(held: &TrackedTask, task: TaskId) -> Record {
    Record::Remembered(task, Box::new(held.memory.clone()))
}

/// Returns whether an exit of the container could fail the task, in which case the status includes
/// its last log lines.
pub(super) fn may_fail(held: &TrackedTask) -> bool {
    !held.memory.status.state.is_terminal() && (!held.memory.stop_asked || held.memory.is_unhealthy())
}

/// Returns the contents of the task's secrets and configs in spec order, or `None` if any is
/// missing.
pub(super) fn secrets_and_configs(held: &TrackedTask, kept: &SyncSet<FileContent>) -> Option<Vec<Payload>> {
    let Some(assignment) = &held.assignment else { return Some(Vec::new()) };
    let find = |mount: &FileMount| {
        let key = |task| FileKey { object: mount.object, number: mount.number, task };
        kept.get(&key(Some(assignment.task))).or_else(|| kept.get(&key(None))).map(|value| value.data.clone())
    };
    assignment.spec.container.values.iter().map(find).collect()
}

/// Returns the configuration of the task's container, or `None` if the task is unassigned.
pub(super) fn container_config(held: &TrackedTask, node: NodeId) -> Option<ContainerConfig> {
    let assignment = held.assignment.as_ref()?;
    let name = match assignment.slot {
        0 => format!("{}.{node}", assignment.service_name),
        slot => format!("{}.{slot}", assignment.service_name),
    };
    Some(ContainerConfig {
        task: assignment.task,
        service: assignment.service,
        name,
        spec: Arc::clone(&assignment.spec),
        ports: assignment.ports.clone(),
        addresses: assignment.addresses.clone(),
        generic: assignment.generic.clone(),
        network_parent: assignment.network_parent,
        counts_ports: assignment.is_autoscaled,
        standalone: None,
    })
}
