//! Gives the releases of a stack the results that follow from the verdicts of their services, and undoes those that fail.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_types::release::{Release, ReleaseResult, ReleaseState};
use cluster_types::verdict::{Fault, FaultKind};
use cluster_types::{Author, Change, Service};

use super::data::{self, Permission};
use super::{policy, retry};
use crate::base::draft::Draft;
use crate::base::stack_objects::belongs_to;
use crate::planning::release::members::{self, Member};
use crate::planning::release::undo::Undo;
use crate::planning::release::{self, sign_on};
use crate::queries::releases::{self, Stored};

/// What the result of a release says if the version to which it has returned needed several attempts.
const BOTH_FAILED: &str = "The earlier version failed too at first, so this release may work if you deploy it again.";

/// Decides what has become of a stack's releases.
pub(super) fn decide(draft: &mut Draft<'_>, stack: &str) {
    let view = draft.view;
    let Some(latest) = releases::latest(view, stack) else { return };
    let names = latest.1.services.keys().chain(latest.1.changed.keys());
    let services = Vec::from_iter(BTreeSet::from_iter(names).into_iter().filter_map(|name| draft.service(view.service_by_name(name)?.id)));
    if !services.iter().chain(view.services()).any(|service| belongs_to(service, stack)) {
        let removals = view.releases_of(stack).map(|(named, _)| release::removal(named));
        return draft.transact(sign_on::revocations_at_removal(view, latest).into_iter().chain(removals).collect());
    }
    let mut failed = Vec::from_iter(services.iter().filter_map(|it| Some((it, policy::open_fault(it)?, policy::release_of(draft, it)?))));
    // The failure of a job, or of the service with the fewest dependencies, is most likely the cause of the others.
    failed.sort_by_key(|(it, fault, _)| (fault.kind == FaultKind::Interruption, !it.spec.mode.is_job(), it.spec.depends_on.len()));
    if let Some((service, fault, number)) = failed.first() {
        let all = Vec::from_iter(failed.iter().map(|(service, ..)| *service));
        return handle_failure(draft, (service, fault), *number, &all);
    }
    if latest.1.result.state == ReleaseState::InProgress && !latest.1.result.service.is_empty() {
        return finish_undoing(draft, latest);
    }
    let all = Vec::from_iter(view.releases_of(stack));
    let in_effect = ReleaseState::position_in_effect(&Vec::from_iter(all.iter().map(|(_, release)| release.result.state)));
    for (position, stored @ (_, release)) in all.into_iter().enumerate() {
        if release.number == latest.1.number || release.result.state.is_open() || Some(position) == in_effect {
            conclude(draft, stored);
        }
    }
}

/// Undoes the release that has brought a failed version, with all later ones, or records why it stays.
fn handle_failure(draft: &mut Draft<'_>, (service, fault): (&Service, &Fault), number: u64, failed: &[&Arc<Service>]) {
    let view = draft.view;
    let Some(undo) = cluster_types::stack_of(&service.spec.labels).and_then(|stack| Undo::of(view, stack, number)) else { return };
    let mut result = ReleaseResult {
        state: ReleaseState::Failed,
        service: service.spec.name.clone(),
        reason: fault.reason.clone(),
        output: fault.output.clone(),
        had_succeeded: undo.culprit().1.result.state == ReleaseState::Succeeded || undo.culprit().1.result.had_succeeded,
        ..ReleaseResult::default()
    };
    let agrees = |other: &&Arc<Service>| {
        policy::open_fault(other).is_some_and(|it| it.kind == FaultKind::Interruption || policy::wants_return(other, it))
    };
    if undo.is_allowed() && policy::wants_return(service, fault) && failed.iter().all(agrees) {
        // Stopping a migration halfway can damage data, but the failed service need not wait for it.
        if undo.has_running_job(view) {
            let postponed = release::decision(undo.judged_release(), ReleaseResult { state: ReleaseState::InProgress, ..result });
            return match policy::early_return(draft, service, fault) {
                Some(changes) => draft.transact(changes.into_iter().chain([postponed]).collect()),
                None => draft.judge_at(draft.now.plus(policy::RETRY_INTERVAL), service.id),
            };
        }
        match try_undo(draft, &undo, (service, fault), &result) {
            Ok(()) => return,
            Err(notes) => result.notes = notes,
        }
    } else if fault.kind == FaultKind::Interruption {
        result.notes.push(members::NOT_TO_BLAME.to_owned());
    }
    failed.iter().for_each(|service| policy::stay(draft, service, ""));
    let judged = undo.judged_release();
    if judged.1.result != result {
        draft.transact(vec![release::decision(judged, result)]);
    }
}

