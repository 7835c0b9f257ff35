//! Keeps releases from running one-time work again, and from stopping it halfway.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::{Change, ObjectKey, Service, ServiceMode, ServiceSpec, ServiceState};

use super::Refusal;
use crate::base::stale::needs_restart;
use crate::planning::stack::Plan;
use crate::queries::job_work::is_working;
use crate::queries::lifecycle;
use crate::queries::replacements::is_migration;
use crate::services::counts;
use crate::validate;

/// Returns whether a service that is no job has done its work and exited, as a seed does.
pub(super) fn has_completed(view: &View, service: &Service) -> bool {
    service.spec.may_complete() && ServiceState::of(service, counts::of(view, service)) == ServiceState::Completed
}

/// Turns an earlier spec into that of a job if it had completed, because only a job can be restored without running.
pub(super) fn keep_completed(view: &View, stack: &str, spec: &mut Arc<ServiceSpec>) {
    let ServiceMode::Replicated { replicas } = spec.mode else { return };
    let is_replaced = view.service_by_name(&spec.name).is_none_or(|it| it.spec.mode.is_job() || needs_restart(&it.spec, spec));
    let releases = view.releases_of(stack).map(|(_, release)| release).filter(|release| release.completed.contains(&spec.name));
    let mut completed = releases.filter_map(|release| release.changed.get(&spec.name)?.before.as_ref());
    if is_replaced && completed.any(|it| it.task.container == spec.task.container) {
        let job =
            ServiceSpec { mode: ServiceMode::ReplicatedJob { max_concurrent: replicas, total: replicas }, ..ServiceSpec::clone(spec) };
        if validate::service(&job).is_empty() {
            *spec = Arc::new(job);
        }
    }
}

/// Returns whether an attempt of a job such as a migration is under way.
pub(super) fn is_at_work(view: &View, service: &Service) -> bool {
    lifecycle::must_finish(view, service) && view.tasks_of_service(service.id).any(|task| is_working(view, task))
}

/// Describes the scheduled runs that a plan stops by removing their jobs.
pub(super) fn stopped_runs(view: &View, plan: &Plan) -> Vec<String> {
    let removed = |change: &Change| if let Change::Remove { key: ObjectKey::Service(id), .. } = change { view.service(*id) } else { None };
    let is_running = |job: &&Arc<Service>| job.spec.schedule.is_some() && counts::running_tasks(view, job).next().is_some();
    let describe = |job: &Arc<Service>| format!("{} is removed, which stops its current run halfway", job.spec.name);
    plan.changes.iter().filter_map(removed).filter(is_running).map(describe).collect()
}

/// Returns a job that a plan would stop halfway, by replacing or removing it or a service that it depends on.
#[must_use]
pub fn interrupted_job<'v>(view: &'v View, plan: &Plan) -> Option<&'v Arc<Service>> {
    let touched = plan.changes.iter().filter_map(|change| if let ObjectKey::Service(id) = change.key() { view.service(id) } else { None });
    let is_kept = |old: &Service| plan.services().any(|new| new.id == old.id && !needs_restart(&old.spec, &new.spec));
    let stopped = BTreeSet::from_iter(touched.filter(|old| !is_kept(old)).map(|old| old.spec.name.as_str()));
    jobs_stopped_with(view, stopped).next()
}

/// Returns the jobs at work that are among the stopped services, or depend on one of them.
fn jobs_stopped_with<'v>(view: &'v View, stopped: BTreeSet<&str>) -> impl Iterator<Item = &'v Arc<Service>> {
    view.services().filter(move |job| {
        let is_affected = stopped.contains(job.spec.name.as_str()) || job.spec.dependencies().any(|it| stopped.contains(it));
        is_affected && is_at_work(view, job)
    })
}

/// Checks that a plan stops no job halfway, which can damage data.
///
/// # Errors
/// It has an [`interrupted_job`].
pub fn check_no_job_is_stopped(view: &View, plan: &Plan) -> Result<(), Refusal> {
    interrupted_job(view, plan).map_or(Ok(()), |job| Err(stopped_halfway(job)))
}

/// Checks that another spec for a single service replaces neither a running migration nor what it depends on.
///
/// # Errors
/// It does.
pub fn check_update_stops_no_migration(view: &View, service: &Arc<Service>, spec: &ServiceSpec) -> Result<(), Refusal> {
    check_no_migration_is_stopped(view, std::iter::once(service).filter(|old| needs_restart(&old.spec, spec)))
}

/// Checks that none of the services whose tasks are about to be replaced is a running migration or is needed by one.
///
/// # Errors
/// One of them is.
pub fn check_no_migration_is_stopped<'v>(view: &View, replaced: impl Iterator<Item = &'v Arc<Service>>) -> Result<(), Refusal> {
    let stopped = BTreeSet::from_iter(replaced.map(|service| service.spec.name.as_str()));
    jobs_stopped_with(view, stopped).find(|job| is_migration(view, &job.spec)).map_or(Ok(()), |job| Err(stopped_halfway(job)))
}

fn stopped_halfway(job: &Service) -> Refusal {
    let name = &job.spec.name;
    Refusal::new(
        format!("the job {name} is running, and would be stopped halfway"),
        format!("wait until it has ended, or give it up first: cluster service rm {name}"),
    )
}
