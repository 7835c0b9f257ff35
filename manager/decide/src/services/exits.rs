//! Says which exits are crashes, and who weighs those of an update's new tasks.
//!
//! A visitor or an external service may have ended a task, as it would have ended one of any version. Only the judge can
//! tell, so the rollout leaves such exits to it. No old task stops meanwhile.

use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::verdict::Judgment;
use cluster_types::{Service, Task, TaskState};

use super::{blame, witness};
use crate::base::draft::Draft;

/// A worker that exits with 0 after this long has done so on purpose, for example to free its memory.
const PURPOSEFUL_LIFE: Duration = Duration::from_secs(10);

/// Returns how long a task ran before it ended.
pub(crate) fn life_of(task: &Task) -> Duration {
    task.life.ended.zip(task.life.ran).map_or(Duration::ZERO, |(ended, ran)| ended.since(ran))
}

/// Returns whether a task runs the version that its service has now.
pub(crate) fn is_own(view: &View, service: &Service, task: &Task) -> bool {
    view.spec_of(task).is_some_and(|spec| spec.template() == service.spec.template())
}

/// Returns whether a task has ended in a way that neither its lifecycle nor the earlier version makes normal.
pub(crate) fn is_crash(service: &Service, judgment: &Judgment, task: &Task) -> bool {
    let spec = &service.spec;
    let is_exposed = !spec.ports.is_empty() || !spec.routes.is_empty();
    let is_finished = spec.may_complete() || spec.mode.is_job() || !is_exposed && life_of(task) >= PURPOSEFUL_LIFE;
    let is_usual = judgment.usual_life.is_some_and(|usual| life_of(task) >= usual / 2);
    // The version has started elsewhere, so a failure to start is that of the host.
    task.life.ended.is_some() && task.has_started() && !is_usual && !(task.status.state == TaskState::Complete && is_finished)
}

/// Returns the judgment that weighs the exit of a task of a service's update, or `None` if the rollout counts it.
pub(crate) fn judgment_of<'s>(draft: &Draft<'_>, service: &'s Service, task: &Task) -> Option<&'s Judgment> {
    let judgment = witness::strict_judgment(service).filter(|_| task.has_started())?;
    let update = witness::update_of(service, judgment);
    let follows_change = task.life.ended >= Some(judgment.began) && (update.is_some() || !judgment.fallbacks.is_empty());
    let has_had_requests = !service.spec.routes.is_empty() && update.is_none_or(|it| it.has_answered || it.state.is_rollback());
    // A task gets no requests while the old one of its slot works.
    let is_weighed = || match blame::has_working_predecessor(draft.view, task) {
        true => witness::is_needed(draft, service),
        false => has_had_requests || witness::can_compare(draft, service, judgment),
    };
    (follows_change && is_weighed()).then_some(judgment)
}

/// Returns the tasks of a service whose exits its judgment weighs, including those that it has dismissed.
pub(crate) fn left_to_judge<'v>(draft: &Draft<'v>, service: &Service) -> Vec<&'v Arc<Task>> {
    let view = draft.view;
    let ended = view.tasks_of_service(service.id).filter(|task| task.life.ended.is_some() && is_own(view, service, task));
    ended.filter(|task| judgment_of(draft, service, task).is_some()).collect()
}

/// Returns whether an exit that was left to the judge says nothing against its version.
pub(crate) fn is_dismissed(service: &Service, judgment: &Judgment, task: &Task) -> bool {
    task.life.ended_at <= judgment.dismissed || !is_crash(service, judgment, task)
}