/// Undoes releases, or tries again soon. Returns the notes that say why they must stay.
fn try_undo(
    draft: &mut Draft<'_>,
    undo: &Undo<'_>,
    (service, fault): (&Service, &Fault),
    result: &ReleaseResult,
) -> Result<(), Vec<String>> {
    let Some(held) = held_images(draft, undo) else {
        draft.judge_at(draft.now.plus(policy::RETRY_INTERVAL), service.id);
        return Ok(());
    };
    let seed = u128::from(draft.view.index().0) << 64 ^ service.id.bits();
    draft.transact(undo.plan(draft.view, result.clone(), &held, &policy::author(fault), seed)?);
    Ok(())
}

/// Undoes the rest of a release whose failed service has returned while a job was running.
fn finish_undoing(draft: &mut Draft<'_>, latest: Stored<'_>) {
    let (view, stack) = (draft.view, &latest.1.stack);
    let mut result = ReleaseResult { state: ReleaseState::Failed, ..latest.1.result.clone() };
    let culprit = view.releases_of(stack).filter(|(_, release)| release.changed.contains_key(&result.service)).last();
    let undo = culprit.and_then(|(_, release)| Undo::of(view, stack, release.number));
    if let Some((undo, service)) = undo.zip(view.service_by_name(&result.service)) {
        if undo.has_running_job(view) {
            return;
        }
        let fault = Fault { reason: result.reason.clone(), ..Fault::default() };
        match try_undo(draft, &undo, (service, &fault), &result) {
            Ok(()) => return,
            Err(notes) => result.notes = notes,
        }
    }
    draft.transact(vec![release::decision(latest, result)]);
}

/// Returns the services that must keep their images, or `None` until their nodes have answered.
fn held_images(draft: &mut Draft<'_>, undo: &Undo<'_>) -> Option<BTreeSet<String>> {
    let view = draft.view;
    let returning = undo.earlier_specs().filter_map(|(name, earlier)| Some((view.service_by_name(name)?, earlier)));
    let permissions = Vec::from_iter(returning.map(|(service, earlier)| (&service.spec.name, data::may_return(draft, service, earlier))));
    let is_known = permissions.iter().all(|(_, permission)| *permission != Permission::Pending);
    is_known.then(|| permissions.into_iter().filter(|(_, it)| *it == Permission::Refused).map(|(name, _)| name.clone()).collect())
}

