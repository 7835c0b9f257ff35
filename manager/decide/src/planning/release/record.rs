//! Adds the record of a release to a plan, ends the release before it, and removes those that are too old.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::release::{Origin, Release, ReleaseResult, ReleaseState, ReleaseStep, Traits};
use cluster_types::{
    Author, Change, IdStream, JobStatus, Lifecycle, Meta, Named, NamedContent, NamedId, NamedStep, Object, ObjectKey, Service, stack_of,
};

use super::jobs::has_completed;
use super::members::{self, Member};
use super::{NewRelease, decision, retry};
use crate::base::stack_objects::belongs_to;
use crate::planning::stack::{Plan, StackSpec};
use crate::queries::releases::{self, Stored};

/// Returns the traits after a deploy. The services that it leaves alone keep theirs.
#[must_use]
pub fn of_deploy(view: &View, desired: &StackSpec, public_variables: BTreeSet<String>) -> Traits {
    let earlier = releases::latest(view, &desired.name).map(|(_, release)| release.traits.clone()).unwrap_or_default();
    let specs = || desired.services.iter().map(|service| &service.spec);
    let is_kept = |name: &String| specs().all(|spec| spec.name != *name) && view.service_by_name(name).is_some_and(|it| desired.keeps(it));
    let background = desired.services.iter().filter(|it| it.is_background).map(|it| (it.spec.name.clone(), Lifecycle::Background));
    let is_set = |name: &String| specs().flat_map(|spec| &spec.task.container.env).any(|it| it.split('=').next() == Some(name));
    Traits {
        lifecycles: earlier.lifecycles.into_iter().filter(|(name, _)| is_kept(name)).chain(background).collect(),
        public_variables: earlier
            .public_variables
            .into_iter()
            .filter(|name| desired.keeps_others && !is_set(name))
            .chain(public_variables)
            .collect(),
        ..Traits::default()
    }
}

/// Records the release that `plan` makes of a stack, and returns its number. There is none if no service
/// changes, unless the stack has no release yet. A stack without services has no releases.
///
/// The variables for previews belong to no stack. A plan that changes them makes a release of each preview that it updates.
pub fn record(view: &View, stack: &str, plan: &mut Plan, new: &NewRelease, author: &Author, seed: u128) -> Option<u64> {
    let others =
        BTreeSet::from_iter(plan.services().filter_map(|it| stack_of(&it.spec.labels)).filter(|it| *it != stack).map(str::to_owned));
    let mut seeds = IdStream::new(4, seed);
    for (other, (_, last)) in others.iter().filter_map(|other| Some((other, releases::latest(view, other)?))) {
        let new = NewRelease { traits: last.traits.clone(), commit: last.commit.clone(), ..new.clone() };
        record_one(view, other, plan, &new, author, seeds.next_id::<NamedId>().bits());
    }
    record_one(view, stack, plan, new, author, seed)
}

