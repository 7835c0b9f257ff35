//! Plans the return from a failed release to the last one that has served, and says what it cannot undo.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_state::View;
use cluster_types::release::{ChangedService, Origin, ReleaseResult, ReleaseState};
use cluster_types::{Author, Change, ServiceSpec, bug};

use super::jobs::{has_completed, is_at_work, keep_completed, stopped_runs};
use super::rollback::{check_volumes, lost_jobs, other_volumes};
use super::{decision, rescaled_by};
use crate::planning::stack::{Restoration, SecretVersions, restore};
use crate::queries::releases::Stored;

/// The most problems that a result lists.
const MAX_PROBLEMS: usize = 5;

/// What the result of a failed release that stays says about its future.
const RECOVERY: &str = "If the cause is an outage, the release succeeds by itself after it.";

/// The releases that a return leaves: the one that has brought a failed version, and those that were built on it.
pub(crate) struct Undo<'v> {
    /// They are in order, and there is at least one.
    releases: Vec<Stored<'v>>,
    /// What they have changed, each service with the spec that it had before the first of them.
    changed: BTreeMap<&'v String, &'v ChangedService>,
}

impl<'v> Undo<'v> {
    /// Returns the releases in effect from the one with a number on, or `None` if there are none.
    pub(crate) fn of(view: &'v View, stack: &str, first: u64) -> Option<Self> {
        let releases = Vec::from_iter(view.releases_of(stack).filter(|(_, it)| it.number >= first && !it.result.state.has_returned()));
        let changed = releases.iter().rev().flat_map(|(_, release)| &release.changed).collect();
        (!releases.is_empty()).then_some(Self { releases, changed })
    }

