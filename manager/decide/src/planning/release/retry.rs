//! Plans the second try of a change that was undone while the earlier version failed too.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::release::{Release, ReleaseResult, ReleaseState};
use cluster_types::verdict::Retry;
use cluster_types::{Author, Change, JobRun, Service, ServiceSpec, Version, stack_of};

use super::rollback::check_volumes;
use super::{decision, rescaled_by};
use crate::planning::stack::{Restoration, SecretVersions, restore};
use crate::queries::releases::Stored;

/// Returns the chance of a second try that a release still has. `failed` is the service for which it was undone.
pub(crate) fn of_release(release: &Release, failed: &Service) -> Option<Retry> {
    let is_returning = matches!(release.result.state, ReleaseState::Undoing | ReleaseState::UndoFailed);
    // The undoing has removed such a job with the record of its run, so it would do its work twice.
    let is_new_job = |(name, spec): (&String, &Arc<ServiceSpec>)| {
        spec.mode.is_job() && spec.schedule.is_none() && release.changed.get(name).is_some_and(|changed| changed.before.is_none())
    };
    let retry = failed.current_judgment()?.retry().filter(|retry| retry.release == Some(release.number))?;
    (is_returning && !release.services.iter().any(is_new_job)).then_some(retry)
}

/// Returns the changes that put an undone release into effect again, unless a user has changed or removed a part of it.
pub(crate) fn plan_release(view: &View, stored: Stored<'_>, author: &Author, seed: u128) -> Option<Vec<Change>> {
    let release = stored.1;
    // The judge keeps the release's version of a service whose earlier one does worse.
    let runs_release = |name: &String| {
        let specs = release.services.get(name).zip(view.service_by_name(name));
        specs.is_some_and(|(released, service)| service.spec == *released)
    };
    let returned = Vec::from_iter(release.result.returned.0.iter().filter(|name| !runs_release(name)));
    if !returned.iter().all(|name| is_as_undone(view, release, name)) {
        return None;
    }
    let specs = returned.into_iter().map(|name| (name.clone(), release.services.get(name).cloned())).collect();
    check_volumes(view, &specs).ok()?;
    let wanted = Restoration {
        stack: &release.stack,
        releases: vec![release],
        specs,
        secrets: SecretVersions::Unrotated,
        runs: release.services.values().filter(|spec| !has_run(view, spec)).map(|spec| spec.name.clone()).collect(),
        rescaled: rescaled_by(view, release).into_iter().collect(),
        is_undo: false,
        revision: None,
    };
    let plan = restore(view, &wanted, |_| author.clone(), seed).ok()?;
    let result = ReleaseResult { retried: Some(view.index()), ..ReleaseResult::default() };
    Some(plan.changes.into_iter().chain([decision(stored, result)]).collect())
}

/// Returns whether nothing but scaling has changed a service since the undoing of a release.
fn is_as_undone(view: &View, release: &Release, name: &str) -> bool {
    let earlier = release.changed.get(name).and_then(|changed| changed.before.as_ref());
    let Some(service) = view.service_by_name(name) else { return earlier.is_none() };
    service.history.iter().filter(|revision| revision.spec_version > release.result.returned.1).count() <= 1
}

/// Returns whether a job has completed a run with a spec.
fn has_run(view: &View, spec: &ServiceSpec) -> bool {
    let job = view.service_by_name(&spec.name).and_then(|service| service.job.as_ref());
    let template = Some(spec.template().id());
    job.is_some_and(|job| {
        let is_last = job.template == template && job.ended.is_some() && job.completed >= job.wanted;
        is_last || job.runs.iter().any(|run| run.template == template && run.outcome == JobRun::COMPLETED)
    })
}

/// Returns the changes that give a single service the spec with a version again, if that is still possible.
pub(crate) fn plan_service(view: &View, service: &Service, version: Version, author: &Author, seed: u128) -> Option<Vec<Change>> {
    let wanted = Restoration {
        stack: stack_of(&service.spec.labels).unwrap_or_default(),
        releases: Vec::new(),
        specs: [(service.spec.name.clone(), Some(Arc::clone(view.spec(service.id, version)?)))].into(),
        secrets: SecretVersions::Earlier,
        runs: BTreeSet::new(),
        rescaled: BTreeSet::new(),
        is_undo: false,
        revision: None,
    };
    let plan = restore(view, &wanted, |_| author.clone(), seed).ok()?;
    let is_change = plan.services().next().is_some();
    is_change.then_some(plan.changes)
}
