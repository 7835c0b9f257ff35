//! The records of the task store and the state that they produce.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_task::TaskMemory;
use cluster_types::{KnownManagers, TaskAssignment, TaskId};
use serde::{Deserialize, Serialize};

/// One change to the agent's persisted state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Record {
    /// A task was assigned to this node, or its assignment changed.
    Assigned(Arc<TaskAssignment>),
    /// A task was unassigned. Its container may still exist.
    Unassigned(TaskId),
    /// The state of a task changed.
    Remembered(TaskId, Box<TaskMemory>),
    /// A task and its container were removed.
    Forgotten(TaskId),
    /// The addresses of the managers.
    Managers(Vec<String>),
    /// The highest (incarnation, term) pair that the node has accepted.
    Fence(u64, u64),
    /// The kernel's boot ID at the time of writing.
    Boot(String),
    /// The identities of the managers.
    KnownManagers(KnownManagers),
}

/// The state that results from applying all records.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct StoreContents {
    pub(crate) tasks: BTreeMap<TaskId, StoredTask>,
    pub(crate) managers: Vec<String>,
    pub(crate) fence: (u64, u64),
    pub(crate) boot_id: String,
    pub(crate) known: KnownManagers,
}

/// The persisted state of one task.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct StoredTask {
    pub(crate) assignment: Option<Arc<TaskAssignment>>,
    pub(crate) memory: TaskMemory,
}

impl StoreContents {
    pub(crate) fn apply(&mut self, record: Record) {
        match record {
            Record::Assigned(assignment) => {
                let known = self.tasks.entry(assignment.task).or_default();
                known.assignment = Some(assignment);
            }
            Record::Unassigned(task) => self.tasks.entry(task).or_default().assignment = None,
            Record::Remembered(task, memory) => self.tasks.entry(task).or_default().memory = *memory,
            Record::Forgotten(task) => drop(self.tasks.remove(&task)),
            Record::Managers(managers) => self.managers = managers,
            Record::Fence(incarnation, term) => self.fence = (incarnation, term),
            Record::Boot(boot_id) => self.boot_id = boot_id,
            Record::KnownManagers(known) => self.known = known,
        }
    }

    /// Returns a minimal list of records that reproduces these contents.
    pub(crate) fn records(&self) -> Vec<Record> {
        let mut records = vec![
            Record::Boot(self.boot_id.clone()),
            Record::Fence(self.fence.0, self.fence.1),
            Record::Managers(self.managers.clone()),
            Record::KnownManagers(self.known.clone()),
        ];
        for (task, known) in &self.tasks {
            records.push(known.assignment.clone().map_or(Record::Unassigned(*task), Record::Assigned));
            records.push(Record::Remembered(*task, Box::new(known.memory.clone())));
        }
        records
    }
}
