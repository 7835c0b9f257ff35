//! Prepares tasks for display. The state has only the text of the scheduler's reason, so the cause
//! comes from asking the scheduler again.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::{Cause, ServiceId, Task, TaskId};

use crate::Dirty;
use crate::base::draft::Draft;
use crate::base::obstacle::Obstacle;

/// Adds to tasks why they do not serve. It runs the scheduler at most once for each service.
pub struct TaskExplainer<'v> {
    view: &'v View,
    obstacles: BTreeMap<ServiceId, BTreeMap<TaskId, Arc<Obstacle>>>,
}

impl<'v> TaskExplainer<'v> {
    /// Creates an explainer for the tasks of a view.
    #[must_use]
    pub fn new(view: &'v View) -> Self {
        Self { view, obstacles: BTreeMap::new() }
    }

    /// Returns a task with its reason and its cause.
    pub fn explain(&mut self, task: &Arc<Task>) -> Arc<Task> {
        let mut task = self.view.with_pending_reason(task);
        if task.unschedulable_reason().is_some() {
            let obstacles = self.obstacles.entry(task.service).or_insert_with(|| obstacles(self.view, task.service));
            // There is none if the task is about to be assigned, or if it lacks only an address.
            let cause: Option<Cause> = obstacles.get(&task.id).map(|obstacle| obstacle.cause.clone());
            Arc::make_mut(&mut task).status.cause = cause;
        }
        task
    }
}

fn obstacles(view: &View, service: ServiceId) -> BTreeMap<TaskId, Arc<Obstacle>> {
    let dirty = Dirty::default();
    let mut draft = Draft::new(view, view.time(), 0, &dirty);
    let slots = draft.slots(service);
    let decisions = super::decide(&draft, &mut None, None, slots.tasks());
    decisions.into_iter().filter_map(|decision| Some((decision.task, decision.outcome.err()?))).collect()
}
