//! The job orchestrator. A job's tasks run to completion, either a given number of times or once on
//! each eligible node. A job runs once or on a schedule.
//!
//! A run starts when the service is created, when its task spec changes, or when its schedule is
//! due. It ends when every slot has completed or failed permanently. After that no tasks are
//! created, even on nodes that join later. Each task records its run (`iteration`), and tasks of
//! other runs are stopped. `restart` replaces failed tasks, and this module creates all others:
//! each slot from 1 to `total` completes once, lowest first, at most `max_concurrent` at a time. A
//! stopping task counts toward that limit for as long as it may be running, so two runs never
//! overlap.
//!
//! A completion must not be lost when its task is deleted. A completed task therefore keeps its
//! desired state, and is not reaped, until the job status that records it is committed to the log.
//! The status is written as a whole from one view and never regresses, so each slot counts once
//! despite leader changes and lost plans. Completions are recorded in batches: whenever the
//! unrecorded completions outnumber the tasks that may run at once, and at the end of the run. This
//! keeps status writes cheap and the number of tasks small, however large `total` is.

mod run;
mod slot_states;

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::{Change, JobStatus, Service, ServiceId, ServiceMode, ServiceStep, Task, TaskState};

use self::slot_states::JobSlotStates;
use crate::base::constraint;
use crate::base::draft::{Draft, NewTask};
use crate::base::slots::SlotKey;
use crate::base::stale::needs_restart;

/// Reconciles the jobs that changed or whose timer expired. If nodes changed, also reconciles all
/// active global jobs.
pub(crate) fn step(draft: &mut Draft<'_>) {
    let mut due: BTreeSet<ServiceId> = draft.services_due();
    if !draft.nodes_due().is_empty() {
        due.extend(draft.services().filter(|service| is_active_global_job(service)).map(|service| service.id));
    }
    for id in due {
        if let Some(service) = draft.service(id).filter(|service| service.spec.mode.is_job()) {
            advance(draft, &service);
        }
    }
}

fn is_active_global_job(service: &Service) -> bool {
    service.spec.mode == ServiceMode::GlobalJob && service.job.as_ref().is_some_and(JobStatus::is_running)
}

fn advance(draft: &mut Draft<'_>, service: &Service) {
    let survey = JobSlotStates::of(draft, service, &service.job.clone().unwrap_or_default());
    let status = run::next(draft, service, &survey);
    if service.job.as_ref() != Some(&status) {
        draft.push(Change::Service(service.id, ServiceStep::Job(status.clone())));
    }
    if let Some(at) = status.next {
        draft.wake(at, service.id);
    }
    let is_dismissed = stop_obsolete_tasks(draft, service, &status);
    let is_same = !is_dismissed && service.job.as_ref().is_some_and(|job| job.iteration == status.iteration);
    if status.is_running() {
        let survey = if is_same { survey } else { JobSlotStates::of(draft, service, &status) };
        fill(draft, service, &status, &survey);
    }
}

/// Stops tasks that belong to another run, whose result is committed in the job status, or whose
/// slot exceeds `total`. It also stops a scheduled task that still waits with earlier settings, which may be those of
/// an undone release. Returns whether it stopped any.
fn stop_obsolete_tasks(draft: &mut Draft<'_>, service: &Service, status: &JobStatus) -> bool {
    let stored = draft.view.service(service.id).and_then(|service| service.job.clone()).unwrap_or_default();
    let is_booked = |task: &Task| stored.iteration == task.iteration && (stored.ended.is_some() || stored.settled.contains(task.slot));
    let is_beyond = |task: &Task| match service.spec.mode {
        ServiceMode::ReplicatedJob { total, .. } => task.slot > total && !task.status.state.is_terminal(),
        ServiceMode::Replicated { .. } | ServiceMode::Global | ServiceMode::GlobalJob => false,
    };
    let (slots, view) = (draft.slots(service.id), draft.view);
    let is_outdated = |task: &Task| {
        let is_waiting = service.spec.schedule.is_some() && task.status.state < TaskState::Assigned;
        is_waiting && view.spec_of(task).is_some_and(|spec| needs_restart(spec, &service.spec))
    };
    let is_over = |task: &Task| task.iteration != status.iteration || is_booked(task) || is_beyond(task) || is_outdated(task);
    let over: Vec<&Arc<Task>> = slots.tasks().iter().filter(|task| task.should_run() && is_over(task)).collect();
    over.iter().for_each(|task| draft.stop(task));
    !over.is_empty()
}

