//! Restarts tasks that exited although they should run, and ends restart delays.
//!
//! The replacement is created immediately with the desired state `Ready`, so that it has a node and
//! its image when the delay ends. The start time is stored in the task, so any leader can continue.
//! The service's current restart policy applies, regardless of the task's spec. A task that is not
//! restarted keeps its desired state, so its slot remains filled permanently.
//!
//! A replacement can also fail during its delay, for example if its image is missing. The next task
//! is not created until that delay has passed, so a missing image is not retried in a tight loop.

pub(crate) mod policy;

use std::sync::Arc;

use cluster_types::{
    Cause, Change, DesiredState, ONE_OFF_LABEL, ObjectKey, RestartCondition, Service, ServiceMode, Task, TaskStep, Timestamp, bug,
};

use crate::base::constraint;
use crate::base::draft::{Draft, NewTask};
use crate::base::slots::{Slot, SlotKey};
use crate::queries::replacements::{is_blocked_successor, replacement_version};

/// Reconciles each service that changed or has a restart delay pending.
pub(crate) fn step(draft: &mut Draft<'_>) {
    for id in draft.services_due() {
        let Some(service) = draft.service(id) else { continue };
        let mut room = room_for_restarts(draft, &service);
        for slot in draft.slots(id).iter() {
            slot.wanted().for_each(|task| end_delay(draft, &service, task));
            restart_slot(draft, &service, slot, &mut room);
        }
    }
}

/// Returns how many tasks can restart within a job's concurrency limit. The limit may have been lowered,
/// or another slot may have started since a task failed.
fn room_for_restarts(draft: &mut Draft<'_>, service: &Service) -> u64 {
    let ServiceMode::ReplicatedJob { max_concurrent, .. } = service.spec.mode else { return u64::MAX };
    let active = draft.slots(service.id).tasks().iter().filter(|task| task.should_run() && !task.status.state.is_terminal()).count();
    max_concurrent.saturating_sub(active as u64)
}

fn end_delay(draft: &mut Draft<'_>, service: &Service, task: &Task) {
    match waits_until(service, task, draft.now) {
        _ if task.not_before.is_none() => {}
        Some(at) if !bug!(RestartDelayLost) => draft.wake(at, task.service),
        Some(_) | None => draft.push(Change::Task(task.id, TaskStep::Due)),
    }
}

/// Returns the end of a task's restart delay, or `None` if it has none or it has passed.
pub(crate) fn waits_until(service: &Service, task: &Task, now: Timestamp) -> Option<Timestamp> {
    policy::pending_until(&service.spec.task.restart, task.failures, task.not_before?, now)
}

/// Restarts a slot if all of its tasks that should run have finished and the policy allows a
/// restart. The policy is applied only to the newest of those tasks.
fn restart_slot(draft: &mut Draft<'_>, service: &Service, slot: Slot<'_>, room: &mut u64) {
    let Some(last) = slot.wanted().rfind(|task| task.status.state.is_terminal()) else { return };
    let lives = slot.wanted().any(|task| !task.status.state.is_terminal() && !is_blocked_successor(draft, service, (task, last)));
    for other in slot.wanted().filter(|task| task.status.state.is_terminal() && (lives || task.id != last.id)) {
        draft.desire(other, DesiredState::Shutdown);
    }
    let waits = waits_until(service, last, draft.now).is_some();
    if !lives && !waits && is_allowed(draft, service, slot, last) {
        if *room == 0 {
            // The job orchestrator fills the vacant slot when another one has finished.
            draft.desire(last, DesiredState::Shutdown);
        } else {
            *room -= 1;
            replace(draft, service, last);
        }
    }
}

/// Returns whether the policy allows a restart. It is evaluated at the time of the exit, so a
/// denied restart stays denied.
fn is_allowed(draft: &Draft<'_>, service: &Service, slot: Slot<'_>, ended: &Task) -> bool {
    let policy = &service.spec.task.restart;
    // A command that its host could not start has not been attempted.
    let was_prevented =
        !ended.has_started() && ended.status.cause() == Some(Cause::DiskFull) && !service.spec.labels.contains_key(ONE_OFF_LABEL);
    let has_attempts = || policy.max_attempts == 0 || attempts(service, slot, ended) < policy.max_attempts;
    (was_prevented || policy::should_restart(condition(service), ended.status.state) && has_attempts())
        && SlotKey::of(ended).node.is_none_or(|node| {
            let placement = &service.spec.task.placement;
            draft.node(node).is_some_and(|node| node.is_schedulable() && constraint::is_eligible(node, placement))
        })
}

/// Returns the effective restart condition. As in Swarm, a completed job task is never restarted.
fn condition(service: &Service) -> RestartCondition {
    match service.spec.task.restart.condition {
        RestartCondition::Any if service.spec.mode.is_job() => RestartCondition::OnFailure,
        condition => condition,
    }
}

/// Returns the number of restarts so far (for a job, in the current run). They are counted from the
/// task history, which may hold fewer tasks than the policy allows attempts. If the policy has no
/// window, the task's failure count therefore serves as a lower bound.
fn attempts(service: &Service, slot: Slot<'_>, ended: &Task) -> u64 {
    let window = service.spec.task.restart.window;
    let of_spec = slot.0.iter().filter(|task| (task.spec_version, task.iteration) == (ended.spec_version, ended.iteration));
    let created: Vec<_> = of_spec.map(|task| task.meta.created).collect();
    let counted = policy::attempts(window, ended.meta.updated, &created);
    if window.is_zero() { counted.max(u64::from(ended.failures)) } else { counted }
}

fn replace(draft: &mut Draft<'_>, service: &Service, ended: &Arc<Task>) {
    let policy = &service.spec.task.restart;
    // A new spec may have fixed the failure, so the count starts again.
    let spec_version = replacement_version(draft, service, ended);
    let failures = if ended.spec_version == spec_version { policy::failures_after(policy, ended) } else { 1 };
    let chance = draft.random_u64();
    let not_before = policy::restart_time(policy, failures, draft.now, chance);
    let desired = if not_before.is_some() { DesiredState::Ready } else { DesiredState::Running };
    draft.desire(ended, DesiredState::Shutdown);
    draft.create_with_spec(
        service,
        spec_version,
        NewTask { slot: ended.slot, node: SlotKey::of(ended).node, desired, not_before, failures, iteration: ended.iteration },
    );
    if let Some(at) = not_before {
        draft.wake(at, service.id);
    }
    let delay = not_before.map_or(0, |at| at.since(draft.now).as_millis());
    draft.note(ObjectKey::Task(ended.id), format!("the task exited ({}); restarting in {delay} ms", ended.status.state));
}

#[cfg(test)]
mod tests;
