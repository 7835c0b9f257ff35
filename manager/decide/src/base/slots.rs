//! Groups a service's tasks by slot. For a global service, each node is a slot.
//!
//! A task is wanted as long as its desired state is `Ready` or `Running`. A slot has at most one
//! wanted task, or two during a start-first update or a migration. Its other tasks are its history.

use std::sync::Arc;

use cluster_types::{NodeId, Task};

/// Identifies a slot within a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SlotKey {
    /// The 1-based slot number, or 0 for a global service.
    pub(crate) slot: u64,
    /// The node of a global service's task.
    pub(crate) node: Option<NodeId>,
}

impl SlotKey {
    pub(crate) fn of(task: &Task) -> Self {
        Self { slot: task.slot, node: task.node.filter(|_| task.slot == 0) }
    }
}

/// All slots of a service that have or had a task, in order.
pub(crate) struct Slots(Vec<Arc<Task>>);

impl Slots {
    pub(crate) fn new(mut tasks: Vec<Arc<Task>>) -> Self {
        tasks.sort_by_cached_key(|task| (SlotKey::of(task), task.meta.created, task.id));
        Self(tasks)
    }

    /// Returns all tasks, sorted by slot and then oldest first.
    pub(crate) fn tasks(&self) -> &[Arc<Task>] {
        &self.0
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Slot<'_>> {
        self.0.chunk_by(|one, other| SlotKey::of(one) == SlotKey::of(other)).map(Slot)
    }
}

/// The tasks of one slot, oldest first. Never empty.
#[derive(Clone, Copy)]
pub(crate) struct Slot<'a>(pub(crate) &'a [Arc<Task>]);

impl<'a> Slot<'a> {
    pub(crate) fn key(self) -> SlotKey {
        SlotKey::of(&self.0[0])
    }

    /// Returns the tasks whose desired state is `Ready` or `Running`, oldest first.
    pub(crate) fn wanted(self) -> impl DoubleEndedIterator<Item = &'a Arc<Task>> {
        self.0.iter().filter(|task| task.should_run())
    }

    /// Returns whether the slot has a task that should run. That task may have finished, in which
    /// case the restart policy decides whether to replace it.
    pub(crate) fn is_filled(self) -> bool {
        self.wanted().next().is_some()
    }

    /// Returns the most recently created task.
    pub(crate) fn newest(self) -> &'a Arc<Task> {
        &self.0[self.0.len() - 1]
    }
}
