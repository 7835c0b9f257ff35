//! Replaces the task of one slot during an update: the order of stopping and starting, and how long
//! one task waits for the other.

use std::sync::Arc;

use cluster_types::{DesiredState, Service, Task, TaskState, UpdateConfig, UpdateOrder, UpdateStatus};

use super::probation;
use super::slot_states::StaleSlot;
use crate::base::draft::{Draft, NewTask};
use crate::base::node_loss::is_lost;
use crate::base::slots::{Slot, SlotKey, Slots};
use crate::base::stale::Staleness;
use crate::base::stop_timeout;
use crate::schedule;
use crate::services::side_by_side;

/// Starts updating a slot. With start-first, the old task stays until the new one serves traffic.
/// With stop-first, it stays until the new one is prepared, so an unavailable image causes no
/// downtime. If a new task already failed in this slot and the failure was tolerated, the old task
/// stops first.
pub(super) fn replace(draft: &mut Draft<'_>, service: &Service, config: UpdateConfig, place: &StaleSlot<'_>) {
    let slot = place.slot;
    let SlotKey { slot: number, node } = slot.key();
    let runs = kept_task(draft, slot).filter(|_| !place.has_failed);
    for task in slot.wanted().filter(|task| runs.is_none_or(|runs| runs.id != task.id)) {
        draft.stop(task);
    }
    let starts_first = runs.is_some() && config.order == UpdateOrder::StartFirst && why_stop_first(draft, service, config).is_none();
    // `runs` is checked separately, because `may_run` is false for a running task on a lost node.
    // The new task must still wait until that task has been told to stop.
    let waits = !starts_first && (runs.is_some() || slot.0.iter().any(|task| stop_timeout::may_run(draft, task)));
    let desired = if waits { DesiredState::Ready } else { DesiredState::Running };
    draft.create(service, NewTask { slot: number, node, desired, ..NewTask::running() });
}

/// Returns the task that keeps running until its replacement is ready.
fn kept_task<'a>(draft: &Draft<'_>, slot: Slot<'a>) -> Option<&'a Arc<Task>> {
    let newest = slot.wanted().rfind(|task| task.status.state == TaskState::Running)?;
    Some(proven_task(draft, slot, probation::listening_predecessor(draft, slot, newest).unwrap_or(newest)))
}

/// Returns `task`, unless a superseded update has left it on probation. It has then not proved itself, and an
/// older task has the traffic.
pub(super) fn proven_task<'a>(draft: &Draft<'_>, slot: Slot<'a>, task: &'a Arc<Task>) -> &'a Arc<Task> {
    let has_probation = draft.spec_of(task).is_some_and(|spec| probation::applies_to(spec));
    slot.wanted().find(|old| has_probation && old.spec_version < task.spec_version && old.status.is_serving()).unwrap_or(task)
}

/// Stops the tasks that a superseded update has left on probation in slots whose turn has not come.
pub(super) fn cancel_probations(draft: &mut Draft<'_>, waiting: &[StaleSlot<'_>]) {
    for StaleSlot { slot, .. } in waiting {
        let unproven = Vec::from_iter(slot.wanted().filter(|task| proven_task(draft, *slot, task).id != task.id));
        unproven.into_iter().for_each(|task| draft.stop(task));
    }
}

/// Returns the reason if start-first order is requested but impossible, because the old and new
/// tasks would wait for each other forever.
pub(super) fn why_stop_first(draft: &Draft<'_>, service: &Service, config: UpdateConfig) -> Option<String> {
    (config.order == UpdateOrder::StartFirst).then(|| side_by_side::obstacle(draft, &service.spec)).flatten()
}

/// Returns whether a new task is held in the `Ready` state until the slot's old task has stopped.
fn is_held(task: &Task) -> bool {
    task.desired == DesiredState::Ready && task.not_before.is_none() && !task.status.state.is_terminal()
}

/// Returns a slot's held task and its old task, or `None` if the old task has finished or been told
/// to stop.
fn held_and_old<'a>(slot: Slot<'a>) -> Option<(&'a Arc<Task>, &'a Arc<Task>)> {
    let held = slot.wanted().find(|task| is_held(task))?;
    let old = slot.wanted().find(|task| task.id != held.id && !task.status.state.is_terminal())?;
    Some((held, old))
}

/// Returns a slot's new task that was meant to start first but has no node, and the old task that may have its room.
fn unplaced_and_old<'a>(slot: Slot<'a>, status: &UpdateStatus) -> Option<(&'a Arc<Task>, &'a Arc<Task>)> {
    let new = slot.wanted().next_back().filter(|task| task.status.state < TaskState::Assigned && task.spec_version > status.base)?;
    let old = slot.wanted().find(|task| task.spec_version < new.spec_version && task.holds_resources())?;
    Some((new, old))
}