fn record_one(view: &View, stack: &str, plan: &mut Plan, new: &NewRelease, author: &Author, seed: u128) -> Option<u64> {
    let written = Vec::from_iter(plan.services().filter(|service| belongs_to(service, stack)).map(|it| it.spec.name.clone()));
    let before = Vec::from_iter(view.services().filter(|service| belongs_to(service, stack)));
    let is_touched = |service: &Service| plan.changes.iter().any(|change| change.key() == ObjectKey::Service(service.id));
    let touched: BTreeSet<String> =
        before.iter().copied().filter(|it| is_touched(it)).map(|it| it.spec.name.clone()).chain(written.clone()).collect();
    let is_emptied = written.is_empty() && touched.len() == before.len();
    let mut earlier = Vec::from_iter(view.releases_of(stack));
    if let Some(last) = earlier.last().filter(|_| is_emptied) {
        plan.changes.extend(super::sign_on::revocations_at_removal(view, *last));
    }
    let mut first = if before.is_empty() || is_emptied { earlier.drain(..).map(|(named, _)| removal(named)).collect() } else { Vec::new() };
    if is_emptied || touched.is_empty() && !earlier.is_empty() {
        plan.changes.extend(first);
        for change in update_inputs(&earlier, new).into_iter().chain(earlier.last().and_then(|last| end_retry(view, *last, new))) {
            plan.changes.push(change);
            plan.changes_records = true;
        }
        return None;
    }
    let last = earlier.last().copied();
    let number = last.map_or(1, |(_, release)| release.number + 1);
    let ending_of = |stored: Stored<'_>| ending(view, stored, number).filter(|_| !keeps_waiting(view, stored.1, &touched));
    let endings = Vec::from_iter(earlier.iter().filter_map(|stored| Some((*stored, ending_of(*stored)?))));
    let state = last.map(|last| ending_of(last).map_or(last.1.result.state, |result| result.state));
    let has_worked = |(_, release): &Stored<'_>| release.may_undo || release.result.state == ReleaseState::Succeeded;
    let has_fallback = !before.is_empty() && (last.is_none() || state == Some(ReleaseState::Succeeded) || earlier.iter().any(has_worked));
    let is_running = |service: &&&Arc<Service>| service.job.as_ref().is_some_and(JobStatus::is_running);
    let traits = last.map_or(&new.traits, |(_, release)| &release.traits);
    let previous = last.zip(state).map(|(last, state)| (last.0.id, unproven(view, last.1, state, &touched)));
    let is_replaced = |name: &String| touched.contains(name) && previous.as_ref().is_none_or(|(_, unproven)| !unproven.contains(name));
    let completed = before.iter().filter(|it| has_completed(view, it)).map(|it| it.spec.name.clone()).filter(is_replaced).collect();
    let release = Release {
        completed,
        stack: stack.to_owned(),
        number,
        origin: new.origin.clone(),
        commit: new.commit.clone(),
        traits: new.traits.clone(),
        may_undo: new.may_undo && has_fallback,
        interrupted: before.iter().filter(is_running).map(|it| it.spec.name.clone()).filter(|name| traits.is_background(name)).collect(),
        newest_deploy: last.and_then(|(_, release)| release.newest_deploy),
        ..Release::default()
    };
    let id = id_of(seed);
    let (name, content) = (Release::object_name(stack, number), NamedContent::Release(Box::new(release)));
    let named = Named { meta: Meta::default(), id, name, labels: [].into(), author: author.clone(), content };
    let step = |step| Change::Named(id, NamedStep::Release(step));
    let superseded = endings.iter().filter(|((_, it), result)| it.number + 1 < number && result.state == ReleaseState::Superseded);
    let names = |release: &Release| members::of(view, release).into_iter().map(|(name, _)| name.clone()).collect();
    let older = Vec::from_iter(superseded.map(|((named, it), _)| Some((named.id, names(it)))));
    first.extend(endings.into_iter().map(|(stored, result)| decision(stored, result)));
    first.extend([Change::Create(Object::Named(Arc::new(named))), step(ReleaseStep::Begin)]);
    plan.changes.splice(0..0, first);
    plan.changes.extend([previous].into_iter().chain(older).map(|previous| step(ReleaseStep::Record { previous })));
    plan.changes.extend(matches!(new.origin, Origin::Deploy | Origin::Promotion(..)).then(|| step(ReleaseStep::Queue)));
    plan.changes.extend(expired(view, &earlier));
    Some(number)
}

