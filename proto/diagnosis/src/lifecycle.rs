//! Diagnoses a service as a whole: its scale, its update, or that it is healthy.

use std::collections::BTreeSet;

use cluster_types::alert::Rule;
use cluster_types::verdict::FaultKind;
use cluster_types::{HealthState, NodeState, ServiceState, Task, TaskState, UpdateCause, UpdateStatus};

use crate::crashes::{MEMORY, MIN_STABLE_TIME, is_recent_crash};
use crate::exits::last_failure;
use crate::phrases::{count, list};
use crate::snapshot::changed_at;
use crate::{Attention, Finding, FindingKind, Focus, Origin, ServiceFacts, Severity, Snapshot, jobs, ports};

/// Returns the findings about a service's tasks, with the state of the service taken into account.
pub(crate) fn of_service(snapshot: &Snapshot, service: &ServiceFacts, of_tasks: Vec<Finding>, available: u64) -> Vec<Finding> {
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
        return jobs::findings(snapshot, service, of_tasks);
    }
    let desired = service.counts.desired;
    if !of_tasks.is_empty() {
        of_tasks
    } else if desired == 0 {
        let last = service.tasks().max_by_key(|task| task.meta.version).and_then(|task| snapshot.node(task.node));
        let lost = last.filter(|node| node.status.state == NodeState::Down);
        let origin = lost.map(|node| Origin::NodeDown(node.description.hostname.clone()));
        let summary = format!("{name} has no tasks, because no node is suitable.");
        vec![Finding { origin, ..Finding::new(FindingKind::Unschedulable, Severity::Failing, name, summary) }]
    } else if available < desired {
        let summary = format!("{name} is missing {}, which the managers have yet to create.", count(desired - available, "task"));
        vec![Finding::new(FindingKind::Starting, Severity::Waiting, name, summary).with_tasks_step()]
    } else {
        Vec::new()
    }
}

fn completed(service: &ServiceFacts) -> impl Iterator<Item = &Task> {
    service.tasks().filter(|task| task.should_run() && task.status.state == TaskState::Complete && service.may_complete())
}

fn slot_count<'a>(tasks: impl Iterator<Item = &'a Task>) -> u64 {
    tasks.map(Task::replica).collect::<BTreeSet<_>>().len() as u64
}

/// States how many replicas are serving, which shows whether a problem is an outage.
pub(crate) fn availability(service: &ServiceFacts, serving: u64) -> Option<String> {
    let (name, desired) = (service.name(), service.counts.desired);
    match serving {
        _ if service.spec().mode.is_job() || desired == 0 => None,
        0 => Some(format!("No replica of {name} is ready.")),
        _ => Some(format!("{name} has {serving} of {} ready.", count(desired, "replica"))),
    }
}

/// Describes a service or task about which there is no other finding.
pub(crate) fn healthy(snapshot: &Snapshot, service: &ServiceFacts, focus: &Focus) -> Finding {
    let name = service.name();
    let report = |kind, summary: String| Finding::new(kind, Severity::Ok, name, summary);
    if let Some(task) = service.tasks().find(|task| *focus == Focus::Task(task.id)) {
        let (task_name, host, since) = (snapshot.task_name(service, task), snapshot.hostname(task.node), snapshot.since(task.status.at));
        return match task.status.state {
            TaskState::Complete => report(FindingKind::Completed, format!("{task_name} completed on {host} {since} ago.")),
            _ => report(FindingKind::Healthy, format!("{task_name} has been running on {host} for {since}.")),
        };
    }
    let (serving, finished) = (slot_count(snapshot.serving(service)), slot_count(completed(service)));
    let summary = match (serving, finished) {
        (0, _) => return report(FindingKind::Completed, format!("{name} has completed: it exited with code 0.")).with_logs_step(),
        (1, 0) => format!("The only replica is running. No problem was found with {name}."),
        (_, 0) => format!("All {serving} replicas are running. No problem was found with {name}."),
        _ => format!("{name} has {} running, and {finished} completed.", count(serving, "replica")),
    };
    let hosts: BTreeSet<&str> = snapshot.serving(service).map(|task| snapshot.hostname(task.node)).collect();
    let frozen = snapshot.is_frozen(service).then(|| "It is asleep, and the next connection wakes it.".to_owned());
    let evidence = [format!("It runs on {}.", list(hosts))].into_iter().chain(frozen);
    report(FindingKind::Healthy, summary).with_evidence(evidence.chain(ports::describe_targets(snapshot, service, focus)))
}

