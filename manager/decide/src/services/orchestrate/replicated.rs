//! Orchestrates the slots of a replicated service.
//!
//! New tasks first fill the slots that lost their task, then the lowest free numbers. Scaling down
//! removes slots in this order, as in Swarm:
//! 1. slots without a node, with several tasks, or whose task must move;
//! 2. slots on the node with the most tasks of the service;
//! 3. slots that are not running;
//! 4. slots with the highest number.

use std::collections::{BTreeMap, BTreeSet};

use cluster_types::{DesiredState, NodeId, Service, TaskState, bug};

use super::remove_all;
use crate::base::draft::{Draft, NewTask};
use crate::base::slots::Slot;
use crate::base::stop_timeout;
use crate::queries::replacements::{added_versions, must_move, replacement_version};
use crate::queries::{file_copies, unproven};

/// Adds or removes tasks until exactly `replicas` slots are filled.
pub(super) fn reconcile(draft: &mut Draft<'_>, service: &Service, replicas: u64) {
    let slots = draft.slots(service.id);
    let (filled, vacant): (Vec<Slot<'_>>, Vec<Slot<'_>>) = slots.iter().partition(|slot| slot.is_filled());
    let replicas = usize::try_from(replicas).unwrap_or(usize::MAX);
    let missing = replicas.saturating_sub(filled.len());
    let vacated: Vec<Slot<'_>> = vacant.into_iter().filter(|slot| has_history(*slot)).collect();
    let (again, forgotten) = vacated.split_at(missing.min(vacated.len()));
    refill(draft, service, again);
    add(draft, service, filled.iter().chain(again).map(|slot| slot.key().slot).collect(), missing - again.len());
    for slot in forgotten.iter().chain(&surplus_slots(draft, service, filled, replicas)) {
        remove_all(draft, slot.0);
    }
}

/// Returns whether an empty slot still has tasks that are kept as history, which means that it lost
/// its task to a failure. Scaling down marks all of a slot's tasks for removal.
fn has_history(slot: Slot<'_>) -> bool {
    slot.0.iter().any(|task| task.desired < DesiredState::Remove)
}

/// Refills slots. A new task inherits the failure count, so that a crash loop is still counted when
/// it moves to another node.
fn refill(draft: &mut Draft<'_>, service: &Service, slots: &[Slot<'_>]) {
    for slot in slots {
        let number = slot.key().slot;
        let again = NewTask {
            slot: number,
            failures: slot.newest().failures,
            desired: initial_desired_state(draft, service, number),
            ..NewTask::running()
        };
        // A task that was evicted has not ended yet, unlike a failed attempt to update its slot.
        let lost = slot.0.iter().rfind(|task| !task.status.state.is_terminal()).unwrap_or(slot.newest());
        draft.create_with_spec(service, replacement_version(draft, service, lost), again);
        if bug!(DoubleSlot) {
            draft.create(service, again);
        }
    }
}

/// Adds slots with the lowest free numbers.
fn add(draft: &mut Draft<'_>, service: &Service, mut taken: BTreeSet<u64>, count: usize) {
    let mut number = 1;
    for version in added_versions(draft, service).take(count) {
        while !taken.insert(number) {
            number += 1;
        }
        let desired = initial_desired_state(draft, service, number);
        draft.create_with_spec(service, version, NewTask { slot: number, desired, ..NewTask::running() });
    }
}

/// Returns a new task's desired state. If the slot's previous task is still stopping and both would
/// write to the same volume, the new task is only prepared, and `rollout` starts it later.
fn initial_desired_state(draft: &Draft<'_>, service: &Service, slot: u64) -> DesiredState {
    let stops = || draft.view.tasks_of_slot(service.id, slot).any(|task| stop_timeout::may_run(draft, task));
    let waits = service.spec.task.container.writable_volumes().next().is_some() && stops();
    if waits { DesiredState::Ready } else { DesiredState::Running }
}

/// Returns the slots to remove so that the best `keep` slots remain.
fn surplus_slots<'a>(draft: &Draft<'_>, service: &Service, mut filled: Vec<Slot<'a>>, keep: usize) -> Vec<Slot<'a>> {
    if filled.len() <= keep {
        return Vec::new();
    }
    filled.sort_by_key(|slot| (!has_running_task(*slot), slot.key().slot));
    let mut seen = BTreeMap::new();
    let mut ranked: Vec<(u64, Slot<'a>)> = filled.into_iter().map(|slot| (rank(draft, slot, &mut seen), slot)).collect();
    // The other replicas would hide what a container has written to its copy of an uploaded file.
    let has_data = |slot: &Slot<'_>| slot.wanted().any(|task| file_copies::uses_changed(draft, task));
    // The replicas that an update has added would otherwise get all traffic before they have proved themselves.
    let has_traffic = |slot: &Slot<'_>| slot.wanted().any(|task| unproven::is_stand_in(draft.view, service, task));
    ranked.sort_by_cached_key(|(rank, slot)| (!has_data(slot), !has_traffic(slot), *rank));
    // If only canaries remained, they would get all traffic without a promotion.
    let base = service.update.as_ref().filter(|_| service.holds_canaries()).map(|update| update.base);
    let is_old = |(_, slot): &(u64, Slot<'_>)| slot.wanted().all(|task| Some(task.spec_version) <= base);
    if let Some(old) = ranked.iter().position(is_old).filter(|old| (1..=*old).contains(&keep) && !has_data(&ranked[keep - 1].1)) {
        ranked.swap(keep - 1, old);
    }
    ranked.into_iter().skip(keep).map(|(_, slot)| slot).collect()
}

/// Returns a slot's position among the slots on the same node, counting them in `seen`. Slots with
/// a higher rank are removed first. A slot without a node, with several tasks or with a task that
/// must move gets the highest rank.
fn rank(draft: &Draft<'_>, slot: Slot<'_>, seen: &mut BTreeMap<NodeId, u64>) -> u64 {
    let mut wanted = slot.wanted();
    let (Some(task), None) = (wanted.next(), wanted.next()) else { return u64::MAX };
    let Some(node) = task.node.filter(|_| !must_move(draft, task)) else { return u64::MAX };
    let better = seen.entry(node).or_insert(0);
    *better += 1;
    *better
}

fn has_running_task(slot: Slot<'_>) -> bool {
    slot.wanted().any(|task| task.status.state == TaskState::Running)
}
