//! The life cycle of a job's runs: starting a run, recording its progress, ending it and keeping
//! its history.
//!
//! A scheduled job does not run on creation, and a spec change takes effect at the next run unless
//! it is forced. Occurrences missed while there was no leader trigger one run as soon as a leader
//! is elected, however late. The next occurrence is computed from the later of the current time and
//! the due time, so a clock that goes backward repeats no run.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_types::{
    Availability, JobRun, JobStatus, Node, NodeState, ObjectKey, OverlapPolicy, Service, ServiceMode, ServiceSpec, Timestamp, Version,
    limits,
};

use super::slot_states::{JobSlotStates, count};
use crate::base::constraint;
use crate::base::cron::CronSchedule;
use crate::base::draft::Draft;
use crate::base::slots::SlotKey;

/// The outcome of a skipped run. It is stored in the job status and compared later, so the text
/// must not change.
const SKIPPED_OUTCOME: &str = "left out";

/// Returns the job status after this pass.
pub(super) fn next(draft: &mut Draft<'_>, service: &Service, survey: &JobSlotStates) -> JobStatus {
    let mut status = service.job.clone().unwrap_or_default();
    if status.is_running() {
        update_progress(draft, service, survey, &mut status);
    }
    let before = service.job.as_ref().and_then(|job| draft.view.spec(service.id, Version(job.cause))).cloned();
    let asked = spec_requires_run(service, before.as_ref());
    let schedule = service.spec.schedule.as_ref();
    if before.is_none_or(|before| before.schedule.as_ref() != schedule) {
        status.next = schedule.and_then(|schedule| CronSchedule::next(schedule, draft.now));
    }
    status.cause = service.spec_version.0;
    let due = status.next.filter(|at| *at <= draft.now);
    if let Some(at) = due {
        status.next = schedule.and_then(|schedule| CronSchedule::next(schedule, draft.now.max(at)));
    }
    let replaces = schedule.is_some_and(|schedule| schedule.overlap == OverlapPolicy::Replace);
    if asked || (due.is_some() && (replaces || !status.is_running())) {
        return begin(draft, service, survey, status);
    }
    if let Some(at) = due {
        skip_run(draft, service, &mut status, at);
    }
    status
}

/// Returns whether the spec requires a new run. An unscheduled job runs when it is created and when
/// its task spec changes. A scheduled job runs early only if the update is forced. `before` is the
/// last spec that was evaluated.
fn spec_requires_run(service: &Service, before: Option<&Arc<ServiceSpec>>) -> bool {
    let task = &service.spec.task;
    match (&service.spec.schedule, before) {
        (None, before) => {
            let is_first = service.job.as_ref().is_none_or(|job| job.iteration == 0 && !job.is_restored);
            is_first || before.is_none_or(|before| before.task != *task)
        }
        (Some(_), before) => before.is_some_and(|before| before.task.force_update != task.force_update),
    }
}

/// Records finished slots when a batch is due, and ends the run when no work or no time is left.
fn update_progress(draft: &mut Draft<'_>, service: &Service, survey: &JobSlotStates, status: &mut JobStatus) {
    status.wanted = required_completions(draft, service, survey);
    status.has_started |= survey.has_started;
    let deadline = service.spec.settings.run_timeout.map(|limit| status.started.plus(limit));
    let is_late = deadline.is_some_and(|at| at <= draft.now);
    let is_over = match service.spec.mode {
        ServiceMode::ReplicatedJob { max_concurrent, total } => record_finished_slots(survey, status, (max_concurrent, total), is_late),
        ServiceMode::GlobalJob => {
            let ended = |place: &SlotKey| survey.completed.contains(place) || survey.failed.contains(place);
            survey.busy.is_empty() && survey.has_ended() && expected_nodes(draft, service).iter().all(ended)
        }
        ServiceMode::Replicated { .. } | ServiceMode::Global => false,
    };
    if is_over || is_late {
        status.ended = Some(draft.now);
        if service.spec.mode == ServiceMode::GlobalJob {
            status.completed = count(survey.completed.iter());
        }
        let text = format!("run {} {}: {} of {}", status.iteration, outcome(status), status.completed, status.wanted);
        draft.note(ObjectKey::Service(service.id), text);
    } else if let Some(at) = deadline {
        draft.wake(at, service.id);
    }
}

