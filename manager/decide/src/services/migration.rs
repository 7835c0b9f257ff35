//! Task migration: moves running replicas to other nodes without downtime, for node drains and
//! rebalancing.
//!
//! The replacement always starts first, in the same slot, and the old task stops once the
//! replacement serves traffic. The two are on different nodes, so they never compete for exclusive
//! resources. If the replacement cannot be scheduled, the old task keeps running. Only a drain's
//! deadline stops a task without a replacement. The number of slots of a service that move at once
//! is limited, and slots being updated count toward the limit. A migration during an update uses
//! the new spec, so it is a step of the update and obeys its limits and its probation. While the update is held
//! or waits for a dependency, the task keeps its old spec.
//!
//! The pass calls this for changed services, after `enforce` has stopped the tasks that need no
//! migration: those of global services and jobs. `schedule` chooses the node.

mod progress;

use std::sync::Arc;
use std::time::Duration;

use cluster_types::{Availability, Change, DesiredState, Node, ObjectKey, Service, ServiceMode, Task, TaskState, TaskStep, Timestamp};

use crate::base::draft::{Draft, NewTask};
use crate::base::slots::Slot;
use crate::base::stale::Staleness;
use crate::queries::replacements::{awaits_dependency, is_live, must_move, replacement_version};
use crate::services::restart::policy;
use crate::services::rollout::probation;

pub use progress::{DrainProgress, drain_progress};

/// A rebalance is best effort: a replacement that cannot be scheduled within this time is canceled.
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(60);

/// Reconciles each replicated service that changed or has tasks on a node that changed.
pub(crate) fn step(draft: &mut Draft<'_>) {
    for id in draft.services_due() {
        let replicated = |service: &Arc<Service>| matches!(service.spec.mode, ServiceMode::Replicated { .. });
        if let Some(service) = draft.service(id).filter(replicated) {
            advance(draft, &service);
        }
    }
}

fn is_drained(node: &Node) -> bool {
    node.spec.availability == Availability::Drain
}

/// The migration state of a slot.
enum SlotMigration<'a> {
    /// No migration is needed.
    Idle,
    /// A replacement is starting, for a migration or an update. The slot counts toward the limit.
    InFlight,
    /// The slot's task is waiting to be moved.
    Pending(Slot<'a>, &'a Arc<Task>),
}

fn advance(draft: &mut Draft<'_>, service: &Service) {
    let slots = draft.slots(service.id);
    let mut staleness = Staleness::new(service);
    let (mut in_move, mut waiting) = (0, Vec::new());
    for slot in slots.iter() {
        match reconcile_slot(draft, service, &mut staleness, slot) {
            SlotMigration::Idle => {}
            SlotMigration::InFlight => in_move += 1,
            SlotMigration::Pending(slot, task) => waiting.push((slot, task)),
        }
    }
    // Move the tasks that serve no traffic first.
    waiting.sort_by_key(|(slot, task)| (task.status.is_serving(), slot.key()));
    for (slot, task) in waiting {
        if in_move < limit(draft, service, task) {
            start_replacement(draft, service, slot, task);
            in_move += 1;
        }
    }
}

