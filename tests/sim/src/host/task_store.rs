//! A model of the agent's task store: a sequence of records, of which a prefix is synced. Unsynced
//! records survive an agent crash, but may not survive a power loss.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_seeds::SeededRng;
use cluster_task::{Fence, TaskMemory};
use cluster_types::{TaskAssignment, TaskId};

/// One record in the store.
#[derive(Debug, Clone)]
pub(crate) enum Record {
    Boot(u64),
    Fence(Fence),
    Assigned(Arc<TaskAssignment>),
    Unassigned(TaskId),
    Remembered(TaskId, Box<TaskMemory>),
    Forgotten(TaskId),
}

/// The state that results from applying the records.
#[derive(Debug, Clone, Default)]
pub(crate) struct Contents {
    pub(crate) boot: u64,
    pub(crate) fence: Fence,
    pub(crate) tasks: BTreeMap<TaskId, StoredTask>,
}

/// The stored state of one task.
#[derive(Debug, Clone, Default)]
pub(crate) struct StoredTask {
    pub(crate) assignment: Option<Arc<TaskAssignment>>,
    pub(crate) memory: TaskMemory,
}

impl Contents {
    fn apply(&mut self, record: Record) {
        match record {
            Record::Boot(boot) => self.boot = boot,
            Record::Fence(fence) => self.fence = fence,
            Record::Assigned(assignment) => {
                let task = assignment.task;
                self.tasks.entry(task).or_default().assignment = Some(assignment);
            }
            Record::Unassigned(task) => {
                if let Some(known) = self.tasks.get_mut(&task) {
                    known.assignment = None;
                }
            }
            Record::Remembered(task, memory) => self.tasks.entry(task).or_default().memory = *memory,
            Record::Forgotten(task) => drop(self.tasks.remove(&task)),
        }
    }
}

/// The synced contents and the unsynced records.
#[derive(Debug, Default)]
pub(crate) struct TaskStore {
    synced: Contents,
    tail: Vec<Record>,
}

impl TaskStore {
    /// Appends records. If `durable` is set, also syncs everything written so far.
    pub(crate) fn append(&mut self, records: impl IntoIterator<Item = Record>, durable: bool) {
        self.tail.extend(records);
        if durable {
            self.tail.drain(..).for_each(|record| self.synced.apply(record));
        }
    }

    /// Discards a random suffix of the unsynced records.
    pub(crate) fn lose_power(&mut self, chance: &mut SeededRng) {
        let survive = chance.index(self.tail.len() + 1);
        self.tail.drain(..).take(survive).for_each(|record| self.synced.apply(record));
    }

    /// Returns all written data as a new agent would read it, without the fields that only the
    /// writing process uses.
    pub(crate) fn read(&mut self) -> Contents {
        self.tail.drain(..).for_each(|record| self.synced.apply(record));
        let mut contents = self.synced.clone();
        for known in contents.tasks.values_mut() {
            known.memory = restored(&known.memory);
        }
        contents
    }

    /// Returns the state of a task that would survive a power loss.
    pub(crate) fn saved(&self, task: TaskId) -> Option<&StoredTask> {
        self.synced.tasks.get(&task)
    }

    /// Returns the fence that would survive a power loss.
    pub(crate) fn saved_fence(&self) -> Fence {
        self.synced.fence
    }

    pub(crate) fn fence(&mut self) -> Fence {
        self.read().fence
    }

    /// Erases the store, for a node that rejoins with a new disk.
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }
}

/// Returns the part of a task's state that survives a restart.
fn restored(memory: &TaskMemory) -> TaskMemory {
    let mut restored = TaskMemory::default();
    restored.status = memory.status.clone();
    restored.stop_asked = memory.stop_asked;
    restored.rebooted = memory.rebooted;
    restored
}
