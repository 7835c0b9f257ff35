//! Says which exits are crashes, and who weighs those of an update's new tasks.
//!
//! A new task that exits while the old task of its slot works has failed by itself, and the rollout counts that. Without
//! such a witness, a visitor or an external service may have ended it, as it would have ended any version. Only the judge
//! can tell, so the rollout leaves these exits to it, and stands still meanwhile.

use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::verdict::{FaultKind, Judgment, Verdict};
use cluster_types::{FailureAction, Ratio, Service, Task, TaskState};

use super::side_by_side;
use crate::base::draft::Draft;

/// A worker that exits with 0 after this long has done so on purpose, for example to free its memory.
const PURPOSEFUL_LIFE: Duration = Duration::from_secs(10);

/// Returns how long a task ran before it ended.
pub(crate) fn life_of(task: &Task) -> Duration {
    task.life.ended.zip(task.life.ran).map_or(Duration::ZERO, |(ended, ran)| ended.since(ran))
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

/// Returns whether the judge still looks for faults of a change. An interruption has shown none.
pub(crate) fn is_open(judgment: &Judgment) -> bool {
    match &judgment.verdict {
        Verdict::Waiting | Verdict::Observing { .. } => true,
        Verdict::Failed(fault) => fault.kind == FaultKind::Interruption,
        Verdict::Proven => false,
    }
}

/// Returns the judgment that weighs the exit of a task of a service's update, or `None` if the rollout counts it.
pub(crate) fn judgment_of<'s>(draft: &Draft<'_>, service: &'s Service, task: &Task) -> Option<&'s Judgment> {
    service.spec.release_policy().filter(|_| task.has_started() && !has_working_predecessor(draft.view, task))?;
    let judgment = service.current_judgment().filter(|judgment| is_open(judgment))?;
    // A change that has found no old task to replace has no update.
    let update = service.update.as_ref().filter(|update| update.target >= judgment.target);
    let follows_change = task.life.ended >= Some(judgment.began) && (update.is_some() || !judgment.fallbacks.is_empty());
    let config = update.and_then(|update| update.config).unwrap_or(service.spec.update);
    // A user who tolerates failures has asked for them to be counted.
    let is_strict = config.failure_action != FailureAction::Continue && config.max_failure_ratio == Ratio(0);
    let has_had_requests = !service.spec.routes.is_empty() && update.is_none_or(|it| it.has_answered || it.state.is_rollback());
    // A comparison with a version that is known to keep exiting would show nothing.
    let can_compare = || judgment.usual_life.is_none() && side_by_side::comparable(draft, service, judgment).is_some();
    (follows_change && is_strict && (has_had_requests || can_compare())).then_some(judgment)
}

/// Returns the tasks of a service whose exits its judgment weighs, including those that it has dismissed.
pub(crate) fn left_to_judge<'v>(draft: &Draft<'v>, service: &Service) -> Vec<&'v Arc<Task>> {
    let view = draft.view;
    let is_own = |task: &Task| view.spec_of(task).is_some_and(|spec| spec.template() == service.spec.template());
    let ended = view.tasks_of_service(service.id).filter(|task| task.life.ended.is_some() && is_own(task));
    ended.filter(|task| judgment_of(draft, service, task).is_some()).collect()
}

/// Returns whether an exit that was left to the judge says nothing against its version.
pub(crate) fn is_dismissed(service: &Service, judgment: &Judgment, task: &Task) -> bool {
    task.life.ended_at <= judgment.dismissed || !is_crash(service, judgment, task)
}

fn has_working_predecessor(view: &View, task: &Task) -> bool {
    let works = |old: &Task| old.spec_version < task.spec_version && old.should_run() && old.status.is_serving();
    view.tasks_of_slot(task.service, task.slot).any(|old| old.replica() == task.replica() && works(old))
}