fn reconcile_slot<'a>(draft: &mut Draft<'_>, service: &Service, staleness: &mut Staleness, slot: Slot<'a>) -> SlotMigration<'a> {
    // An update that waits for a dependency beside a serving task costs no capacity, and may wait for long.
    let is_parked = slot.wanted().any(|task| awaits_dependency(draft, task)) && slot.wanted().any(|task| task.status.is_serving());
    let is_updated = || if !is_parked && is_in_update(service, slot) { SlotMigration::InFlight } else { SlotMigration::Idle };
    if has_nothing_to_move(draft, slot) {
        return is_updated();
    }
    let live: Vec<&Arc<Task>> = slot.wanted().filter(|task| is_live(task)).collect();
    let (leaving, staying): (Vec<_>, Vec<_>) = live.into_iter().partition(|task| must_move(draft, task));
    if leaving.is_empty() {
        keep_one(draft, service, staleness, slot, &staying);
        return is_updated();
    }
    // The update decides when a task on probation takes over.
    let mut is_proven =
        |task: &Arc<Task>| can_take_over(draft, slot, task) && probation::predecessor(draft, staleness, slot, task).is_none();
    let is_replaced = staying.iter().any(|task| is_proven(task));
    // Only one of the tasks that must move keeps running until the replacement is ready: the newest
    // that has the traffic, or else the oldest, which has had the most time to become ready.
    let runs = || leaving.iter().filter(|task| task.status.state == TaskState::Running);
    let kept = runs().rfind(|task| is_proven(task)).or_else(|| runs().next());
    let deadline = kept.and_then(|task| deadline(draft, task));
    let kept = kept.filter(|_| !is_replaced && deadline.is_none_or(|at| at > draft.now)).copied();
    for task in leaving.iter().filter(|task| kept.is_none_or(|kept| kept.id != task.id)) {
        stop(
            draft,
            task,
            if is_replaced { "the task's replacement has taken over" } else { "stopping the task without waiting for a replacement" },
        );
    }
    let Some(kept) = kept else { return is_updated() };
    if let Some(at) = deadline {
        draft.wake(at, service.id);
    }
    match staying.last() {
        // The task of an update may wait for its dependency for long, and must not hold up the other slots.
        Some(new) if is_parked && new.spec_version > replacement_version(draft, service, kept) => SlotMigration::Idle,
        Some(replacement) if !cancel_stuck_rebalance(draft, kept, replacement) => SlotMigration::InFlight,
        Some(_) => SlotMigration::Idle,
        None => SlotMigration::Pending(slot, kept),
    }
}

fn can_take_over(draft: &Draft<'_>, slot: Slot<'_>, task: &Task) -> bool {
    task.status.is_serving() && probation::listening_predecessor(draft, slot, task).is_none()
}

/// Returns whether the slot has at most one task that should run, and that task can stay on its
/// node. This is the common case, so the check must be cheap.
fn has_nothing_to_move(draft: &Draft<'_>, slot: Slot<'_>) -> bool {
    let mut wanted = slot.wanted();
    let first = wanted.next();
    wanted.next().is_none() && first.is_none_or(|task| !must_move(draft, task))
}

/// Returns whether the slot is being updated: it has two live tasks (even if the update has since
/// been paused), or its updated task does not serve traffic yet.
fn is_in_update(service: &Service, slot: Slot<'_>) -> bool {
    if slot.wanted().filter(|task| is_live(task)).count() > 1 {
        return true;
    }
    let Some(update) = service.update.as_ref().filter(|update| update.state.is_running()) else { return false };
    let is_new = |task: &Task| task.spec_version == update.target;
    let is_coming = |task: &Arc<Task>| is_new(task) && task.meta.created >= update.started && !task.status.is_serving();
    slot.wanted().any(is_coming) && slot.0.iter().any(|task| !is_new(task))
}

/// Finishes a migration that is no longer needed. The replacement is kept if it serves traffic, and
/// canceled otherwise. Slots that have two tasks because of an update are left to the update.
fn keep_one(draft: &mut Draft<'_>, service: &Service, staleness: &mut Staleness, slot: Slot<'_>, staying: &[&Arc<Task>]) {
    let Some((newest, older @ [_, ..])) = staying.split_last() else { return };
    let is_current = !staleness.is_stale(draft, newest);
    let mut is_same = |task: &Task| task.spec_version == newest.spec_version || (is_current && !staleness.is_stale(draft, task));
    let same: Vec<_> = older.iter().filter(|task| is_same(task)).collect();
    if same.is_empty() && (newest.status.is_serving() || is_covered_by_update(service, newest)) {
        return;
    }
    if can_take_over(draft, slot, newest) {
        same.into_iter().for_each(|task| stop(draft, task, "the task's replacement has taken over"));
    } else {
        stop(draft, newest, "migration canceled: the original task keeps running");
    }
}

