//! Finds out whether an update has failed, because too many tasks exited early or none became ready in time. The
//! judge decides what follows from that.

use std::sync::Arc;
use std::time::Duration;

use cluster_types::verdict::{Fault, FaultKind};
use cluster_types::{FailureAction, NodeState, Service, Task, TaskState, UpdateConfig, UpdateState, UpdateStatus};

use super::probation;
use super::slot_states::UpdateSlotStates;
use crate::base::draft::Draft;
use crate::services::{admission, blame, explain};

/// How long a task may lack a node before that is a failure.
pub(crate) const SCHEDULING_TIMEOUT: Duration = Duration::from_secs(10);

/// How soon a wait for something else than the new version is checked again.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Adds new failures to the status, and sets its fault if they are more than it tolerates. Slots whose failure is
/// tolerated are no longer waited for.
pub(super) fn evaluate(
    draft: &mut Draft<'_>,
    service: &Service,
    config: UpdateConfig,
    status: &mut UpdateStatus,
    survey: &mut UpdateSlotStates<'_>,
) {
    status.progressed = status.progressed.max(survey.progressed);
    let failure = count_exits(draft, service, status, survey);
    let Some(fault) = failure.or_else(|| check_waiting(draft, service, config, status, survey)) else { return };
    if config.failure_action == FailureAction::Continue || !config.max_failure_ratio.is_exceeded(status.failed, status.places) {
        status.describe("", &format!("{} continues despite a failure: {}", noun(status.state), fault.reason));
    } else {
        status.fault = Some(Box::new(fault));
    }
}

/// Returns the first word of status messages.
pub(crate) fn noun(state: UpdateState) -> &'static str {
    if state.is_rollback() { "rollback" } else { "update" }
}

/// Counts the new failures, and returns the last one.
fn count_exits(draft: &Draft<'_>, service: &Service, status: &mut UpdateStatus, survey: &UpdateSlotStates<'_>) -> Option<Fault> {
    status.counted = status.counted.max(survey.counted);
    status.failed = status.failed.saturating_add(u64::try_from(survey.failures.len()).unwrap_or(u64::MAX));
    survey.failures.last().map(|task| explain::exit_fault(draft, service, task, FaultKind::Start))
}

/// Once a new task is overdue or has failed without exiting, counts every waiting slot as failed and returns the cause.
fn check_waiting(
    draft: &mut Draft<'_>,
    service: &Service,
    config: UpdateConfig,
    status: &mut UpdateStatus,
    survey: &mut UpdateSlotStates<'_>,
) -> Option<Fault> {
    let first = survey.pressed.take().filter(|_| status.state.is_running())?;
    let stuck = survey.waiting.iter().find_map(|task| {
        let (condition, output) = probation::failure(draft, service, task, survey.probations.get(&task.id))?;
        Some(Fault { kind: FaultKind::Start, reason: explain::stuck(draft, service, task, &condition), output })
    });
    let fault = stuck.or_else(|| stall(draft, service, config, status, &first))?;
    status.failed = status.failed.saturating_add(u64::try_from(survey.waiting.len()).unwrap_or(u64::MAX));
    (status.given_up, status.progressed) = (draft.now, draft.now);
    survey.lost.append(&mut survey.waiting);
    Some(fault)
}

/// Returns the fault of an update that has made no progress for too long.
fn stall(draft: &mut Draft<'_>, service: &Service, config: UpdateConfig, status: &UpdateStatus, task: &Arc<Task>) -> Option<Fault> {
    let deadline = match service.spec.release_policy() {
        None => status.progressed.plus(config.progress_deadline),
        Some(_) => match own_deadline(draft, service, config, status, task) {
            Some(deadline) => deadline,
            None => {
                draft.wake(draft.now.plus(RECHECK_INTERVAL.max(draft.now.since(status.progressed) / 4)), service.id);
                return None;
            }
        },
    };
    if deadline > draft.now {
        draft.wake(deadline, service.id);
        return None;
    }
    if task.status.state >= TaskState::Starting
        && probation::applies_to(&service.spec)
        && !admission::counts_as_failure(draft, service, task)
    {
        return None;
    }
    let reason = explain::stall(draft, service, task, draft.now.since(status.progressed));
    Some(Fault { kind: FaultKind::Start, reason, output: String::new() })
}

/// Returns when a task's wait is the fault of its version, or `None` while it waits for something else.
fn own_deadline(
    draft: &Draft<'_>,
    service: &Service,
    config: UpdateConfig,
    status: &UpdateStatus,
    task: &Arc<Task>,
) -> Option<cluster_types::Timestamp> {
    if task.status.state < TaskState::Assigned {
        let explained = draft.view.with_pending_reason(task);
        let earlier = draft.view.spec(service.id, status.base).map(AsRef::as_ref);
        // Stopping the old task may make room.
        let is_stopping = draft.view.tasks_of_slot(service.id, task.slot).any(|old| !old.should_run() && old.holds_resources());
        let is_to_blame = !is_stopping && blame::lacks_room_by_itself(draft, &service.spec, earlier, &explained.status.cause()?);
        return is_to_blame.then(|| explained.status.at.or_long_ago(draft.now).plus(SCHEDULING_TIMEOUT));
    }
    draft.node(task.node?).filter(|node| node.status.state == NodeState::Ready && !draft.is_unfit(node.id))?;
    let recovered = blame::latest_outage(draft, service).map_or(Some(status.progressed), |outage| outage.restarted)?;
    // The task may have waited long for a migration before it got its node.
    let since = status.progressed.max(recovered).max(task.life.ran.unwrap_or(task.meta.updated).or_long_ago(draft.now));
    Some(since.plus(config.progress_deadline))
}