/// Gives a release its next result, if the verdicts of its services have one.
fn conclude(draft: &mut Draft<'_>, stored: Stored<'_>) {
    use ReleaseState::{Failed, InProgress, Succeeded, Superseded, UndoFailed, Undoing, Undone};

    if try_again(draft, stored) {
        return;
    }
    let (view, release) = (draft.view, stored.1);
    let find = |name: &str| draft.service(view.service_by_name(name)?.id);
    let all = match release.result.state {
        InProgress | Failed => members::forward(view, release, find),
        Undoing | UndoFailed => members::backward(release, find),
        Succeeded | Undone | Superseded => return,
    };
    let is_done = all.iter().all(|(_, member)| *member == Member::Serving);
    let is_settled = all.iter().all(|(_, member)| matches!(member, Member::Serving | Member::Replaced(_) | Member::RolledBack(_)));
    let replaced = all.iter().find_map(|(_, member)| member.replacement());
    let failed = all.iter().find_map(|(name, member)| if let Member::Failed(fault) = member { Some((name, fault)) } else { None });
    let before = release.result.clone();
    let result = match (before.state, replaced, failed) {
        (InProgress | Failed, ..) if is_done && has_recovered(draft, &before) => {
            ReleaseResult { state: Succeeded, ..ReleaseResult::default() }
        }
        (InProgress, Some(reason), _) if is_settled => match partial_rollback(release, &all) {
            Some(result) => result,
            None => ReleaseResult { state: Superseded, reason: reason.to_owned(), ..ReleaseResult::default() },
        },
        // A restart has taken the service out of the release's hands.
        (InProgress, _, Some((name, fault))) => {
            ReleaseResult { state: Failed, service: name.clone(), reason: fault.reason.clone(), output: fault.output.clone(), ..before }
        }
        (Undoing, ..) if is_settled => ReleaseResult { state: Undone, ..before },
        (Undoing, _, Some((name, fault))) => {
            let next = if awaits_retry(draft, release).is_some() { " When it works again, this release is tried once more." } else { "" };
            let note = format!("The earlier version of {name} does not work either: {}.{next}", fault.reason);
            ReleaseResult { state: UndoFailed, notes: [before.notes.clone(), vec![note]].concat(), ..before }
        }
        // The last note says why the undoing had failed.
        (UndoFailed, ..) if is_done => {
            let others = before.notes.split_last().map(|(_, notes)| notes).unwrap_or_default();
            ReleaseResult { state: Undone, notes: [others, &[BOTH_FAILED.to_owned()]].concat(), ..before }
        }
        _ => return,
    };
    let revocations: Vec<Change> = if is_done { sign_on::revocations(view, stored) } else { Vec::new() };
    draft.transact([release::decision(stored, result)].into_iter().chain(revocations).collect());
}

/// Returns the failed service of an undone release, if the release gets a second try once that service serves.
fn awaits_retry(draft: &Draft<'_>, release: &Release) -> Option<Arc<Service>> {
    let failed = draft.service(draft.view.service_by_name(&release.result.service)?.id)?;
    release::retry::of_release(release, &failed).is_some_and(|retry| retry.is_due).then_some(failed)
}

/// Applies an undone release once more, if that is due and possible. Returns whether it does.
fn try_again(draft: &mut Draft<'_>, stored: Stored<'_>) -> bool {
    let is_latest = releases::latest(draft.view, &stored.1.stack).is_some_and(|(_, latest)| latest.number == stored.1.number);
    let serves = |service: Arc<Service>| service.current_judgment().is_some_and(|judgment| judgment.verdict.serves());
    if !is_latest || !awaits_retry(draft, stored.1).is_some_and(serves) {
        return false;
    }
    let seed = u128::from(draft.view.index().0) << 64 ^ stored.0.id.bits();
    let Some(changes) = release::retry::plan_release(draft.view, stored, &retry::author(Author::RELEASE), seed) else { return false };
    draft.transact(changes);
    true
}

/// Returns the result of a release if a user has rolled back one of its services, and others still run it.
fn partial_rollback(release: &Release, members: &[(String, Member)]) -> Option<ReleaseResult> {
    let (service, rolled_back) = members.iter().find(|(_, member)| matches!(member, Member::RolledBack(_)))?;
    let keeps_running = |name: &String| release.services.get(name).is_some_and(|spec| !spec.mode.is_job() || spec.schedule.is_some());
    let rest = Vec::from_iter(members.iter().filter(|(name, it)| *it == Member::Serving && keeps_running(name)).map(|(name, _)| &**name));
    if rest.is_empty() {
        return None;
    }
    let note = format!("These services still run it: {}. To return them too: cluster rollback -p {}", rest.join(", "), release.stack);
    Some(ReleaseResult {
        state: ReleaseState::Failed,
        service: service.clone(),
        reason: rolled_back.replacement()?.to_owned(),
        notes: vec![note],
        ..ReleaseResult::default()
    })
}

/// The service that has failed may be one that an earlier release has changed.
fn has_recovered(draft: &Draft<'_>, result: &ReleaseResult) -> bool {
    let service = draft.view.service_by_name(&result.service).and_then(|service| draft.service(service.id));
    service.is_none_or(|service| service.current_judgment().is_some_and(|judgment| judgment.verdict.serves()))
}