/// Tells the running release where a deploy that changes no service has found its settings. They may have moved into
/// a file, or the release may have no such record yet.
fn update_inputs(releases: &[Stored<'_>], new: &NewRelease) -> Option<Change> {
    let inputs = new.traits.inputs.as_ref().filter(|_| new.origin == Origin::Deploy)?;
    let states = Vec::from_iter(releases.iter().map(|(_, release)| release.result.state));
    let (named, running) = releases[ReleaseState::position_in_effect(&states)?];
    let is_known = running.traits.inputs.as_ref() == Some(inputs);
    (!is_known).then(|| Change::Named(named.id, NamedStep::Release(ReleaseStep::Inputs(inputs.clone()))))
}

/// Ends the chance of a second try, because a user has asked for the specs to which the release has returned.
fn end_retry(view: &View, last: Stored<'_>, new: &NewRelease) -> Option<Change> {
    retry::of_release(last.1, view.service_by_name(&last.1.result.service)?).filter(|_| !matches!(new.origin, Origin::Variables(_)))?;
    Some(decision(last, ReleaseResult { state: ReleaseState::Undone, ..last.1.result.clone() }))
}

/// Returns the ID of the release that [`record`] creates with a seed.
#[must_use]
pub fn id_of(seed: u128) -> NamedId {
    IdStream::new(2, seed).next_id()
}

/// Returns whether a release stays in progress beside one that changes the `touched` services. It does if it only waits
/// for the promotion of other services, which can take days.
fn keeps_waiting(view: &View, release: &Release, touched: &BTreeSet<String>) -> bool {
    let all = members::forward(view, release, |name| view.service_by_name(name).cloned());
    let unfinished = Vec::from_iter(all.iter().filter(|(_, member)| *member != Member::Serving));
    let is_held = |service: &Arc<Service>| service.awaits_user() || service.awaits_canary_analysis();
    let waits = |(name, member): &&(String, Member)| {
        *member == Member::Waiting && !touched.contains(name) && view.service_by_name(name).is_some_and(is_held)
    };
    release.result.state == ReleaseState::InProgress && !unfinished.is_empty() && unfinished.iter().all(waits)
}

/// Returns the result of an open release that the one with the number `next` follows. One that only waits for a host
/// stays in effect, because its other services may have served for a long time.
fn ending(view: &View, stored: Stored<'_>, next: u64) -> Option<ReleaseResult> {
    let all = members::forward(view, stored.1, |name| view.service_by_name(name).cloned());
    let serving = all.iter().filter(|(_, member)| *member == Member::Serving).count();
    let result = stored.1.result.clone();
    match (result.state, members::held_up(view, &all).first()) {
        (ReleaseState::InProgress, _) if serving == all.len() => Some(ReleaseResult { state: ReleaseState::Succeeded, ..result }),
        (ReleaseState::InProgress, Some(waiting)) if serving > 0 => Some(ReleaseResult {
            state: ReleaseState::Failed,
            service: waiting.spec.name.clone(),
            reason: format!("{} waits for a host that is down", waiting.spec.name),
            notes: vec![members::NOT_TO_BLAME.to_owned()],
            ..result
        }),
        (ReleaseState::InProgress, _) => {
            let reason = format!("release {next} replaced it before it had served");
            Some(ReleaseResult { state: ReleaseState::Superseded, reason, ..result })
        }
        (ReleaseState::Undoing, _) => Some(ReleaseResult { state: ReleaseState::Undone, ..result }),
        _ => None,
    }
}

/// Returns the services for which an undoing must go back further than the previous release.
fn unproven(view: &View, previous: &Release, state: ReleaseState, touched: &BTreeSet<String>) -> BTreeSet<String> {
    let kept = kept_while_host_is_down(view, previous);
    let all = members::forward(view, previous, |name| view.service_by_name(name).cloned());
    let is_given_up = all.iter().any(|(_, member)| matches!(member, Member::RolledBack(_)));
    let is_unproven = |name: &String, has_earlier: bool| match state {
        ReleaseState::Superseded => previous.result.state.is_open(),
        ReleaseState::Failed => has_earlier && (is_given_up || touched.contains(name)) && !kept.contains(name),
        _ => false,
    };
    previous.changed.iter().filter(|(name, changed)| is_unproven(name, changed.before.is_some())).map(|(name, _)| name.clone()).collect()
}

/// Returns the services to which an undoing may return although their release waits for a host. A job is not among
/// those that wait, because a return does not run it, and neither is a service that needs such a job.
fn kept_while_host_is_down(view: &View, release: &Release) -> BTreeSet<String> {
    let all = members::forward(view, release, |name| view.service_by_name(name).cloned());
    let waiting = members::held_up(view, &all);
    if waiting.is_empty() {
        return BTreeSet::new();
    }
    let serving = BTreeSet::from_iter(all.into_iter().filter(|(_, member)| *member == Member::Serving).map(|(name, _)| name));
    let is_ready = |name: &str| serving.contains(name) || !release.changed.contains_key(name);
    let can_resume = |service: &&Arc<Service>| !service.spec.mode.is_job() && service.spec.dependencies().all(is_ready);
    let resuming = Vec::from_iter(waiting.into_iter().filter(can_resume).map(|service| service.spec.name.clone()));
    serving.into_iter().chain(resuming).collect()
}

/// Removes the oldest releases. The last one that succeeded stays, however many have failed since.
fn expired(view: &View, earlier: &[Stored<'_>]) -> Vec<Change> {
    let count = (earlier.len() + 1).saturating_sub(releases::kept_count(view) as usize);
    let good = earlier.iter().rposition(|(_, release)| matches!(release.result.state, ReleaseState::Succeeded));
    earlier.iter().enumerate().take(count).filter(|(place, _)| Some(*place) != good).map(|(_, (named, _))| removal(named)).collect()
}

/// Returns the change that removes a release.
pub(crate) fn removal(named: &Named) -> Change {
    Change::Remove { key: ObjectKey::Named(named.id), expect: None }
}
