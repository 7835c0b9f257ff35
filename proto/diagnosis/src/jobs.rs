//! Diagnoses the runs of a job.

use std::time::Duration;

use cluster_types::alert::Rule;
use cluster_types::{JobRun, JobStatus, ServiceMode, ServiceState};

use crate::exits::{last_failure, with_change_step};
use crate::phrases::{count, duration, time};
use crate::{Attention, Finding, FindingKind, ServiceFacts, Severity, Snapshot};

/// How long after one skipped run a job counts as stuck. After a second skipped run, it does at once.
const SKIP_GRACE: Duration = Duration::from_secs(3_600);
/// The number of unfinished runs in a row that were replaced, after which a job counts as stuck.
const REPLACED_RUNS: usize = 3;

/// Returns the findings about a job. `of_tasks` are those about its tasks.
pub(crate) fn findings(snapshot: &Snapshot, service: &ServiceFacts, mut of_tasks: Vec<Finding>) -> Vec<Finding> {
    let status = &service.service.job.clone().unwrap_or_default();
    if service.state != ServiceState::Running {
        return vec![describe_run(snapshot, service, status)];
    }
    if of_tasks.is_empty() {
        of_tasks.push(describe_run(snapshot, service, status));
    }
    // A run that cannot start is reported with the reason for that.
    let is_blocked = of_tasks.iter().any(|it| matches!(it.kind, FindingKind::Dependency | FindingKind::Unschedulable));
    of_tasks.extend(stuck(snapshot, service, status).filter(|_| !is_blocked || snapshot.serving(service).next().is_some()));
    of_tasks.extend(status.has_failed().then(|| failed(snapshot, service, status)));
    of_tasks
}

fn describe_run(snapshot: &Snapshot, service: &ServiceFacts, status: &JobStatus) -> Finding {
    let name = service.name();
    let report = |kind, severity, summary: String| Finding::new(kind, severity, name, summary);
    let (completed, required) = service.counts.completions;
    let progress = format!("{completed} of {} completed.", count(required, "task"));
    let ended = status.ended.map(|at| snapshot.since(at)).unwrap_or_default();
    let finding = match service.state {
        ServiceState::Failed | ServiceState::FailedScheduled => failed(snapshot, service, status).with_evidence([progress]),
        ServiceState::Completed if status.is_restored => {
            report(FindingKind::Completed, Severity::Ok, format!("A rollback has restored the job {name} without running it."))
                .with_step("run it now", format!("cluster service restart {name}"))
        }
        ServiceState::Running if required == 0 => {
            report(FindingKind::Unschedulable, Severity::Failing, format!("The job {name} cannot run, because no node is suitable."))
        }
        ServiceState::Running => {
            let summary = format!("The job {name} has been running for {}.", snapshot.since(status.started));
            let log_task = snapshot.serving(service).next().map(|task| task.id);
            let retried = last_failure(snapshot, service, |task| task.iteration == status.iteration);
            Finding { log_task, ..report(FindingKind::JobRunning, Severity::Waiting, summary) }
                .with_evidence([progress])
                .with_evidence(retried.map(|failure| format!("A task of this run has failed: {}", failure.summary)))
                .with_step("follow the logs", format!("cluster service logs --follow {name}"))
        }
        ServiceState::Scheduled => {
            let summary = format!("The job {name} is scheduled: its next run is due {}.", snapshot.due(status.next.unwrap_or_default()));
            let last =
                if status.iteration == 0 { "It has not run yet.".to_owned() } else { format!("Its last run completed {ended} ago.") };
            report(FindingKind::JobScheduled, Severity::Ok, summary)
                .with_evidence([last])
                .with_step("run it now", format!("cluster service restart {name}"))
        }
        ServiceState::Completed if required == 0 && service.spec().mode == ServiceMode::GlobalJob => {
            report(FindingKind::Unschedulable, Severity::Failing, format!("The job {name} ran nowhere, because no node was suitable."))
                .with_attention(Attention::Problem)
        }
        ServiceState::Completed => report(FindingKind::Completed, Severity::Ok, format!("The job {name} completed {ended} ago."))
            .with_evidence([progress])
            .with_logs_step(),
        _ => report(FindingKind::Starting, Severity::Waiting, format!("The job {name} has not started yet.")).with_tasks_step(),
    };
    let describe = |(schedule, at): (&cluster_types::Schedule, _)| {
        format!("Its schedule is `{}` ({}), and the next run is at {}.", schedule.cron, schedule.time_zone, time(at))
    };
    finding.with_evidence(service.spec().schedule.as_ref().zip(status.next).map(describe))
}