/// Describes the service's update, unless it has completed.
pub(crate) fn update(snapshot: &Snapshot, service: &ServiceFacts) -> Option<Finding> {
    if let Some(finding) = failed_probation(snapshot, service).or_else(|| unexplained_failure(snapshot, service)) {
        return Some(finding);
    }
    let (name, update) = (service.name(), service.service.update.as_ref()?);
    let report = |kind, severity, summary: String| Finding::new(kind, severity, name, summary);
    let (noun, detail) = (if update.state.is_rollback() { "rollback" } else { "update" }, snapshot.quote(update.detail()));
    let version = if update.state.is_rollback() { "earlier" } else { "new" };
    let progress = format!("{} of {} run the {version} version.", service.updated, count(service.counts.desired, "replica"));
    let (rollback, resume) = (service.rollback_command(), format!("cluster rollout resume {name}"));
    let is_by_user = service.service.update_cause() == Some(UpdateCause::User);
    let finding = match service.state {
        ServiceState::Paused | ServiceState::RollbackPaused if is_by_user => {
            report(FindingKind::UpdatePaused, Severity::Waiting, format!("The {noun} of {name} was paused by a user."))
                .with_step("resume it", resume)
        }
        ServiceState::Paused | ServiceState::RollbackPaused => {
            let finding = report(FindingKind::UpdatePaused, Severity::Failing, format!("The {noun} of {name} is paused: {detail}."));
            let finding = as_failed_update(finding, snapshot, service, "is paused");
            // The judge itself resumes an update whose replicas work.
            match service.spec().release_policy().is_none() && is_safe_to_resume(snapshot, service) {
                true => finding.with_step("resume it", resume),
                false if update.state.is_rollback() => finding
                    .with_guided_step("remove the cause, then resume it", resume)
                    .with_guided_step("or choose another revision for `rollback --to`", format!("cluster service history {name}")),
                false => finding.with_step("return to the previous version", rollback).with_step("or resume the update", resume),
            }
        }
        ServiceState::Canary if service.tasks().all(|task| !task.should_run() || task.spec_version <= update.base) => {
            let summary = format!("The update of {name} is waiting for promotion, but scaling down has removed its canaries.");
            let replicas = service.counts.desired.max(1) + 1;
            report(FindingKind::Canary, Severity::Waiting, summary)
                .with_step("add a replica, which becomes a canary", format!("cluster service scale {name}={replicas}"))
                .with_step("or return to the previous version", rollback)
        }
        ServiceState::Canary => {
            report(FindingKind::Canary, Severity::Waiting, format!("The update of {name} is in its canary phase: {detail}."))
                .with_step("update the other replicas", format!("cluster rollout promote {name}"))
                .with_step("or return to the previous version", rollback)
        }
        ServiceState::RollingBack if !is_by_user => {
            let finding = report(FindingKind::Updating, Severity::Waiting, format!("The update of {name} failed: {detail}."));
            as_failed_update(finding, snapshot, service, "is being rolled back")
                .with_step("follow it", format!("cluster rollout status {name}"))
        }
        ServiceState::Updating | ServiceState::RollingBack => {
            let summary = format!("The {noun} of {name} has been in progress for {}.", snapshot.since(update.started));
            report(FindingKind::Updating, Severity::Waiting, summary)
                .with_evidence((!detail.is_empty()).then(|| format!("Its status is: {detail}.")))
                .with_step("follow it", format!("cluster rollout status {name}"))
        }
        _ if update.state.is_rollback() => return Some(rolled_back(snapshot, service, update)),
        _ => return None,
    };
    Some(finding.with_evidence([progress]))
}

/// Describes a version that has failed after it had begun to serve, and that the leader does not undo.
fn failed_probation(snapshot: &Snapshot, service: &ServiceFacts) -> Option<Finding> {
    let judgment = service.service.current_judgment().filter(|judgment| judgment.stays)?;
    let fault = judgment.verdict.fault().filter(|fault| fault.kind == FaultKind::Probation)?;
    let name = service.name();
    let summary = format!("The last update of {name} has failed, and is still in effect: {}.", snapshot.quote(&fault.reason));
    let finding = Finding::new(FindingKind::UpdatePaused, Severity::Failing, name, summary);
    let mut finding = as_failed_update(finding, snapshot, service, "is still in effect");
    if let Some((stack, number)) = service.released_with.as_ref().zip(judgment.release) {
        finding = finding.with_evidence([format!("`cluster history -p {stack} {number}` says why it was not undone.")]);
    }
    Some(
        finding
            .with_step("return to the previous version", service.rollback_command())
            .with_step("or give this one another chance", format!("cluster service restart {name}")),
    )
}

