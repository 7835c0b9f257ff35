//! Which versions of a service need the unfinished run of a job that they depend on. A version that was in force
//! while the job was complete does not need it, because that run may be the migration of a later release.

use std::ops::Range;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::{DependencyCondition, JobRun, JobStatus, Revision, Service, ServiceSpec, Task, TaskState, Timestamp, Version};

use crate::base::stale::needs_restart;

/// Returns the services that must complete before a task with this spec starts.
pub(crate) fn required_jobs<'v>(view: &'v View, spec: &'v ServiceSpec) -> impl Iterator<Item = &'v Service> {
    let required = spec.depends_on.iter().filter(|dependency| dependency.condition == DependencyCondition::Completed);
    required.filter_map(|dependency| view.service_by_name(&dependency.service)).map(AsRef::as_ref)
}

/// Returns whether a task has done the work of its service's current spec. Its completion no longer counts when that
/// spec returns after another one, because the data may have changed since. After a rollback, it counts again if the
/// repetition fails, because an earlier migration may be unable to run on later data.
pub(crate) fn is_completion(view: &View, job: &Service, task: &Task) -> bool {
    let is_current = |version: Version| view.spec(job.id, version).is_some_and(|spec| spec.task == job.spec.task);
    let has_returned = || job.history.iter().any(|it| it.spec_version > task.spec_version && !is_current(it.spec_version));
    let is_repeated = || job.spec.schedule.is_none() && (!is_rolled_back(job) || is_in_first_attempt(view, job));
    task.status.state == TaskState::Complete && is_current(task.spec_version) && !(has_returned() && is_repeated())
}

/// Returns whether the current spec of a job has done its work, or was restored without a run.
pub(crate) fn has_completed(view: &View, job: &Service) -> bool {
    job.is_restored_job() || view.tasks_of_service(job.id).any(|task| is_completion(view, job, task))
}

/// Returns whether the last change to the containers of a service was a rollback.
pub(crate) fn is_rolled_back(service: &Service) -> bool {
    service.history.iter().rfind(|revision| revision.scaled.is_none()).is_some_and(|revision| revision.restores.is_some())
}

/// Returns whether a run of a job is about to start, or has neither ended nor failed once.
pub(crate) fn is_in_first_attempt(view: &View, job: &Service) -> bool {
    let Some(status) = job.job.as_ref().filter(|_| !job.is_restored_job()) else { return false };
    let mut attempts = view.tasks_of_service(job.id).filter(|task| task.spec_version == job.spec_version).peekable();
    let has_ended = |task: &Arc<Task>| task.failures > 0 || task.status.state.is_terminal();
    if attempts.peek().is_none() { status.is_running() || status.cause < job.spec_version.0 } else { !attempts.any(has_ended) }
}

/// Returns a job that has yet to complete for a version of a service.
pub(crate) fn awaited_job<'v>(view: &'v View, service: &Service, spec: &'v ServiceSpec) -> Option<&'v Service> {
    required_jobs(view, spec).find(|job| job.job.is_some() && !has_completed(view, job) && !has_passed(view, service, spec, job))
}

/// Returns a job that was deployed with a revision, never completed in that version, and has returned to an earlier
/// one. That one satisfies the dependency, although it does not do what the revision needs.
pub(crate) fn reverted_job<'v>(view: &'v View, service: &Service, revision: &Revision) -> Option<&'v Service> {
    required_jobs(view, view.spec(service.id, revision.spec_version)?).find(|job| {
        let template_of = |revision: &Revision| view.spec(job.id, revision.spec_version).map(|spec| spec.template().id());
        // The job's revision from the same deploy has the same spec version.
        let Some(deployed) = job.history.iter().rfind(|other| other.spec_version <= revision.spec_version) else { return false };
        let (needed, current) = (template_of(deployed), Some(job.spec.template().id()));
        let past = job.job.iter().flat_map(|status| &status.runs).map(|run| (run.template, run.outcome == JobRun::COMPLETED));
        // A job that was restored without a run has its last one outside its history.
        let last = job.job.iter().filter(|it| it.is_restored).map(|it| (it.template, it.completed >= it.wanted));
        let mut runs = past.chain(last).filter(|(template, _)| *template == needed).peekable();
        needed.is_some()
            && needed != current
            && job.history.iter().any(|earlier| earlier.number < deployed.number && template_of(earlier) == current)
            && runs.peek().is_some()
            && runs.all(|(_, is_complete)| !is_complete)
    })
}

/// Returns whether a version of an autoscaled Compose service starts although the last run of a job has not
/// completed. It must still wake up and follow its load.
pub(crate) fn is_past_job(view: &View, service: &Service, spec: &ServiceSpec, job: &Service) -> bool {
    follows_load(spec) && has_passed(view, service, spec, job)
}

pub(crate) fn follows_load(spec: &ServiceSpec) -> bool {
    spec.compose().is_some() && spec.autoscale().is_some()
}

/// Returns whether the containers of a spec have been free to start. A rollback shows that too, after the revision
/// that it restored has left the history, because one that would wait is refused for a service that follows its load.
fn has_passed(view: &View, service: &Service, spec: &ServiceSpec, job: &Service) -> bool {
    let Some(status) = &job.job else { return false };
    let is_same = |version: Version| view.spec(service.id, version).is_some_and(|other| !needs_restart(other, spec));
    let periods = Vec::from_iter(status.runs.iter().filter_map(|run| completed_period(view, job, status, run)));
    let revisions = service.history.iter().enumerate().filter(|(index, revision)| {
        let replaced = service.history.get(index + 1).map(|next| next.at);
        let overlaps = |period: &Range<Timestamp>| revision.at < period.end && replaced.is_none_or(|at| at >= period.start);
        revision.restores.is_some() && follows_load(spec) && !periods.is_empty() || periods.iter().any(overlaps)
    });
    let free = Vec::from_iter(revisions.map(|(_, revision)| revision));
    // A version that is deployed again after another one needs the job again.
    let is_deployed_again = |since: Version| {
        let mut later = service.history.iter().filter(|revision| revision.spec_version > since);
        later.find(|revision| is_same(revision.spec_version)).is_some_and(|revision| revision.restores.is_none())
    };
    let since = free.iter().rfind(|it| !is_same(it.spec_version) && is_deployed_again(it.spec_version)).map(|it| it.spec_version);
    let was_free = free.iter().any(|revision| is_same(revision.spec_version) && Some(revision.spec_version) > since);
    let is_running = || view.tasks_of_service(service.id).any(|task| task.status.state == TaskState::Running && is_same(task.spec_version));
    was_free || !periods.is_empty() && is_running()
}

/// Returns the time from the completion of a run until the job was changed or started again. That time is empty
/// if the job's histories no longer tell.
fn completed_period(view: &View, job: &Service, status: &JobStatus, run: &JobRun) -> Option<Range<Timestamp>> {
    let superseded = || {
        let mut starts = status.runs.iter().map(|run| (run.iteration, run.started)).chain([(status.iteration, status.started)]);
        let (_, next_run) = starts.find(|(iteration, _)| *iteration == run.iteration + 1)?;
        let mut revisions = job.history.iter().filter_map(|revision| Some((revision.at, view.spec(job.id, revision.spec_version)?)));
        let (_, ran) = revisions.clone().rfind(|(at, _)| *at <= run.started)?;
        let changed = revisions.find(|(at, spec)| *at > run.started && spec.task != ran.task);
        Some(changed.map_or(next_run, |(at, _)| at.min(next_run)))
    };
    (run.outcome == JobRun::COMPLETED).then(|| run.ended..superseded().unwrap_or(run.ended))
}
