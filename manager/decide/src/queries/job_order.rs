//! Which versions of a service are older than the unfinished run of a job that they depend on. Such a version
//! does not need that run, which may be the migration of a later release.

use cluster_state::View;
use cluster_types::{DependencyCondition, JobRun, Service, ServiceSpec, Timestamp};

use crate::base::stale::needs_restart;

/// Returns the jobs that must complete before a task with this spec starts.
pub(crate) fn required_jobs<'v>(view: &'v View, spec: &'v ServiceSpec) -> impl Iterator<Item = &'v Service> {
    let required = spec.depends_on.iter().filter(|dependency| dependency.condition == DependencyCondition::Completed);
    required.filter_map(|dependency| view.service_by_name(&dependency.service)).map(AsRef::as_ref)
}

/// Returns whether a version of an autoscaled Compose service starts although the last run of a job has not
/// completed. It must still wake up and follow its load.
pub(crate) fn is_past_job(view: &View, service: &Service, spec: &ServiceSpec, job: &Service) -> bool {
    spec.compose().is_some() && spec.autoscale().is_some() && predates_last_runs(view, service, spec, job)
}

/// Returns whether a version was deployed together with a run of a job that has not completed, or after one.
pub(crate) fn needs_unfinished_run(view: &View, service: &Service, spec: &ServiceSpec) -> bool {
    let is_unfinished = |job: &&Service| job.job.as_ref().is_some_and(|status| status.is_running() || status.completed < status.wanted);
    required_jobs(view, spec).filter(is_unfinished).any(|job| !predates_last_runs(view, service, spec, job))
}

/// Returns whether a service had the containers of a spec before a job moved on from an earlier run that completed.
fn predates_last_runs(view: &View, service: &Service, spec: &ServiceSpec, job: &Service) -> bool {
    let Some(limit) = superseded_at(view, job) else { return false };
    let earlier = service.history.iter().filter(|revision| revision.at < limit);
    earlier.filter_map(|revision| view.spec(service.id, revision.spec_version)).any(|old| !needs_restart(old, spec))
}

/// Returns when a job was changed or started again after the last of its earlier runs that completed. Returns `None`
/// if its histories do not reach back to such a run.
fn superseded_at(view: &View, job: &Service) -> Option<Timestamp> {
    let status = job.job.as_ref()?;
    let completed = status.runs.iter().rfind(|run| run.outcome == JobRun::COMPLETED)?;
    let next_run = status.runs.iter().find(|run| run.iteration > completed.iteration).map_or(status.started, |run| run.started);
    let mut revisions = job.history.iter().filter_map(|revision| Some((revision.at, view.spec(job.id, revision.spec_version)?)));
    let (_, ran) = revisions.clone().rfind(|(at, _)| *at <= completed.started)?;
    let changed = revisions.find(|(at, spec)| *at > completed.started && spec.task != ran.task);
    Some(changed.map_or(next_run, |(at, _)| at.min(next_run)))
}