/// Describes a version whose containers fail for a cause that may be outside of it. A lack of nodes has its own finding.
fn unexplained_failure(snapshot: &Snapshot, service: &ServiceFacts) -> Option<Finding> {
    let judgment = service.service.current_judgment().filter(|judgment| judgment.stays && !service.spec().mode.is_job())?;
    let lacks_node = service.tasks().any(|task| task.should_run() && task.status.placement_error().is_some());
    let fault = judgment.verdict.fault().filter(|fault| fault.kind == FaultKind::Interruption && !lacks_node)?;
    let name = service.name();
    let summary = format!("The last update of {name} does not work yet: {}.", snapshot.quote(&fault.reason));
    let finding = Finding::new(FindingKind::UpdatePaused, Severity::Failing, name, summary);
    Some(
        as_failed_update(finding, snapshot, service, "is waiting for its cause to end")
            .with_step("see what its containers lack", format!("cluster service logs {name}"))
            .with_guided_step("or give the update up", service.rollback_command()),
    )
}

fn rolled_back(snapshot: &Snapshot, service: &ServiceFacts, update: &UpdateStatus) -> Finding {
    let (name, stored) = (service.name(), &service.service);
    let revision = stored.history.iter().rfind(|revision| revision.restores.is_some());
    let reason = revision.map(|revision| snapshot.quote(&revision.author.message)).filter(|reason| !reason.is_empty());
    let reason = reason.map(|reason| format!(": {reason}")).unwrap_or_default();
    let summary = format!("The last update of {name} was rolled back {} ago{reason}.", snapshot.since(update.started));
    let restored =
        revision.and_then(|revision| revision.restores).map(|number| format!("It runs the settings of revision {number} again."));
    let finding =
        as_failed_update(Finding::new(FindingKind::RolledBack, Severity::Ok, name, summary), snapshot, service, "was rolled back");
    // A rollback that a user has started is not a problem.
    let is_news = stored.history.last().is_some_and(|last| last.author.is_automatic_rollback() && snapshot.now.since(last.at) < MEMORY);
    let finding = finding.with_attention(if is_news { Attention::Alert } else { Attention::None });
    match &service.undone_in {
        Some(stack) => finding.with_guided_step("list the releases", format!("cluster history -p {stack}")),
        None => finding.with_evidence(restored).with_guided_step("list the revisions", format!("cluster service history {name}")),
    }
}

/// Makes a finding the problem of a failed update, and adds the output of the task that failed.
fn as_failed_update(finding: Finding, snapshot: &Snapshot, service: &ServiceFacts, outcome: &str) -> Finding {
    let stored = &service.service;
    let undone = stored.update.as_ref().filter(|update| update.state.is_rollback()).map(|update| update.base);
    let revision = stored.revision_of(undone.unwrap_or(stored.spec_version));
    let is_of_update = |task: &Task| stored.revision_of(task.spec_version) >= revision;
    let judged = stored.judgment.as_ref().and_then(|it| it.verdict.fault().or(it.left.as_ref().and_then(|left| left.fault.as_ref())));
    let judged = judged.map(|fault| fault.output.clone()).unwrap_or_default();
    let output = last_failure(snapshot, service, is_of_update).map(|failure| failure.output).filter(|it| !it.is_empty()).unwrap_or(judged);
    let checks = service.tasks().filter(|task| is_of_update(task)).filter_map(|task| task.status.health.as_ref());
    let check = checks.filter(|health| health.state == HealthState::Unhealthy || !health.ready).last();
    let attention = if service.spec().mode.tasks() == Some(0) { Attention::None } else { Attention::Alert };
    Finding { output, check_output: check.map(|health| health.output.clone()).unwrap_or_default(), attention, ..finding }
        .with_rule(Rule::UpdateFailed, format!("the update of service {} failed and {outcome}", service.name()))
}

/// Returns whether all replicas serve, and one has the current revision. A revision that has crashed lately
/// may only be between two crashes, so it must not spread to other replicas.
fn is_safe_to_resume(snapshot: &Snapshot, service: &ServiceFacts) -> bool {
    let (old, new): (Vec<_>, Vec<_>) = snapshot.serving(service).partition(|task| service.outdated.contains(&task.spec_version));
    let is_stable = |task: &&Task| task.failures == 0 || snapshot.now.since(changed_at(task)) >= MIN_STABLE_TIME;
    let has_crashed = service.tasks().any(|task| is_recent_crash(snapshot, service, task));
    slot_count(snapshot.serving(service).filter(|task| !has_crashed || is_stable(task))) == service.counts.desired
        && !new.is_empty()
        && (old.is_empty() || !has_crashed)
}
