//! Determines the size of an update's next batch, and detects the end of the update or of its
//! canary stage.

use cluster_types::{FailureAction, Service, Timestamp, UpdateConfig, UpdateOrder, UpdateState, UpdateStatus, bug};

use super::failures::noun;
use super::slot_states::{StaleSlot, UpdateSlotStates};
use super::{overlap, probation, replace};
use crate::base::draft::Draft;
use crate::queries::replacements::needs_promotion;
use crate::queries::targets::have_moved;
use crate::services::explain;

/// Returns the number of slots to start updating now, and updates the status accordingly.
pub(super) fn batch(
    draft: &mut Draft<'_>,
    service: &Service,
    config: UpdateConfig,
    status: &mut UpdateStatus,
    survey: &UpdateSlotStates<'_>,
) -> usize {
    if let Some(at) = survey.retry_at {
        draft.wake(at, service.id);
        return 0;
    }
    if !survey.doubtful.is_empty() && status.state.is_running() {
        return survey.stale.iter().take_while(|place| survey.doubtful.contains(&place.slot.key())).count();
    }
    let room = canary_limit(config, status, survey).min(survey.stale.len());
    if (room == 0 || status.state == UpdateState::Canary) && survey.waiting.is_empty() {
        finish_stage(draft, service, config, status, survey);
        return 0;
    }
    let batch = if status.state.is_running() { available_parallelism(draft, service, config, status, survey).min(room) } else { 0 };
    if batch > 0 {
        (status.not_before, status.progressed) = (None, draft.now);
        note_order_change(draft, service, config, status);
    } else if survey.waiting.is_empty() && status.not_before.is_none() && !config.delay.is_zero() {
        let at = draft.now.plus(config.delay);
        status.not_before = Some(at);
        draft.wake(at, service.id);
    }
    batch
}

/// Returns how many more slots may be updated before the canaries are promoted.
fn canary_limit(config: UpdateConfig, status: &UpdateStatus, survey: &UpdateSlotStates<'_>) -> usize {
    if config.canary == 0 || status.promoted || status.state.is_rollback() {
        return usize::MAX;
    }
    usize::try_from(config.canary.saturating_sub(survey.taken)).unwrap_or(usize::MAX)
}

/// Returns how many slots may start updating now. With a delay, a batch starts once the previous
/// batch has finished and the delay has passed.
fn available_parallelism(
    draft: &mut Draft<'_>,
    service: &Service,
    config: UpdateConfig,
    status: &mut UpdateStatus,
    survey: &UpdateSlotStates<'_>,
) -> usize {
    if bug!(ParallelismIgnored) {
        return usize::MAX;
    }
    let most = super::parallelism(config).min(first_batch_limit(draft, service, config, status, survey));
    if config.delay.is_zero() || most == 0 {
        let overlapping = if overlap::applies(draft, service, config) { overlap::batch(draft, service, survey) } else { 0 };
        return most.saturating_sub(survey.waiting.len()).max(overlapping);
    }
    match status.not_before {
        Some(at) if at > draft.now => {
            draft.wake(at, service.id);
            0
        }
        Some(_) if survey.waiting.is_empty() => most,
        Some(_) | None => 0,
    }
}

/// Limits an update to its first batch until that batch has proved healthy, so that a release that
/// crashes after a few seconds costs only one batch. Returns the maximum number of slots in flight.
///
/// The batch is healthy once each of its tasks has served for the monitor period or passed its
/// health checks. No limit applies after that, during a rollback, or if the failure action is
/// `continue`.
fn first_batch_limit(
    draft: &mut Draft<'_>,
    service: &Service,
    config: UpdateConfig,
    status: &mut UpdateStatus,
    survey: &UpdateSlotStates<'_>,
) -> usize {
    let is_judged = status.proven || status.state.is_rollback() || config.failure_action == FailureAction::Continue;
    if is_judged || config.parallelism == 0 {
        return usize::MAX;
    }
    let left = usize::try_from(config.parallelism.saturating_sub(survey.taken)).unwrap_or(usize::MAX);
    if left > 0 || !survey.waiting.is_empty() {
        return left.saturating_add(survey.waiting.len());
    }
    match survey.unproven_until {
        Some(at) => {
            draft.wake(at, service.id);
            0
        }
        // The slots that are taken may be added ones that have no node yet, which proves nothing.
        None => {
            status.proven = survey.serving > 0 && !awaits_handover(draft, service, config, survey);
            usize::MAX
        }
    }
}