fn failed(snapshot: &Snapshot, service: &ServiceFacts, status: &JobStatus) -> Finding {
    let (name, run) = (service.name(), status.iteration - u64::from(status.is_running()));
    let opening = match status.next {
        _ if status.is_running() => format!("The job {name} has a new run, but its previous run failed"),
        Some(at) => format!("The last run of the job {name} failed, and the next one is due {}", snapshot.due(at)),
        None => format!("The job {name} failed and will not be retried"),
    };
    let times = status.ended.map(|ended| (status.started, ended));
    let times = times.or_else(|| status.runs.iter().find(|past| past.iteration == run).map(|past| (past.started, past.ended)));
    let exceeded = service.spec().settings.run_timeout.filter(|limit| times.is_some_and(|(started, ended)| ended.since(started) >= *limit));
    let failure = last_failure(snapshot, service, |task| task.iteration == run);
    // Only a limit ends a run before all of its slots have finished, and it may have been changed since.
    let was_cut_short = failure.is_none()
        && !status.is_running()
        && !service.spec().mode.is_global()
        && status.settled.count_to(status.wanted) < status.wanted;
    let exceeded = exceeded.or(times.filter(|_| was_cut_short).map(|(started, ended)| ended.since(started)));
    let has_started = service.tasks().any(|task| task.iteration == run && task.life.ran.is_some());
    let opening = exceeded.iter().fold(opening, |opening, limit| format!("{opening}: it exceeded its time limit of {}", duration(*limit)));
    let finding = match failure {
        Some(failure) => Finding { kind: FindingKind::JobFailed, summary: format!("{opening}: {}", failure.summary), ..failure },
        None if exceeded.is_some() && !has_started => {
            Finding::new(FindingKind::JobFailed, Severity::Failing, name, format!("{opening} before any task had started."))
                .with_step("see what it was waiting for", format!("cluster events --since 1d --until now --filter service={name}"))
        }
        None => Finding::new(FindingKind::JobFailed, Severity::Failing, name, format!("{opening}.")).with_logs_step().with_tasks_step(),
    };
    finding
        .with_rule(Rule::JobFailed, format!("job {name} failed"))
        .with_guided_step("run it again", format!("cluster service restart {name}"))
}

/// Describes a scheduled job whose runs do not end before the next ones are due.
fn stuck(snapshot: &Snapshot, service: &ServiceFacts, status: &JobStatus) -> Option<Finding> {
    let (name, last) = (service.name(), status.runs.last().filter(|_| service.spec().schedule.is_some())?);
    let replaced = status.runs.iter().rev().take_while(|run| run.outcome == JobRun::REPLACED).count();
    let summary = if last.iteration == 0 && (last.ended > last.started || snapshot.now.since(last.started) >= SKIP_GRACE) {
        format!("The job {name} has been running for {}, so its scheduled runs are being skipped.", snapshot.since(status.started))
    } else if replaced >= REPLACED_RUNS {
        format!("The last {replaced} runs of the job {name} were replaced before they had finished.")
    } else {
        return None;
    };
    let finding = Finding::new(FindingKind::JobStuck, Severity::Failing, name, summary)
        .with_rule(Rule::JobFailed, format!("job {name} does not finish before its next run is due"))
        .with_logs_step()
        .with_step("or replace this run with a new one", format!("cluster service restart {name}"));
    Some(with_change_step(finding, service, "or limit the time of a run", "--run-timeout DURATION"))
}
