//! Tracks the tasks to which clients have relay requests open, so that the autoscaler does not stop their
//! services for being idle.

use std::sync::{Arc, Mutex, PoisonError, Weak};

/// The IDs of the tasks in use. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct TasksInUse(Arc<Mutex<Vec<Weak<str>>>>);

impl TasksInUse {
    /// Marks a task as in use until the result is dropped.
    pub(super) fn mark(&self, task: &str) -> Arc<str> {
        let (mark, mut marks) = (Arc::from(task), self.0.lock().unwrap_or_else(PoisonError::into_inner));
        marks.retain(|mark| mark.strong_count() > 0);
        marks.push(Arc::downgrade(&mark));
        mark
    }

    pub(crate) fn contains(&self, task: &str) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).iter().filter_map(Weak::upgrade).any(|mark| *mark == *task)
    }
}