/// Creates tasks for the slots that have none.
fn fill(draft: &mut Draft<'_>, service: &Service, status: &JobStatus, survey: &JobSlotStates) {
    match service.spec.mode {
        ServiceMode::ReplicatedJob { max_concurrent, total } => {
            let room = max_concurrent.saturating_sub(survey.active_count());
            for slot in vacant_slots(status, survey, total).take(usize::try_from(room).unwrap_or(usize::MAX)).collect::<Vec<_>>() {
                create(draft, service, (status, survey), SlotKey { slot, node: None });
            }
        }
        ServiceMode::GlobalJob => {
            let fits = |place: &SlotKey| !survey.is_occupied(*place);
            let open = draft.nodes().filter(|node| node.is_schedulable() && constraint::is_eligible(node, &service.spec.task.placement));
            for place in open.map(|node| SlotKey { slot: 0, node: Some(node.id) }).filter(fits).collect::<Vec<_>>() {
                create(draft, service, (status, survey), place);
            }
        }
        ServiceMode::Replicated { .. } | ServiceMode::Global => {}
    }
}

/// Returns the slots that have not started or finished, lowest first.
fn vacant_slots<'a>(status: &'a JobStatus, survey: &'a JobSlotStates, total: u64) -> impl Iterator<Item = u64> + 'a {
    let free = move |from: u64| {
        let mut slot = from;
        loop {
            slot = status.settled.first_gap(slot);
            if slot > total {
                return None;
            }
            if !survey.is_occupied(SlotKey { slot, node: None }) {
                return Some(slot);
            }
            slot += 1;
        }
    };
    std::iter::successors(free(1), move |slot| free(slot + 1))
}

/// Creates a task that inherits the slot's failure count, so that a crash loop is still counted
/// when it moves to another node.
fn create(draft: &mut Draft<'_>, service: &Service, (status, survey): (&JobStatus, &JobSlotStates), place: SlotKey) {
    let failures = survey.failures(place);
    draft.create(service, NewTask { slot: place.slot, node: place.node, failures, iteration: status.iteration, ..NewTask::running() });
}

/// The progress of a job's current run, as shown to users.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct JobProgress {
    /// The number of completed tasks.
    pub completed: u64,
    /// The number of running tasks.
    pub running: u64,
    /// The number of tasks that must complete.
    pub wanted: u64,
}

/// Returns the progress of a job's current run, or the result of its last run. Returns `None` if
/// the service is not a job or has no job status yet.
#[must_use]
pub fn job_progress(view: &View, service: &Service) -> Option<JobProgress> {
    let status = service.job.as_ref()?;
    if service.is_restored_job() {
        let wanted = if let ServiceMode::ReplicatedJob { total, .. } = service.spec.mode { total } else { status.wanted };
        return Some(JobProgress { completed: wanted, running: 0, wanted });
    }
    let mut progress = JobProgress { completed: status.completed, running: 0, wanted: status.wanted };
    for task in view.tasks_of_service(service.id).filter(|task| task.should_run() && task.iteration == status.iteration) {
        match task.status.state {
            TaskState::Running => progress.running += 1,
            TaskState::Complete if status.is_running() && !status.settled.contains(task.slot) => progress.completed += 1,
            _ => {}
        }
    }
    Some(progress)
}

#[cfg(test)]
mod tests;