/// Returns whether an update is responsible for a replacement with a newer spec. If a migration
/// creates that replacement before the update begins, no slot looks outdated and no update starts.
/// Canceling the replacement lets the update start, with its progress deadline and failure action.
fn is_covered_by_update(service: &Service, replacement: &Task) -> bool {
    service.update.as_ref().is_some_and(|update| !update.state.is_completed() || update.target >= replacement.spec_version)
}

fn stop(draft: &mut Draft<'_>, task: &Task, why: &str) {
    draft.note(ObjectKey::Task(task.id), why.to_owned());
    draft.stop(task);
}

/// Returns the time at which a task is stopped even without a replacement.
fn deadline(draft: &Draft<'_>, task: &Task) -> Option<Timestamp> {
    task.node.and_then(|node| draft.node(node)).filter(|node| is_drained(node)).and_then(|node| node.spec.drain.deadline)
}

/// Cancels a rebalance whose replacement cannot be scheduled, and returns whether it did. A drain
/// instead waits until its deadline.
fn cancel_stuck_rebalance(draft: &mut Draft<'_>, task: &Task, replacement: &Task) -> bool {
    let stays = task.node.and_then(|node| draft.node(node)).is_none_or(|node| !is_drained(node));
    let waits = replacement.unschedulable_reason().is_some()
        || draft.service(task.service).is_some_and(|service| service.unschedulable_reason(replacement).is_some());
    let until = replacement.meta.created.or_long_ago(draft.now).plus(REBALANCE_TIMEOUT);
    if !stays || !waits {
        return false;
    }
    if until > draft.now {
        draft.wake(until, task.service);
        return false;
    }
    stop(draft, replacement, "rebalance canceled: no node has capacity for the task");
    draft.push(Change::Task(task.id, TaskStep::Relocate(false)));
    true
}

/// Returns how many of the service's slots may be moving at once, including this task's.
fn limit(draft: &Draft<'_>, service: &Service, task: &Task) -> u64 {
    let drained = task.node.and_then(|node| draft.node(node)).filter(|node| is_drained(node));
    match (drained, service.spec.update.parallelism) {
        (Some(node), _) => node.spec.drain.max_unavailable.max(1),
        (None, 0) => u64::MAX,
        (None, parallelism) => parallelism,
    }
}

/// Creates the replacement, or schedules a wake-up for when it may be created. The first attempt
/// starts immediately; after a failure, the restart backoff applies.
fn start_replacement(draft: &mut Draft<'_>, service: &Service, slot: Slot<'_>, old: &Task) {
    let spec_version = replacement_version(draft, service, old);
    let policy = &service.spec.task.restart;
    let newest = slot.newest();
    let ended = matches!(newest.status.state, TaskState::Complete | TaskState::Failed | TaskState::Rejected);
    let has_failed = newest.id != old.id && ended && newest.spec_version == spec_version;
    // If the last replacement failed before its own restart delay had elapsed, wait for the rest of
    // that delay. Otherwise a missing image would be retried in a tight loop.
    let until = newest.meta.created.or_long_ago(draft.now).plus(policy::delay(policy, newest.failures));
    if let Some(until) = policy::pending_until(policy, newest.failures, until, draft.now).filter(|_| has_failed) {
        return draft.wake(until, service.id);
    }
    let failures = if has_failed { policy::failures_after(policy, newest) } else { 0 };
    let chance = if has_failed { draft.random_u64() } else { 0 };
    let not_before = policy::restart_time(policy, failures, draft.now, chance);
    let desired = if not_before.is_some() { DesiredState::Ready } else { DesiredState::Running };
    draft.create_with_spec(
        service,
        spec_version,
        NewTask { slot: old.slot, desired, not_before, failures, iteration: old.iteration, ..NewTask::running() },
    );
    if let Some(at) = not_before {
        draft.wake(at, service.id);
    }
    draft.note(ObjectKey::Task(old.id), "moving the task to another node: starting its replacement first".to_owned());
}

#[cfg(test)]
mod tests;
