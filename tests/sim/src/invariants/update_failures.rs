//! Invariant: an update that tolerates no failures does not continue or complete after a task fails
//! within the monitor period, unless its host is at fault. A service with a release policy has other excuses too, which
//! the release simulator checks.
//!
//! The check uses the state that the leader's pass saw. Later reports are handled by the next pass.

use cluster_decide::Plan;
use cluster_state::View;
use cluster_types::{Change, FailureAction, Ratio, Service, ServiceStep, Task, TaskState, UpdateConfig, UpdateStatus};

use super::CheckResult;

pub(super) fn check_plan(view: &View, plan: &Plan) -> CheckResult {
    for change in &plan.changes {
        let Change::Service(id, ServiceStep::Update(status)) = change else { continue };
        let Some((service, before)) = view.service(*id).and_then(|service| Some((service, service.update.as_ref()?))) else { continue };
        // Failures from before the update started or was resumed do not count.
        let is_same = before.forgiven == status.forgiven;
        if is_same
            && status.fault.is_none()
            && service.spec.release_policy().is_none()
            && (status.state.is_running() || status.state.is_completed())
        {
            check_no_failure(service, before, status, view)?;
        }
    }
    Ok(())
}

fn check_no_failure(service: &Service, before: &UpdateStatus, status: &UpdateStatus, view: &View) -> CheckResult {
    let config = status.config.unwrap_or(service.spec.update);
    if config.failure_action == FailureAction::Continue || config.max_failure_ratio != Ratio(0) {
        return Ok(());
    }
    let is_failure = |task: &&std::sync::Arc<Task>| {
        let is_of_update = task.spec_version == status.target && task.spec_version > status.base;
        is_of_update && has_failed(task, config) && task.life.ended_at > before.counted && !is_repeated(task, before, view)
    };
    match view.tasks_of_service(service.id).find(is_failure) {
        Some(task) => Err(format!("the update of {} continued although its task {} failed", service.spec.name, task.id.short())),
        None => Ok(()),
    }
}

fn has_failed(task: &Task, config: UpdateConfig) -> bool {
    let by_itself = matches!(task.status.state, TaskState::Failed | TaskState::Rejected | TaskState::Complete);
    let is_excused = task.status.cause().is_some_and(|cause| cause.is_host_fault());
    by_itself && !is_excused && task.life.ended.is_some_and(|ended| task.life.ran.is_none_or(|ran| ended.since(ran) < config.monitor))
}

/// Returns whether the slot has failed before. That failure was already counted, and may have been
/// tolerated under earlier settings.
fn is_repeated(task: &Task, before: &UpdateStatus, view: &View) -> bool {
    let is_here = |other: &Task| other.slot == task.slot && (task.slot != 0 || other.node == task.node);
    let is_counted = |other: &Task| other.life.ended_at > before.forgiven && other.life.ended_at <= before.counted;
    view.tasks_of_service(task.service).any(|other| is_here(other) && is_counted(other))
}
