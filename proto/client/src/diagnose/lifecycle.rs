//! Diagnoses a service as a whole: its scale, its update, the runs of a job, or that it is healthy.

use std::collections::BTreeSet;

use cluster_types::{JobStatus, ServiceMode, ServiceState, Task, TaskState, UpdateStatus};

use super::phrases::{count, list};
use super::{Finding, FindingKind, Focus, Severity, Snapshot, exits};
use crate::{ServiceView, rfc3339};

/// Returns the findings about a service's tasks, with the state of the service taken into account.
pub(super) fn of_service(snapshot: &Snapshot, service: &ServiceView, of_tasks: Vec<Finding>) -> Vec<Finding> {
    let (name, mode) = (service.name(), service.spec().mode);
    if mode.tasks() == Some(0) && service.spec().starts_on_request() {
        return vec![Finding::new(
            FindingKind::ScaledToZero,
            Severity::Ok,
            name,
            format!("{name} is asleep, and the next request starts it."),
        )];
    }
    if mode.tasks() == Some(0) {
        let finding =
            Finding::new(FindingKind::ScaledToZero, Severity::Ok, name, format!("{name} is scaled to zero, so nothing is running."));
        return vec![finding.with_step("start it", format!("cluster service scale {name}=1"))];
    }
    if mode.is_job() {
        return job(snapshot, service, of_tasks);
    }
    let (settled, desired) = (settled_slots(snapshot, service), service.desired_tasks());
    if !of_tasks.is_empty() {
        of_tasks
    } else if desired == 0 {
        vec![Finding::new(
            FindingKind::Unschedulable,
            Severity::Failing,
            name,
            format!("{name} has no tasks, because no node is suitable."),
        )]
    } else if settled < desired {
        let summary = format!("{name} is missing {}, which the managers have yet to create.", count(desired - settled, "task"));
        vec![Finding::new(FindingKind::Starting, Severity::Waiting, name, summary).with_tasks_step()]
    } else {
        Vec::new()
    }
}

/// Returns the number of slots with a task that is serving or has completed.
fn settled_slots(snapshot: &Snapshot, service: &ServiceView) -> u64 {
    slot_count(snapshot.serving(service).chain(completed(snapshot, service)))
}

/// Returns whether a task of this service that exits with 0 has done its work.
pub(super) fn may_complete(service: &ServiceView) -> bool {
    service.spec().mode.is_job() || service.spec().may_complete() || service.state() == ServiceState::Completed
}

fn completed<'a>(snapshot: &'a Snapshot, service: &'a ServiceView) -> impl Iterator<Item = &'a Task> {
    snapshot.tasks_of(service).filter(|task| task.should_run() && task.status.state == TaskState::Complete && may_complete(service))
}

fn slot_count<'a>(tasks: impl Iterator<Item = &'a Task>) -> u64 {
    tasks.map(|task| (task.slot, task.node.filter(|_| task.slot == 0))).collect::<BTreeSet<_>>().len() as u64
}

/// States how many replicas are serving, which shows whether a problem is an outage.
pub(super) fn availability(snapshot: &Snapshot, service: &ServiceView) -> Option<String> {
    let (name, serving, desired) = (service.name(), slot_count(snapshot.serving(service)), service.desired_tasks());
    match serving {
        _ if service.spec().mode.is_job() || desired == 0 => None,
        0 => Some(format!("No replica of {name} is ready.")),
        _ => Some(format!("{name} has {serving} of {} ready.", count(desired, "replica"))),
    }
}

/// Describes a service or task about which there is no other finding.
pub(super) fn healthy(snapshot: &Snapshot, service: &ServiceView, focus: &Focus) -> Finding {
    let name = service.name();
    let report = |kind, summary: String| Finding::new(kind, Severity::Ok, name, summary);
    if let Some(task) = snapshot.tasks_of(service).find(|task| *focus == Focus::Task(task.id)) {
        let (task_name, host, since) = (snapshot.task_name(service, task), snapshot.hostname(task.node), snapshot.since(task.status.at));
        return match task.status.state {
            TaskState::Complete => report(FindingKind::Completed, format!("{task_name} completed on {host} {since} ago.")),
            _ => report(FindingKind::Healthy, format!("{task_name} has been running on {host} for {since}.")),
        };
    }
    let (serving, finished) = (slot_count(snapshot.serving(service)), slot_count(completed(snapshot, service)));
    let summary = match (serving, finished) {
        (0, _) => return report(FindingKind::Completed, format!("{name} has completed: it exited with code 0.")).with_logs_step(),
        (1, 0) => format!("The only replica is running. No problem was found with {name}."),
        (_, 0) => format!("All {serving} replicas are running. No problem was found with {name}."),
        _ => format!("{name} has {} running, and {finished} completed.", count(serving, "replica")),
    };
    let hosts: BTreeSet<&str> = snapshot.serving(service).map(|task| snapshot.hostname(task.node)).collect();
    report(FindingKind::Healthy, summary).with_evidence([format!("It runs on {}.", list(hosts))])
}

