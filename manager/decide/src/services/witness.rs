//! Says when a failed start needs a witness: a container of the earlier version that starts after it.
//!
//! An old task that works is none, because it has its connections already. A database that accepts no more of them would
//! stop a new container of any version. The rollout therefore only tries again, while the judge starts one container of
//! each version in a comparison.

use std::sync::Arc;

use cluster_types::verdict::{ComparisonState, Judgment, Verdict};
use cluster_types::{FailureAction, Ratio, Service, Task, TaskState, UpdateStatus, bug};

use super::{admission, blame, exits, side_by_side};
use crate::base::draft::Draft;

/// Returns the update that a judgment is about. A change that has found no old task to replace has none.
pub(crate) fn update_of<'s>(service: &'s Service, judgment: &Judgment) -> Option<&'s UpdateStatus> {
    service.update.as_ref().filter(|update| update.target >= judgment.target)
}

/// Returns the judgment of a change that one fault would fail. A user who tolerates failures has asked for them to be counted.
pub(crate) fn strict_judgment(service: &Service) -> Option<&Judgment> {
    let judgment = service.spec.release_policy().and(service.current_judgment()).filter(|judgment| exits::is_open(judgment))?;
    let config = update_of(service, judgment).and_then(|update| update.config).unwrap_or(service.spec.update);
    (config.failure_action != FailureAction::Continue && config.max_failure_ratio == Ratio(0)).then_some(judgment)
}

/// Returns whether a comparison could show something. One with a version that is known to keep exiting would not.
pub(crate) fn can_compare(draft: &Draft<'_>, service: &Service, judgment: &Judgment) -> bool {
    judgment.usual_life.is_none() && side_by_side::comparable(draft, service, judgment).is_some()
}

/// Returns whether the failed starts of a service need a witness. If their release has also changed a dependency, that
/// release may be what keeps both versions from starting.
pub(crate) fn is_needed(draft: &Draft<'_>, service: &Service) -> bool {
    let Some(judgment) = strict_judgment(service).filter(|_| !bug!(WitnessSkipped)) else { return false };
    let is_impossible = judgment.comparison.is_some_and(|it| matches!(it.state, ComparisonState::Impossible | ComparisonState::Restarted));
    !is_impossible && can_compare(draft, service, judgment) && !blame::has_changed_dependency(draft.view, service, judgment)
}

/// Returns whether a task was running when its version began to serve.
pub(crate) fn has_served(judgment: &Judgment, task: &Task) -> bool {
    matches!(judgment.verdict, Verdict::Observing { since, .. } if task.life.ran.is_some_and(|ran| ran <= since))
}

/// Returns a new task that has used half of the time in which it must become ready, if its failure needs a witness.
pub(crate) fn slow_task<'v>(draft: &mut Draft<'v>, service: &Service, judgment: &Judgment) -> Option<&'v Arc<Task>> {
    if !is_needed(draft, service) {
        return None;
    }
    let view = draft.view;
    let running = view.tasks_of_service(service.id).filter(|task| task.should_run() && task.status.state == TaskState::Running);
    running.filter(|task| exits::is_own(view, service, task) && !has_served(judgment, task)).find(|task| {
        let is_awaited =
            !task.status.is_serving() || exits::has_working_predecessor(view, task) || admission::is_refused(draft, service, task);
        let limit = admission::time_limit(draft, service, task);
        is_awaited && admission::is_past(draft, service, task, limit / 2)
    })
}