    /// Returns the release that has brought the failed version. One that had no result has passed its changes on.
    pub(crate) fn culprit(&self) -> Stored<'v> {
        self.releases.iter().copied().find(|(_, it)| it.result.state != ReleaseState::Superseded).unwrap_or(self.judged_release())
    }

    /// Returns the release that the stack runs, whose result says what has become of it.
    pub(crate) fn judged_release(&self) -> Stored<'v> {
        self.releases[self.releases.len() - 1]
    }

    /// Returns whether the users of all these releases have wanted them undone, and there is something to return to.
    pub(crate) fn is_allowed(&self) -> bool {
        self.culprit().1.may_undo && self.judged_release().1.may_undo
    }

    /// Returns the services that get an earlier spec, with that spec.
    pub(crate) fn earlier_specs(&self) -> impl Iterator<Item = (&'v String, &'v Arc<ServiceSpec>)> {
        self.changed.iter().filter_map(|(name, changed)| Some((*name, changed.before.as_ref()?)))
    }

    /// Returns whether one of the changed jobs is doing work that must not be stopped.
    pub(crate) fn has_running_job(&self, view: &View) -> bool {
        self.changed.keys().filter_map(|name| view.service_by_name(name)).any(|service| is_at_work(view, service))
    }

    /// Returns the changes that give every service its earlier spec and record `failure`, or else the notes that say why
    /// there are none. The services in `held` keep their images. `author` is that of the failed service's return.
    pub(crate) fn plan(
        &self,
        view: &View,
        mut failure: ReleaseResult,
        held: &BTreeSet<String>,
        author: &Author,
        seed: u128,
    ) -> Result<Vec<Change>, Vec<String>> {
        let (culprit, stack) = (self.culprit().1, &self.culprit().1.stack);
        if held.contains(&failure.service) {
            return Err(vec![format!(
                "It is not undone, because {} has written to its data, which the earlier image may be unable to read. If that image can, \
                 run `cluster rollback -p {stack}`, and set `x-older-image: allow` for the future. {RECOVERY}",
                failure.service
            )]);
        }
        let wanted = self.restoration(view, &failure.service, held);
        let author = |name: &str| match name == failure.service {
            true => author.clone(),
            false => Author {
                by: Author::RELEASE.to_owned(),
                message: format!("release {} was undone, because {} failed", culprit.number, failure.service),
            },
        };
        let cannot = |problem: String| format!("It cannot be undone: {problem}.");
        check_volumes(view, &wanted.specs).map_err(|refusal| vec![cannot(refusal.what)])?;
        let plan = restore(view, &wanted, author, seed)
            .map_err(|problems| Vec::from_iter(problems.iter().take(MAX_PROBLEMS).map(|problem| cannot(problem.to_string()))))?;
        if plan.changes.is_empty() {
            return Err(vec![format!("It is not undone, because the last release that has served has the same specs. {RECOVERY}")]);
        }
        failure.notes = self.notes(view, &wanted, held);
        failure.notes.extend(stopped_runs(view, &plan).into_iter().map(|note| note + "."));
        let returned = (wanted.specs.into_keys().collect(), view.index());
        Ok(plan.changes.into_iter().chain(self.decisions(failure, returned)).collect())
    }

    fn restoration(&self, view: &View, failed: &str, held: &BTreeSet<String>) -> Restoration<'v> {
        let (culprit, last) = (self.culprit().1, self.judged_release().1);
        let was_removed_by_hand = |name: &String| last.services.contains_key(name) && view.service_by_name(name).is_none();
        let mut specs = BTreeMap::new();
        for (name, changed) in
            self.changed.iter().filter(|(name, _)| !was_removed_by_hand(name) && (**name == failed || !bug!(UndoneInPart)))
        {
            let mut spec = changed.before.clone();
            spec.iter_mut().for_each(|spec| keep_completed(view, &culprit.stack, spec));
            match spec.as_ref().zip(view.service_by_name(name)).filter(|_| held.contains(*name)) {
                Some((earlier, current)) => specs.extend(with_image_of(earlier, &current.spec).map(|spec| ((*name).clone(), Some(spec)))),
                None => drop(specs.insert((*name).clone(), spec)),
            }
        }
        let releases = Vec::from_iter(self.releases.iter().map(|(_, release)| *release));
        Restoration {
            stack: &culprit.stack,
            runs: releases[0].interrupted.iter().cloned().chain(lost_jobs(view, &specs)).collect(),
            rescaled: releases.iter().flat_map(|release| rescaled_by(view, release)).collect(),
            releases,
            specs,
            secrets: SecretVersions::Unrotated,
            is_undo: true,
            revision: None,
        }
    }

    fn decisions(&self, failure: ReleaseResult, returned: (BTreeSet<String>, cluster_types::Version)) -> Vec<Change> {
        let (culprit, last) = (self.culprit().1.number, self.judged_release().1.number);
        let result = |stored: Stored<'_>| {
            let reason = match stored.1.number == culprit {
                true => failure.reason.clone(),
                false => format!("it was built on release {culprit}, in which {}", failure.reason),
            };
            let had_succeeded = stored.1.result.state == ReleaseState::Succeeded || stored.1.result.had_succeeded;
            let result = ReleaseResult { state: ReleaseState::Undone, reason, had_succeeded, ..failure.clone() };
            // The last release stands for all of them until the services have returned.
            if stored.1.number == last {
                ReleaseResult { state: ReleaseState::Undoing, returned: returned.clone(), ..result }
            } else {
                result
            }
        };
        self.releases.iter().filter(|(_, release)| release.number >= culprit).map(|stored| decision(*stored, result(*stored))).collect()
    }

    fn notes(&self, view: &View, wanted: &Restoration<'_>, held: &BTreeSet<String>) -> Vec<String> {
        let (last, mut notes) = (self.judged_release().1, Vec::new());
        for (name, changed) in &self.changed {
            let (Some(released), service) = (last.services.get(*name), view.service_by_name(name)) else { continue };
            let Some(service) = service else {
                notes.push(format!("{name} was removed by a user, and stays removed."));
                continue;
            };
            let has_run = view.tasks_of_service(service.id).any(|task| task.spec_version >= changed.since && task.has_started())
                || service.job.as_ref().is_some_and(|job| {
                    job.has_started
                        && job.template == Some(released.template().id())
                        && job.cause >= changed.since.0
                        && service.spec.schedule.is_none()
                });
            if has_run && (released.mode.is_job() || has_completed(view, service)) {
                notes.push(format!("The job {name} has run, and what it did to data, such as a migration, is not undone."));
            }
            if held.contains(*name) {
                let settings = if wanted.specs.contains_key(*name) { "" } else { " with all its new settings" };
                notes.push(format!(
                    "{name} keeps its new image{settings}, because the earlier image may be unable to read the data that it has written."
                ));
            } else if let Some(earlier) = wanted.specs.get(*name).and_then(Option::as_ref).filter(|_| has_run) {
                notes.extend(other_volumes(released, earlier).into_iter().map(|note| note + "."));
            }
            if released.is_other_release(&service.spec) && service.author.by != Author::ROLLOUT && wanted.specs.contains_key(*name) {
                notes.push(format!("The manual update of {name} was undone too."));
            }
        }
        for (_, release) in &self.releases {
            if let Origin::Variables(names) = &release.origin {
                notes.push(format!("The new value of {} stays stored, and the next deploy uses it.", names.join(", ")));
            }
        }
        notes
    }
}

/// Returns an earlier spec with the image of the current one. There is none if the mounts differ, because the earlier
/// settings may then make that image look for its data in another place.
fn with_image_of(earlier: &ServiceSpec, current: &ServiceSpec) -> Option<Arc<ServiceSpec>> {
    let mut spec = earlier.clone();
    spec.task.container.image.clone_from(&current.task.container.image);
    spec.task.placement.platforms.clone_from(&current.task.placement.platforms);
    (spec.task.container.mounts == current.task.container.mounts).then(|| Arc::new(spec))
}
