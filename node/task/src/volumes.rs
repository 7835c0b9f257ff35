//! Delays the start of a task while a stopping task on the same node may still write to one of its
//! volumes.
//!
//! The managers enforce this order too, but not while the node is unreachable. When the node
//! reconnects, it receives the stop and the start together.

use std::collections::{BTreeMap, BTreeSet};

use cluster_types::{DesiredState, TaskId, TaskState};

use crate::TrackedTask;

/// Returns the task that must exit before `task` can start, if any. The volumes of an unassigned
/// task are unknown, so it is assumed to conflict.
#[must_use]
pub fn blocking_volume_writer(held: &BTreeMap<TaskId, TrackedTask>, task: TaskId) -> Option<TaskId> {
    let own = written_volume_names(held.get(&task)?)?;
    let is_in_the_way = |(id, other): &(&TaskId, &TrackedTask)| {
        // `stop_asked` counts regardless of the assignment. A container that was asked to stop will
        // stop, even if a new leader briefly treats the task as running again.
        let leaves =
            other.memory.stop_asked || other.assignment.as_ref().is_none_or(|assignment| assignment.desired > DesiredState::Running);
        let runs = (TaskState::Starting..=TaskState::Running).contains(&other.memory.status.state);
        **id != task && leaves && runs && written_volume_names(other).is_none_or(|others| !own.is_disjoint(&others))
    };
    if own.is_empty() { None } else { held.iter().find(is_in_the_way).map(|(id, _)| *id) }
}

/// Returns the names of the volumes that a task writes to, or `None` if the task has no assignment.
fn written_volume_names(held: &TrackedTask) -> Option<BTreeSet<&str>> {
    let container = &held.assignment.as_ref()?.spec.container;
    Some(container.writable_volumes().map(|volume| volume.name.as_str()).collect())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use cluster_types::{Mount, MountKind, TaskAssignment, TaskSpec, VolumeMount};

    use super::*;
    use crate::TaskMemory;
    use crate::samples::assignment;

    fn held(volume: &str, desired: DesiredState, state: TaskState) -> TrackedTask {
        let kind = MountKind::Volume(VolumeMount { name: volume.to_owned(), ..VolumeMount::default() });
        let mut spec = TaskSpec::default();
        spec.container.mounts = vec![Mount { kind, target: "/data".to_owned(), read_only: false, sharing: Default::default() }];
        let assignment = TaskAssignment { spec: Arc::new(spec), ..assignment(desired) };
        let mut held = TrackedTask::adopted(Some(Arc::new(assignment)), TaskMemory::default(), true);
        held.memory.status.state = state;
        held
    }

    #[test]
    fn a_new_task_waits_for_a_stopping_writer_of_the_same_volume() {
        use DesiredState::{Running, Shutdown};
        let [new, old] = [1, 2].map(TaskId::from_bits);
        let waits = |other| {
            blocking_volume_writer(&BTreeMap::from([(new, held("data", Running, TaskState::Starting)), (old, other)]), new) == Some(old)
        };
        assert!(waits(held("data", Shutdown, TaskState::Running)));
        let mut unknown = held("data", Shutdown, TaskState::Running);
        unknown.assignment = None;
        assert!(waits(unknown));
        assert!(!waits(held("data", Running, TaskState::Running)), "running tasks may share a volume");
        let mut stopping = held("data", Running, TaskState::Running);
        stopping.memory.stop_asked = true;
        assert!(waits(stopping));
        assert!(!waits(held("data", Shutdown, TaskState::Shutdown)), "the other task has ended");
        assert!(!waits(held("other", Shutdown, TaskState::Running)));
    }
}
