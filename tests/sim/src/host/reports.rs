//! Models the agent's report queue, which holds the latest status of each task until it is
//! committed.

use std::collections::{BTreeMap, VecDeque};

use cluster_types::{TaskId, TaskState, TaskStatus};

/// The maximum number of statuses in one report.
const MAX_BATCH_SIZE: usize = 200;

/// The statuses that are unsent or unconfirmed.
#[derive(Debug, Default)]
pub(crate) struct Reports {
    waiting: BTreeMap<TaskId, TaskStatus>,
    sent: VecDeque<(TaskId, TaskStatus)>,
    committed: u64,
}

impl Reports {
    pub(crate) fn put(&mut self, task: TaskId, status: &TaskStatus) {
        self.waiting.insert(task, status.clone());
    }

    pub(crate) fn forget(&mut self, task: TaskId) {
        self.waiting.remove(&task);
    }

    pub(crate) fn take(&mut self) -> Vec<(TaskId, TaskStatus)> {
        let mut batch = Vec::new();
        while batch.len() < MAX_BATCH_SIZE
            && let Some(next) = self.waiting.pop_first()
        {
            batch.push(next);
        }
        self.sent.extend(batch.iter().cloned());
        batch
    }

    pub(crate) fn committed(&mut self, count: u64) {
        while self.committed < count && self.sent.pop_front().is_some() {
            self.committed += 1;
        }
    }

    /// Requeues the statuses that the previous session left unconfirmed, unless a newer status
    /// exists.
    pub(crate) fn restart(&mut self) {
        self.committed = 0;
        while let Some((task, status)) = self.sent.pop_back() {
            self.waiting.entry(task).or_insert(status);
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.waiting.len() + self.sent.len()
    }

    pub(crate) fn has_unsent(&self) -> bool {
        !self.waiting.is_empty()
    }
}

/// Returns how long to delay a status, in milliseconds. Transient states wait longer, because
/// another status follows soon.
pub(crate) fn report_delay(state: TaskState) -> u64 {
    match state {
        TaskState::Assigned | TaskState::Accepted | TaskState::Preparing | TaskState::Starting => 250,
        _ => 2,
    }
}