/// Returns whether a new task is only waiting for the old task to stop. [`stop_timeout`] limits
/// that wait, so the progress deadline does not apply.
pub(super) fn waits_for_old_task(slot: Slot<'_>, task: &Task) -> bool {
    is_held(task) && held_and_old(slot).is_none()
}

/// Stops each old task whose replacement is prepared, or cannot be scheduled without the old task's
/// capacity. The parallelism limit applies here too, because the replacements in slots that timed
/// out may all become ready at once. If a replacement belongs to a superseded update, the
/// replacement is stopped instead of the old task.
pub(super) fn hand_over(draft: &mut Draft<'_>, service: &Service, status: &UpdateStatus, staleness: &mut Staleness, slots: &Slots) {
    // Leave tasks that this pass has already changed to the next pass.
    let adapts = service.spec.release_policy().is_some() && status.state.is_running();
    let pairs = slots.iter().filter_map(|slot| held_and_old(slot).or_else(|| unplaced_and_old(slot, status).filter(|_| adapts)));
    let pairs = pairs.filter(|(new, old)| !draft.changes(new.id) && !draft.changes(old.id));
    let (overtaken, current): (Vec<_>, Vec<_>) = pairs.partition(|(new, _)| staleness.is_stale(draft, new));
    overtaken.into_iter().for_each(|(new, _)| draft.stop(new));
    let (mut ready, others): (Vec<_>, Vec<_>) = current.into_iter().partition(|(new, _)| new.status.state >= TaskState::Ready);
    let finds_no_room =
        |new: &Task| new.status.state < TaskState::Assigned && (service.unschedulable_reason(new).is_some() || new.status.error.is_some());
    let crowded = others.into_iter().filter(|(new, _)| finds_no_room(new)).collect();
    ready.append(&mut schedule::fits_instead(draft, slots.tasks(), crowded));
    if !ready.is_empty() {
        let down = slots.iter().filter(|slot| is_down(draft, status, *slot)).count();
        let room = super::parallelism(super::config(service, status)).saturating_sub(down);
        ready.into_iter().take(room).for_each(|(_, old)| draft.stop(old));
    }
}

/// Returns whether a slot has had no running task since an update stopped its old task. A slot that
/// timed out no longer counts.
fn is_down(draft: &Draft<'_>, status: &UpdateStatus, slot: Slot<'_>) -> bool {
    // An old task that has restarted beside its successor is newer than that.
    let Some(new) = slot.wanted().next_back() else { return false };
    let is_coming = new.status.state < TaskState::Running && held_and_old(slot).is_none() && unplaced_and_old(slot, status).is_none();
    // A task of a superseded update that never started says nothing about this one.
    let has_failed_alike =
        |task: &Task| task.life.ended.is_some() && draft.spec_of(task).map(|it| &it.task) == draft.spec_of(new).map(|it| &it.task);
    let before = slot.0.iter().rfind(|task| task.id != new.id && (task.life.ran.is_some() || has_failed_alike(task)));
    is_coming
        && before.is_some_and(|old| {
            let was_stopped = !old.should_run() && old.life.ended.is_none() && old.meta.updated >= status.given_up;
            let node = old.node.and_then(|node| draft.node(node));
            was_stopped && old.spec_version < new.spec_version && !is_lost(node)
        })
}

/// Cancels the held tasks of a paused update. The old tasks keep running. If an old task crashes or
/// its node is drained, its replacement uses the old spec.
pub(super) fn cancel_held(draft: &mut Draft<'_>, slots: &Slots) {
    for (new, _) in slots.iter().filter_map(held_and_old) {
        draft.stop(new);
    }
}

/// Starts a held task once the slot's other tasks have stopped or their stop timeout has expired.
/// Returns whether it started one.
pub(super) fn release_held(draft: &mut Draft<'_>, service: &Service, slot: Slot<'_>) -> bool {
    let Some(held) = slot.wanted().find(|task| is_held(task)).filter(|_| held_and_old(slot).is_none()) else { return false };
    // Keep the task held while its node is marked down. The old task may still be running there
    // without the managers seeing it, and the node could still receive the order to start the new
    // task.
    if held.node.is_some_and(|node| is_lost(draft.node(node))) {
        // This wait has no timer, and the node may return with nothing new to report.
        draft.recheck_service(service.id);
        return false;
    }
    let others = slot.0.iter().filter(|task| task.id != held.id);
    match others.filter_map(|task| stop_timeout::stop_deadline(draft, task)).max() {
        Some(at) => {
            draft.wake(at, service.id);
            false
        }
        None => {
            draft.desire(held, DesiredState::Running);
            true
        }
    }
}