fn job(snapshot: &Snapshot, service: &ServiceView, of_tasks: Vec<Finding>) -> Vec<Finding> {
    let (name, status) = (service.name(), service.service.job.clone().unwrap_or_default());
    let report = |kind, severity, summary: String| Finding::new(kind, severity, name, summary);
    let (completed, required) = service.completions;
    let progress = format!("{completed} of {} completed.", count(required, "task"));
    let ended = status.ended.map(|at| snapshot.since(at)).unwrap_or_default();
    let finding = match service.state() {
        ServiceState::Failed | ServiceState::FailedScheduled => failed_job(snapshot, service, &status).with_evidence([progress]),
        ServiceState::Running if !of_tasks.is_empty() => return of_tasks,
        ServiceState::Running => {
            let summary = format!("The job {name} has been running for {}.", snapshot.since(status.started));
            let log_task = snapshot.serving(service).next().map(|task| task.id);
            Finding { log_task, ..report(FindingKind::JobRunning, Severity::Waiting, summary) }
                .with_evidence([progress])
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
        }
        ServiceState::Completed => report(FindingKind::Completed, Severity::Ok, format!("The job {name} completed {ended} ago."))
            .with_evidence([progress])
            .with_logs_step(),
        _ => report(FindingKind::Starting, Severity::Waiting, format!("The job {name} has not started yet.")).with_tasks_step(),
    };
    let describe = |(schedule, at): (&cluster_types::Schedule, _)| {
        format!("Its schedule is `{}` ({}), and the next run is at {}.", schedule.cron, schedule.time_zone, rfc3339(at))
    };
    vec![finding.with_evidence(service.spec().schedule.as_ref().zip(status.next).map(describe))]
}

fn failed_job(snapshot: &Snapshot, service: &ServiceView, status: &JobStatus) -> Finding {
    let name = service.name();
    let opening = match status.next {
        Some(at) => format!("The last run of the job {name} failed, and the next one is due {}", snapshot.due(at)),
        None => format!("The job {name} failed and will not be retried"),
    };
    let finding = match last_failure(snapshot, service, |task| task.iteration == status.iteration) {
        Some(failure) => Finding { kind: FindingKind::JobFailed, summary: format!("{opening}: {}", failure.summary), ..failure },
        None => Finding::new(FindingKind::JobFailed, Severity::Failing, name, format!("{opening}.")).with_tasks_step(),
    };
    finding.with_step("run it again", format!("cluster service restart {name}"))
}

fn last_failure(snapshot: &Snapshot, service: &ServiceView, includes: impl Fn(&Task) -> bool) -> Option<Finding> {
    let failed = snapshot.tasks_of(service).filter(|task| matches!(task.status.state, TaskState::Failed | TaskState::Rejected));
    let last = failed.filter(|task| includes(task)).max_by_key(|task| (task.meta.version, task.id))?;
    Some(exits::describe(snapshot, service, last, 1))
}

/// Describes the service's update, unless it has completed.
pub(super) fn update(snapshot: &Snapshot, service: &ServiceView) -> Option<Finding> {
    let (name, update) = (service.name(), service.service.update.as_ref()?);
    let report = |kind, severity, summary: String| Finding::new(kind, severity, name, summary);
    let (noun, detail) = (if update.state.is_rollback() { "rollback" } else { "update" }, snapshot.quote(update.detail()));
    let progress = format!("{} of {} run the target revision.", service.updated, count(service.desired_tasks(), "replica"));
    let (rollback, resume) = (format!("cluster service rollback {name}"), format!("cluster rollout resume {name}"));
    let finding = match service.state() {
        ServiceState::Paused | ServiceState::RollbackPaused if detail == "by a user" => {
            report(FindingKind::UpdatePaused, Severity::Waiting, format!("The {noun} of {name} was paused by a user."))
                .with_step("resume it", resume)
        }
        ServiceState::Paused => report(FindingKind::UpdatePaused, Severity::Failing, format!("The update of {name} is paused: {detail}."))
            .with_step("return to the previous revision", rollback)
            .with_step("or resume the update", resume),
        ServiceState::RollbackPaused => {
            report(FindingKind::UpdatePaused, Severity::Failing, format!("The rollback of {name} is paused: {detail}."))
                .with_step("resume it", resume)
        }
        ServiceState::Canary => {
            report(FindingKind::Canary, Severity::Waiting, format!("The update of {name} is in its canary phase: {detail}."))
                .with_step("update the other replicas", format!("cluster rollout promote {name}"))
                .with_step("or return to the previous revision", rollback)
        }
        ServiceState::Updating | ServiceState::RollingBack => {
            let summary = format!("The {noun} of {name} has been in progress for {}.", snapshot.since(update.started));
            report(FindingKind::Updating, Severity::Waiting, summary)
                .with_evidence((!detail.is_empty()).then(|| format!("Its status is: {detail}.")))
                .with_step("follow it", format!("cluster rollout status {name}"))
        }
        ServiceState::RolledBack => return Some(rolled_back(snapshot, service, update)),
        _ => return None,
    };
    Some(finding.with_evidence([progress]))
}

fn rolled_back(snapshot: &Snapshot, service: &ServiceView, update: &UpdateStatus) -> Finding {
    let (name, stored) = (service.name(), &service.service);
    let revision = stored.history.iter().rfind(|revision| revision.restores.is_some());
    let reason = revision.map(|revision| snapshot.quote(&revision.author.message)).filter(|reason| !reason.is_empty());
    let reason = reason.map(|reason| format!(": {reason}")).unwrap_or_default();
    let summary = format!("The last update of {name} was rolled back {} ago{reason}.", snapshot.since(update.started));
    let restored =
        revision.and_then(|revision| revision.restores).map(|number| format!("It runs the settings of revision {number} again."));
    let failure = last_failure(snapshot, service, |task| stored.revision_of(task.spec_version) == stored.revision_of(update.base));
    let (output, check_output) = failure.map(|failure| (failure.output, failure.check_output)).unwrap_or_default();
    Finding { output, check_output, ..Finding::new(FindingKind::RolledBack, Severity::Ok, name, summary) }
        .with_evidence(restored)
        .with_step("list the revisions", format!("cluster service history {name}"))
}
