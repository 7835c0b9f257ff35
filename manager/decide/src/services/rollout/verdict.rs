//! Decides whether an update has failed, because too many tasks exited early or none became ready
//! in time, and applies the failure action.

use cluster_types::{FailureAction, Service, UpdateConfig, UpdateState, UpdateStatus, Version};

use super::slot_states::UpdateSlotStates;
use super::{explain, probation};
use crate::base::draft::Draft;

/// The next action of an update.
pub(super) enum RolloutVerdict {
    /// Continue with the next slots.
    Continue,
    /// The update is paused.
    Stop,
    /// Roll the service back to an earlier spec.
    RollBack {
        /// The spec to roll back to.
        to: Version,
        /// The failure that triggered the rollback.
        why: String,
    },
}

/// Adds new failures to the status and evaluates it. Slots whose failure is tolerated are no longer
/// waited for.
pub(super) fn evaluate(
    draft: &mut Draft<'_>,
    service: &Service,
    config: UpdateConfig,
    status: &mut UpdateStatus,
    survey: &mut UpdateSlotStates<'_>,
) -> RolloutVerdict {
    if !status.state.is_running() && status.state != UpdateState::Canary {
        return RolloutVerdict::Stop;
    }
    status.progressed = status.progressed.max(survey.progressed);
    let failure = count_failures(draft, service, status, survey);
    let Some(why) = failure.or_else(|| check_deadline(draft, service, config, status, survey)) else { return RolloutVerdict::Continue };
    let is_borne = !config.max_failure_ratio.is_exceeded(status.failed, status.places);
    match config.failure_action {
        FailureAction::Continue => tolerate(status, &why),
        FailureAction::Pause | FailureAction::Rollback if is_borne => tolerate(status, &why),
        FailureAction::Rollback if !status.state.is_rollback() => match rollback_target(draft, service, status) {
            Some(to) => RolloutVerdict::RollBack { to, why },
            None => pause(status, &format!("{why}; there is no earlier revision to roll back to")),
        },
        FailureAction::Pause | FailureAction::Rollback => pause(status, &why),
    }
}

fn tolerate(status: &mut UpdateStatus, why: &str) -> RolloutVerdict {
    status.describe("", &format!("{} continues despite a failure: {why}", noun(status.state)));
    RolloutVerdict::Continue
}

fn pause(status: &mut UpdateStatus, why: &str) -> RolloutVerdict {
    status.describe(&format!("{} paused", noun(status.state)), &format!(": {why}"));
    status.state = if status.state.is_rollback() { UpdateState::RollbackPaused } else { UpdateState::Paused };
    RolloutVerdict::Stop
}

/// Returns the first word of status messages.
pub(super) fn noun(state: UpdateState) -> &'static str {
    if state.is_rollback() { "rollback" } else { "update" }
}

/// Counts the new failures, and returns a description of the last one.
fn count_failures(draft: &Draft<'_>, service: &Service, status: &mut UpdateStatus, survey: &UpdateSlotStates<'_>) -> Option<String> {
    status.counted = status.counted.max(survey.counted);
    status.failed = status.failed.saturating_add(u64::try_from(survey.failures.len()).unwrap_or(u64::MAX));
    survey.failures.last().map(|task| explain::failure(draft, service, task))
}

/// Once the progress deadline has passed or a new task has failed without exiting, counts every
/// waiting slot as failed and returns a description of the cause.
fn check_deadline(
    draft: &mut Draft<'_>,
    service: &Service,
    config: UpdateConfig,
    status: &mut UpdateStatus,
    survey: &mut UpdateSlotStates<'_>,
) -> Option<String> {
    let first = survey.pressed.take().filter(|_| status.state.is_running())?;
    let deadline = status.progressed.plus(config.progress_deadline);
    let stuck = survey.waiting.iter().find_map(|task| {
        let condition = probation::failure(task, survey.probations.get(&task.id), draft.now)?;
        Some(explain::stuck(draft, service, task, &condition))
    });
    if stuck.is_none() && deadline > draft.now {
        draft.wake(deadline, service.id);
        return None;
    }
    let why = stuck.unwrap_or_else(|| explain::stall(draft, service, &first, draft.now.since(status.progressed)));
    status.failed = status.failed.saturating_add(u64::try_from(survey.waiting.len()).unwrap_or(u64::MAX));
    (status.given_up, status.progressed) = (draft.now, draft.now);
    survey.lost.append(&mut survey.waiting);
    Some(why)
}

/// Returns the spec to roll back to, if it is still in the history.
fn rollback_target(draft: &Draft<'_>, service: &Service, status: &UpdateStatus) -> Option<Version> {
    let is_kept = service.history.iter().any(|revision| revision.spec_version == status.base);
    let spec = draft.view.spec(service.id, status.base).filter(|_| is_kept)?;
    (spec.task != service.spec.task || spec.ports != service.spec.ports).then_some(status.base)
}
