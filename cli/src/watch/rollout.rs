//! Decides from a service's update status whether the awaited change has finished, and how to
//! report it.

use cluster_client::{ServiceView, TaskView};
use cluster_types::{UpdateState, UpdateStatus, Version};

use super::progress::{ProgressUpdate, WaitGoal, WaitOutcome};
use super::summary;

/// Returns the update that rolls the change out or back.
pub(super) fn update_for_goal<'a>(service: &'a ServiceView, goal: &WaitGoal) -> Option<&'a UpdateStatus> {
    let floor = goal.floor?;
    service.service.update.as_ref().filter(|update| update.target >= floor)
}

/// Returns whether a task belongs to the awaited spec. After a completed update all tasks do.
/// During a rollback, all tasks do except those of the change being rolled back.
pub(super) fn counts_toward_goal(service: &ServiceView, goal: &WaitGoal, view: &TaskView) -> bool {
    let Some(floor) = goal.floor else { return true };
    let version = view.task.spec_version;
    match update_for_goal(service, goal) {
        Some(update) if update.state.is_completed() => true,
        Some(update) if update.state.is_rollback() => version < floor || version >= update.target,
        Some(_) | None => version >= floor,
    }
}

/// Returns the remark for the final line: any caveats of a completed update (an order that it could
/// not keep, or slots that are not running), and whether another change has superseded this one.
pub(super) fn remark(service: &ServiceView, goal: &WaitGoal) -> String {
    let completed = update_for_goal(service, goal).filter(|update| update.state == UpdateState::Completed);
    let remark = completed.and_then(|update| update.message.strip_prefix("update completed")).unwrap_or_default();
    let newer = goal.version > Version::default() && service.service.spec_version > goal.version;
    let by_rollout = update_for_goal(service, goal).is_some_and(|update| update.state.is_rollback());
    if newer && !by_rollout {
        format!("{remark}; another change was made after yours: see cluster service history {}", goal.name)
    } else {
        remark.to_owned()
    }
}

/// Returns the outcome if the update status determines it, or `None` if it depends on the tasks.
pub(super) fn verdict(service: &ServiceView, goal: &WaitGoal, step: &ProgressUpdate) -> Option<WaitOutcome> {
    let update = update_for_goal(service, goal)?;
    let name = &goal.name;
    match update.state {
        UpdateState::Canary if service.service.awaits_canary_analysis() => None,
        UpdateState::Canary => {
            let next = format!("continue: cluster rollout promote {name}     or roll back: cluster service rollback {name}");
            Some(WaitOutcome::Finished(format!("the canaries of {name} are running: {}", update.message), Some(next)))
        }
        UpdateState::Paused | UpdateState::RollbackPaused => Some(WaitOutcome::Failed(summary::paused(name, update, step))),
        UpdateState::RollbackCompleted if !goal.rollback => Some(WaitOutcome::Failed(summary::rolled_back(&service.service, update, step))),
        UpdateState::Updating | UpdateState::Completed | UpdateState::RollbackStarted | UpdateState::RollbackCompleted => None,
    }
}
