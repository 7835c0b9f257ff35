//! Finds a replica whose start takes so long that the earlier version should be tried beside it.

use std::sync::Arc;
use std::time::Duration;

use cluster_types::verdict::{Judgment, Verdict};
use cluster_types::{Service, Task, TaskState};

use crate::base::draft::Draft;
use crate::services::{admission, blame, exits, witness};

/// How soon a task whose health check has no result yet is looked at again.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Returns whether a task was running when its version began to serve. No update has admitted one that replaces a failed
/// task, so that one may still have been loading.
pub(super) fn has_served(judgment: &Judgment, task: &Task) -> bool {
    task.failures == 0 && matches!(judgment.verdict, Verdict::Observing { since, .. } if task.life.ran.is_some_and(|ran| ran <= since))
}

/// Returns a new task that has used half of the time in which it must become ready, if its failure needs a witness.
pub(super) fn slow_task<'v>(draft: &mut Draft<'v>, service: &Service, judgment: &Judgment) -> Option<&'v Arc<Task>> {
    if !witness::is_needed(draft, service) {
        return None;
    }
    let view = draft.view;
    let is_started = |task: &Task| task.should_run() && matches!(task.status.state, TaskState::Starting | TaskState::Running);
    let started = view.tasks_of_service(service.id).filter(|task| is_started(task));
    started.filter(|task| exits::is_own(view, service, task) && !has_served(judgment, task)).find(|task| {
        let limit = admission::time_limit(draft, service, task);
        // A task stays in this state until its health check has a result.
        if task.status.state == TaskState::Starting {
            let due = task.meta.updated.or_long_ago(draft.now).plus(limit / 2);
            draft.judge_at(due.max(draft.now.plus(RECHECK_INTERVAL)), service.id);
            return due <= draft.now;
        }
        let is_awaited =
            !task.status.is_serving() || blame::has_working_predecessor(view, task) || admission::is_refused(draft, service, task);
        is_awaited && admission::is_past(draft, service, task, limit / 2)
    })
}