/// Records finished slots in the status if a batch is due or the run is over. Returns whether all
/// slots have finished.
fn record_finished_slots(survey: &JobSlotStates, status: &mut JobStatus, (max_concurrent, total): (u64, u64), is_late: bool) -> bool {
    let ended: Vec<&SlotKey> = survey.completed.union(&survey.failed).collect();
    let counted = ended.iter().filter(|place| place.slot <= total);
    let is_over = status.settled.count_to(total).saturating_add(count(counted)) >= total;
    if is_over || is_late || count(ended.iter()) > max_concurrent.max(u64::try_from(limits::JOB_TASK_HISTORY).unwrap_or(u64::MAX)) {
        ended.iter().for_each(|place| status.settled.insert(place.slot));
        status.completed = status.completed.saturating_add(count(survey.completed.iter()));
    }
    is_over
}

/// Returns the number of tasks that must complete. For a global job this includes completed and
/// active tasks on nodes that no longer accept tasks.
fn required_completions(draft: &Draft<'_>, service: &Service, survey: &JobSlotStates) -> u64 {
    match service.spec.mode {
        ServiceMode::ReplicatedJob { total, .. } => total,
        ServiceMode::GlobalJob => count((&(&expected_nodes(draft, service) | &survey.completed) | &survey.busy).iter()),
        ServiceMode::Replicated { .. } | ServiceMode::Global => 0,
    }
}

/// Returns the nodes on which a global job must complete. This includes disconnected nodes, but not
/// nodes that are down, paused or drained.
fn expected_nodes(draft: &Draft<'_>, service: &Service) -> BTreeSet<SlotKey> {
    let there = |node: &&Arc<Node>| node.spec.availability == Availability::Active && node.status.state != NodeState::Down;
    let fits = |node: &&Arc<Node>| constraint::is_eligible(node, &service.spec.task.placement);
    draft.nodes().filter(there).filter(fits).map(|node| SlotKey { slot: 0, node: Some(node.id) }).collect()
}

fn outcome(status: &JobStatus) -> &'static str {
    match status.ended {
        None => JobRun::REPLACED,
        Some(_) if status.completed >= status.wanted => JobRun::COMPLETED,
        Some(_) => "failed",
    }
}

/// Starts the next run and adds the previous run to the history.
fn begin(draft: &mut Draft<'_>, service: &Service, survey: &JobSlotStates, mut status: JobStatus) -> JobStatus {
    if status.iteration > 0 {
        if status.is_running() {
            status.completed = status.completed.saturating_add(count(survey.completed.iter()));
        }
        let past = JobRun {
            iteration: status.iteration,
            started: status.started,
            ended: status.ended.unwrap_or(draft.now),
            completed: status.completed,
            wanted: status.wanted,
            outcome: outcome(&status).to_owned(),
            template: status.template,
            has_started: status.has_started,
        };
        push_history(&mut status.runs, past);
    }
    if let Some(limit) = service.spec.settings.run_timeout {
        draft.wake(draft.now.plus(limit), service.id);
    }
    let iteration = status.iteration.saturating_add(1);
    draft.note(ObjectKey::Service(service.id), format!("run {iteration} started"));
    JobStatus {
        iteration,
        started: draft.now,
        ended: None,
        wanted: required_completions(draft, service, &JobSlotStates::default()),
        completed: 0,
        settled: cluster_types::SlotRanges::default(),
        is_restored: false,
        template: Some(service.spec.template().id()),
        has_started: false,
        ..status
    }
}

/// Records a skipped run. Consecutive skipped runs share one entry, so that they do not push real
/// runs out of the history.
fn skip_run(draft: &mut Draft<'_>, service: &Service, status: &mut JobStatus, at: Timestamp) {
    draft.note(ObjectKey::Service(service.id), format!("skipped a scheduled run: run {} is still in progress", status.iteration));
    match status.runs.last_mut().filter(|run| run.outcome == SKIPPED_OUTCOME) {
        Some(last) => last.ended = at,
        None => {
            let (iteration, wanted) = (0, required_completions(draft, service, &JobSlotStates::default()));
            push_history(
                &mut status.runs,
                JobRun {
                    iteration,
                    started: at,
                    ended: at,
                    completed: 0,
                    wanted,
                    outcome: SKIPPED_OUTCOME.to_owned(),
                    template: None,
                    has_started: false,
                },
            );
        }
    }
}

/// The last run that completed stays, because it tells which versions of the dependent services may start.
fn push_history(runs: &mut Vec<JobRun>, run: JobRun) {
    runs.push(run);
    if runs.len() > limits::JOB_RUN_HISTORY {
        let last_completed = runs.iter().rposition(|run| run.outcome == JobRun::COMPLETED);
        runs.remove(usize::from(last_completed == Some(0)));
    }
}
