//! Plans the undoing of a failed release, and says what it cannot undo.

use std::collections::{BTreeMap, BTreeSet};

use cluster_state::View;
use cluster_types::release::{ChangedService, Origin, Release, ReleaseResult, ReleaseState};
use cluster_types::{Author, Change, Mount, MountKind, ServiceSpec, TaskState, VolumeMount, bug};

use super::jobs::{has_completed, keep_completed, stopped_runs};
use super::progress::Progress;
use super::record::decide;
use super::rescaled_by;
use super::rollback::{check_volumes, lost_jobs, other_volumes};
use crate::planning::stack::{Restoration, SecretVersions, restore};
use crate::queries::releases::Stored;
use crate::storage::writers::{is_database, stores_data};

/// Returns the changes that give every service of a release its earlier spec, and that record `failure`.
pub(super) fn plan(view: &View, stored: Stored<'_>, all: &[(&str, Progress)], mut failure: ReleaseResult, seed: u128) -> Vec<Change> {
    let release = stored.1;
    let has_started = |name: &str| all.iter().any(|(other, progress)| *other == name && (progress.is_up() || has_run(view, release, name)));
    let is_held = |name: &String, changed: &ChangedService| {
        *name != failure.service && has_started(name) && is_upgraded(view, release, name, changed)
    };
    let (held, returned): (Vec<_>, Vec<_>) = release.changed.iter().partition(|(name, changed)| is_held(name, changed));
    let was_removed_by_hand = |name: &String| release.services.contains_key(name) && view.service_by_name(name).is_none();
    let returned = returned.iter().filter(|(name, _)| !was_removed_by_hand(name) && (**name == failure.service || !bug!(UndoneInPart)));
    let mut specs = BTreeMap::from_iter(returned.map(|(name, changed)| ((*name).clone(), changed.before.clone())));
    specs.values_mut().flatten().for_each(|spec| keep_completed(view, &release.stack, spec));
    let wanted = Restoration {
        release,
        runs: release.interrupted.iter().cloned().chain(lost_jobs(view, &specs)).collect(),
        specs,
        secrets: SecretVersions::Unrotated,
        rescaled: BTreeSet::from_iter(rescaled_by(view, release)),
        is_undo: true,
    };
    let author = |name: &str| match name == failure.service {
        true => Author { by: Author::ROLLOUT.to_owned(), message: failure.reason.clone() },
        false => Author {
            by: Author::RELEASE.to_owned(),
            message: format!("release {} was undone, because {} failed", release.number, failure.service),
        },
    };
    let restored = match check_volumes(view, &wanted.specs) {
        Ok(()) => restore(view, &wanted, author, seed).map_err(|problems| Vec::from_iter(problems.iter().map(ToString::to_string))),
        Err(refusal) => Err(vec![refusal.what]),
    };
    match restored {
        Ok(plan) => {
            failure.notes = job_notes(view, release).chain(variable_note(release)).collect();
            failure.notes.extend(stopped_runs(view, &plan).into_iter().map(|note| note + "."));
            failure.notes.extend(held.iter().map(|(name, _)| {
                format!(
                    "{name} keeps its new image with all its new settings and secrets, because the earlier image may be unable to read \
                     the data that it has written. If the previous version needs the earlier settings, deploy them, or use rollback --to."
                )
            }));
            let returning = wanted.specs.iter().filter(|(name, _)| has_run(view, release, name));
            let pairs = returning.filter_map(|(name, earlier)| release.services.get(name).zip(earlier.as_ref()));
            failure.notes.extend(pairs.flat_map(|(failed, earlier)| other_volumes(failed, earlier)).map(|note| note + "."));
            failure.notes.extend(all.iter().filter_map(|(name, progress)| match progress {
                Progress::Replaced(_) if wanted.specs.contains_key(*name) => Some(format!("The manual update of {name} was undone too.")),
                Progress::Replaced(_) if view.service_by_name(name).is_none() => {
                    Some(format!("{name} was removed by a user, and stays removed."))
                }
                _ => None,
            }));
            (failure.state, failure.returned) = (ReleaseState::Undoing, (wanted.specs.into_keys().collect(), view.index()));
            plan.changes.into_iter().chain([decide(stored, failure)]).collect()
        }
        Err(problems) => {
            failure.notes.extend(problems.iter().take(5).map(|problem| format!("It cannot be undone: {problem}.")));
            vec![decide(stored, failure)]
        }
    }
}

/// Returns whether a release has given a database another image, and that image the data of the earlier one.
fn is_upgraded(view: &View, release: &Release, name: &str, changed: &ChangedService) -> bool {
    let Some((new, old)) = release.services.get(name).zip(changed.before.as_ref()) else { return false };
    let source = |mount: &Mount| match &mount.kind {
        MountKind::Volume(VolumeMount { name, .. }) | MountKind::Bind { source: name } if stores_data(mount) => Some(name.clone()),
        _ => None,
    };
    let [new_data, old_data] = [new, old].map(|spec| BTreeSet::from_iter(spec.task.container.mounts.iter().filter_map(source)));
    new.task.container.image != old.task.container.image && !new_data.is_disjoint(&old_data) && is_database(view, new, &release.services)
}

/// Returns whether a container of a service has run since the release changed it.
fn has_run(view: &View, release: &Release, name: &str) -> bool {
    let Some((service, changed)) = view.service_by_name(name).zip(release.changed.get(name)) else { return false };
    let mut tasks = view.tasks_of_service(service.id).filter(|task| task.spec_version >= changed.since);
    tasks.any(|task| task.life.ran.is_some() || matches!(task.status.state, TaskState::Complete | TaskState::Failed))
}

fn job_notes<'r>(view: &'r View, release: &'r Release) -> impl Iterator<Item = String> + 'r {
    let runs_once = |spec: &ServiceSpec| spec.mode.is_job() || view.service_by_name(&spec.name).is_some_and(|it| has_completed(view, it));
    let jobs = release.services.values().filter(move |spec| runs_once(spec) && has_run(view, release, &spec.name));
    jobs.map(|spec| format!("The job {} has run, and what it did to data, such as a migration, is not undone.", spec.name))
}

fn variable_note(release: &Release) -> Option<String> {
    let Origin::Variables(names) = &release.origin else { return None };
    Some(format!("The new value of {} stays stored, and the next deploy uses it.", names.join(", ")))
}