/// Returns whether the update has yet to prove itself by a probation. A new task without a predecessor cannot stand in
/// for that, because nothing shows that it listens.
fn awaits_handover(draft: &Draft<'_>, service: &Service, config: UpdateConfig, survey: &UpdateSlotStates<'_>) -> bool {
    let starts_first = config.order == UpdateOrder::StartFirst && replace::why_stop_first(draft, service, config).is_none();
    let has_predecessor = |stale: &StaleSlot<'_>| !stale.has_failed && stale.slot.wanted().any(|task| task.status.is_serving());
    probation::applies_to(&service.spec) && starts_first && !survey.has_replaced && survey.stale.iter().any(has_predecessor)
}

/// Handles an update with no slots left to start. After the last monitor period, the update
/// completes or its canaries wait for promotion.
fn finish_stage(draft: &mut Draft<'_>, service: &Service, config: UpdateConfig, status: &mut UpdateStatus, survey: &UpdateSlotStates<'_>) {
    let is_held = needs_promotion(draft, service, status) || !survey.stale.is_empty();
    match survey.watched_until {
        // Scaling changes the counts. A verdict or a tolerated failure has a message of its own.
        _ if status.state == UpdateState::Canary && is_held => {
            if status.verdict.is_none() && status.failed == 0 {
                await_promotion(draft, service, config, status, survey);
            }
        }
        Some(at) => draft.wake(at, service.id),
        None if bug!(CompletionForgotten) => {}
        None if is_held => await_promotion(draft, service, config, status, survey),
        None => complete(draft.now, draft, service, config, status, survey),
    }
}

fn await_promotion(draft: &Draft<'_>, service: &Service, config: UpdateConfig, status: &mut UpdateStatus, survey: &UpdateSlotStates<'_>) {
    status.state = UpdateState::Canary;
    let next = if config.judge.is_some() && status.verdict.is_none() { "analyzed" } else { "promoted" };
    let total = service.spec.mode.tasks().unwrap_or(status.places);
    let mut message = format!("{} of {total} tasks updated: waiting to be {next}", survey.taken);
    if draft.view.spec(service.id, status.base).is_some_and(|earlier| have_moved(earlier, &service.spec)) {
        message += "; until then they get no traffic, because they have another target port";
    }
    status.describe("", &message);
}

fn complete(
    now: Timestamp,
    draft: &Draft<'_>,
    service: &Service,
    config: UpdateConfig,
    status: &mut UpdateStatus,
    survey: &UpdateSlotStates<'_>,
) {
    let shortfall = survey.lost.first().map(|task| {
        let (lost, name) = (survey.lost.len(), task.name(&service.spec.name));
        format!(", but {lost} of {} tasks are not running the target version, such as {name}", status.places.max(1))
    });
    let order = overridden_order(draft, service, config).map(|why| format!("; old tasks stopped first, because {why}"));
    let cause = Some(&service.author.message).filter(|why| status.state.is_rollback() && !why.is_empty()).map(|why| format!(": {why}"));
    let verdict = status.verdict.as_ref().map(|verdict| format!("; {verdict}"));
    let extras = [shortfall, cause, order, verdict].into_iter().flatten().collect::<String>();
    status.describe(&format!("{} completed", noun(status.state)), &explain::truncate(extras));
    status.state = if status.state.is_rollback() { UpdateState::RollbackCompleted } else { UpdateState::Completed };
    (status.completed, status.not_before) = (Some(now), None);
}

/// Returns why the order that a user has chosen cannot be followed.
fn overridden_order(draft: &Draft<'_>, service: &Service, config: UpdateConfig) -> Option<String> {
    replace::why_stop_first(draft, service, config).filter(|_| service.spec.release_policy().is_none_or(|policy| policy.has_own_order))
}

/// Adds a note to the status message if start-first order is not possible.
fn note_order_change(draft: &Draft<'_>, service: &Service, config: UpdateConfig, status: &mut UpdateStatus) {
    if let Some(why) = overridden_order(draft, service, config).filter(|_| !status.has_order_note) {
        let note = format!("; old tasks stop first, because {why}");
        status.message.push_str(&note);
        status.addition.push_str(&note);
        status.has_order_note = true;
    }
}
