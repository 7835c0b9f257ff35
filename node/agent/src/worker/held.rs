//! What the worker asks of a task that it holds beyond its turns: what is written of it, and what its container is made from.

use std::sync::Arc;

use cluster_runtime::ContainerConfig;
use cluster_task::HeldTask;
use cluster_types::{Items, NodeId, NodeValue, Payload, TaskId, ValueKey, ValueMount};

use crate::ledger::Record;

pub(super) fn record(held: &HeldTask, task: TaskId) -> Record {
    Record::Remembered(task, Box::new(held.memory.clone()))
}

/// Whether its end could be a failure, which would be told with the last lines of its log.
pub(super) fn may_fail(held: &HeldTask) -> bool {
    !held.memory.status.state.is_terminal() && (!held.memory.stop_asked || held.memory.is_unhealthy())
}

/// The contents of its secrets and configs, in the order of its spec; none while one of them is missing.
pub(super) fn values(held: &HeldTask, kept: &Items<NodeValue>) -> Option<Vec<Payload>> {
    let Some(assignment) = &held.assignment else { return Some(Vec::new()) };
    let find = |mount: &ValueMount| {
        let key = |task| ValueKey { object: mount.object, number: mount.number, task };
        kept.get(&key(Some(assignment.task))).or_else(|| kept.get(&key(None))).map(|value| value.data.clone())
    };
    assignment.spec.container.values.iter().map(find).collect()
}

/// What its container is made from.
pub(super) fn config(held: &HeldTask, node: NodeId) -> Option<ContainerConfig> {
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
        beside: assignment.beside,
        standalone: None,
    })
}
