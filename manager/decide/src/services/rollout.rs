//! Rolling updates: replaces outdated tasks a few slots at a time, monitors the new tasks, and
//! stops with a fault if too many fail. The judge then pauses the update or returns to an earlier spec.
//!
//! All progress is in the replicated state, so any leader can continue an update: tasks record
//! their spec and life cycle timestamps, and the service holds the status. Each step of a pass has
//! its own module. [`status`] determines the status to continue from, [`slot_states`] classifies
//! the slots, [`failures`] counts the failures, [`advance`] starts the next batch or
//! completes the update, and [`replace`] updates one slot.
//!
//! Failure counts are exact despite leader changes and reaping. A failure is counted if the log
//! index of its report is above the status's `counted`, which is advanced in the same write. A pass
//! sees every task that it may need to count, because the reaper never deletes a task in the pass
//! that first sees its exit. Only a slot's first failure counts; later ones are left to the restart
//! policy.
//!
//! The first batch is evaluated before any other slot is touched ([`advance`]), and no old task
//! stops before its replacement is prepared ([`replace`]). A bad release therefore costs one batch,
//! and a mistyped image costs nothing. With [`probation`], new tasks get no traffic at first, so a
//! deploy may start more of them early ([`overlap`]).
//!
//! A slot is in flight, and counts against `parallelism`, until its new task serves traffic. A slot
//! whose failure is tolerated stops counting, and the update continues without it. So does one that has
//! lost its node and fits on no other, or whose volume is on a drained node. A slot that the
//! previous update left in flight is updated first, or keeps counting while its node is
//! unavailable. Jobs have no rolling updates.

mod advance;
mod bridge;
pub(crate) mod failures;
mod overlap;
pub(crate) mod probation;
mod replace;
mod slot_states;
mod status;

use cluster_types::{ObjectKey, Service, ServiceId, UpdateConfig, UpdateState, UpdateStatus};

use self::probation::Proof;
use self::slot_states::UpdateSlotStates;
use self::status::CurrentStatus;
use crate::base::draft::Draft;
use crate::base::stale::Staleness;
use crate::queries::unproven;

/// Reconciles each service that changed or has a pending timer.
pub(crate) fn step(draft: &mut Draft<'_>) {
    let due = draft.services_due();
    // An update may be able to continue when another service frees capacity.
    let starved: Vec<ServiceId> = draft.starved().difference(&due).copied().collect();
    for id in due {
        match draft.service(id) {
            Some(service) if !service.spec.mode.is_job() => reconcile(draft, &service),
            Some(_) | None => {}
        }
    }
    for id in starved {
        match draft.service(id) {
            Some(service) if service.update.is_some() => reconcile(draft, &service),
            Some(_) | None => {}
        }
    }
}

fn reconcile(draft: &mut Draft<'_>, service: &Service) {
    if status::is_superseded(draft, service) {
        stop_unproven(draft, service);
    }
    let slots = draft.slots(service.id);
    let CurrentStatus { mut status, kind } = CurrentStatus::of(draft, service);
    let config = config(service, &status);
    let mut staleness = Staleness::new(service);
    let proof = Proof::of(draft, service, &mut staleness, &slots, config.monitor);
    let overlaps = overlap::applies(draft, service, config);
    let mut survey = UpdateSlotStates::new(service, (&status, kind), config, proof, overlaps);
    for slot in slots.iter() {
        if replace::release_held(draft, service, slot) {
            survey.progressed = draft.now;
        }
        survey.add(draft, &mut staleness, slot);
    }
    if !kind.is_live(!survey.stale.is_empty()) {
        survey.end_probations(draft, usize::MAX);
        return replace::hand_over(draft, service, &status, &mut staleness, &slots);
    }
    bridge::start_old_version(draft, service, config, &status, &slots);
    survey.settle_stranded();
    survey.sort();
    if status.places == 0 {
        // An update that supersedes canaries needs a promotion too, however far the service was scaled down.
        let superseded = service.update.as_ref().filter(|_| service.holds_canaries());
        status.places = survey.remaining_slots().max(superseded.map_or(0, |update| update.places));
    }
    status.has_answered |= survey.has_answered;
    if !status.state.is_running() && status.state != UpdateState::Canary {
        status.proven |= survey.end_probations(draft, parallelism(config));
        store(draft, service, status);
        replace::cancel_probations(draft, &survey.stale);
        return replace::cancel_held(draft, &slots);
    }
    if status.fault.is_none() {
        failures::evaluate(draft, service, config, &mut status, &mut survey);
    }
    if status.fault.is_some() {
        // No old task stops before the judge has decided, because a return needs them.
        return store(draft, service, status);
    }
    status.proven |= survey.end_probations(draft, usize::MAX);
    let batch = advance::batch(draft, service, config, &mut status, &survey);
    store(draft, service, status.clone());
    // Tasks are created after the status is written. If only part of the plan is applied,
    // there are then no tasks of an update that was never recorded.
    let (now, later) = survey.stale.split_at(batch);
    now.iter().for_each(|place| replace::replace(draft, service, config, place));
    replace::cancel_probations(draft, later);
    replace::hand_over(draft, service, &status, &mut staleness, &slots);
}

/// Returns the configuration that applies to the update.
pub(crate) fn config(service: &Service, status: &UpdateStatus) -> UpdateConfig {
    status.config.unwrap_or(service.spec.update)
}

/// Returns the maximum number of slots in flight.
pub(crate) fn parallelism(config: UpdateConfig) -> usize {
    if config.parallelism == 0 { usize::MAX } else { usize::try_from(config.parallelism).unwrap_or(usize::MAX) }
}

fn store(draft: &mut Draft<'_>, service: &Service, status: UpdateStatus) {
    let Some(before) = &service.update else { return draft.update(service.id, status) };
    if before.state != status.state {
        note(draft, service.id, status.message.clone());
    }
    if *before != status {
        draft.update(service.id, status);
    }
}

fn stop_unproven(draft: &mut Draft<'_>, service: &Service) {
    unproven::stop_tasks(draft.view, service).into_iter().for_each(|change| draft.push(change));
}

fn note(draft: &mut Draft<'_>, service: ServiceId, text: String) {
    draft.note(ObjectKey::Service(service), text);
}

#[cfg(test)]
mod tests;
