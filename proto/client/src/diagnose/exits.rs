//! Diagnoses tasks that exited or could not start: how they ended, and whether and when they are
//! restarted.

use std::time::Duration;

use cluster_types::bytes::format_bytes;
use cluster_types::{HealthState, RestartCondition, Task, TaskState, stack_of};

use super::phrases::count;
use super::replicas::{Replica, check_command};
use super::{Finding, FindingKind, Severity, Snapshot, lifecycle};
use crate::ServiceView;

/// How long a container must run after repeated failures before they are no longer reported.
const MIN_STABLE_TIME: Duration = Duration::from_secs(10);
/// The upper limit of that time, which grows with the lifetime of the container that failed last.
const MAX_STABLE_TIME: Duration = Duration::from_secs(600);

/// Returns the task that this one was created to restart. A failure of an earlier revision is
/// irrelevant, unless its restart delay still applies.
pub(super) fn previous_failure<'a>(replica: &Replica<'a>) -> Option<&'a Task> {
    let (task, previous) = (replica.task, *replica.earlier.last()?);
    let is_relevant = is_same_revision(replica, previous) || task.not_before.is_some();
    (task.failures > 0 && has_exited(previous) && is_relevant).then_some(previous)
}

fn is_same_revision(replica: &Replica<'_>, other: &Task) -> bool {
    let revision = |task: &Task| (replica.service.service.revision_of(task.spec_version), task.iteration);
    revision(other) == revision(replica.task)
}

/// Returns whether a task ended without being asked to.
fn has_exited(task: &Task) -> bool {
    matches!(task.status.state, TaskState::Failed | TaskState::Rejected | TaskState::Complete)
}

fn exit_code(task: &Task) -> Option<i32> {
    task.status.container.as_ref()?.exit_code
}

/// Returns the number of consecutive failures before this task. The task's own counter is reset by
/// a container that ran for some time, and the history is limited, so the larger count is used.
fn failure_count(replica: &Replica<'_>) -> u64 {
    let in_history = replica.earlier.iter().rev().take_while(|task| has_exited(task) && is_same_revision(replica, task)).count();
    (in_history as u64).max(replica.task.failures.into())
}

/// Describes a task that has ended or is stopping, and has no replacement or was asked for by name.
pub(super) fn ended(replica: &Replica<'_>) -> Option<Finding> {
    let Replica { snapshot, service, task, .. } = *replica;
    let (spec, state) = (service.spec(), task.status.state);
    if state == TaskState::Complete && lifecycle::may_complete(service) {
        return None;
    }
    if !has_exited(task) {
        let summary = format!("{} is no longer meant to run on {}: its state is {state}.", replica.name(), replica.hostname());
        return Some(replica.report(FindingKind::Stopped, Severity::Ok, summary).with_tasks_step());
    }
    let policy = &spec.task.restart;
    let obstacle = match policy.condition {
        _ if !task.should_run() => {
            let note = format!("For the present state of the service, run `cluster why {}`.", service.name());
            return Some(describe(snapshot, service, task, 1).with_evidence([note]));
        }
        RestartCondition::None => Some("its restart policy is `none`".to_owned()),
        RestartCondition::OnFailure if state == TaskState::Complete => Some("its restart policy is `on-failure`".to_owned()),
        _ if task.not_before.is_some() || policy.max_attempts == 0 => None,
        _ => Some(format!("it has reached its limit of {}", count(policy.max_attempts, "restart"))),
    };
    let Some(obstacle) = obstacle else {
        let due = snapshot.due(task.not_before.unwrap_or_default());
        let finding = describe(snapshot, service, task, failure_count(replica) + 1);
        return Some(finding.with_evidence([format!("The next attempt is due {due}.")]));
    };
    let finding = describe(snapshot, service, task, 1).with_evidence([format!("It will not be restarted, because {obstacle}.")]);
    Some(finding.with_step("start it again", format!("cluster service restart {}", service.name())))
}

/// Describes the failure that a task is a retry of, unless the task has already overcome it.
pub(super) fn restarting(replica: &Replica<'_>) -> Option<Finding> {
    let Replica { snapshot, service, task, .. } = *replica;
    let has_started = task.status.container.as_ref().is_some_and(|container| container.pid.is_some());
    let previous = previous_failure(replica).filter(|previous| !has_started || exit_code(previous).is_some())?;
    let next = match task.not_before {
        Some(at) => format!("The next restart is due {}.", snapshot.due(at)),
        None => "A restart is in progress.".to_owned(),
    };
    Some(describe(snapshot, service, previous, failure_count(replica)).with_evidence([next]))
}

/// Describes a task that is serving between two crashes of a crash loop.
pub(super) fn unstable(replica: &Replica<'_>) -> Option<Finding> {
    let Replica { snapshot, service, task, .. } = *replica;
    let failures = failure_count(replica);
    let previous = previous_failure(replica).filter(|previous| failures > 1 && exit_code(previous).is_some())?;
    // After several quick failures, a task's age is mostly its restart delay.
    let lifetime = if task.failures == 1 { previous.status.at.since(previous.meta.created) } else { Duration::ZERO };
    let is_stable = snapshot.now.since(task.status.at) >= lifetime.saturating_mul(2).clamp(MIN_STABLE_TIME, MAX_STABLE_TIME);
    let was_only_unhealthy = is_unhealthy(previous) && task.failures > 1;
    if is_stable || was_only_unhealthy || lifetime > MAX_STABLE_TIME {
        return None;
    }
    let running = format!("It is running again, but has been for only {}.", snapshot.since(task.status.at));
    Some(describe(snapshot, service, previous, failures).with_evidence([running]))
}

fn is_unhealthy(task: &Task) -> bool {
    task.status.health.as_ref().is_some_and(|health| health.state == HealthState::Unhealthy)
}

/// Describes how a task ended. `failures` counts the consecutive failures, including this one.
pub(super) fn describe(snapshot: &Snapshot, service: &ServiceView, task: &Task, failures: u64) -> Finding {
    let (name, host, is_repeated) = (snapshot.task_name(service, task), snapshot.hostname(task.node), failures > 1);
    let error = snapshot.quote(&task.status.reason());
    let report = |kind, summary: String| Finding::new(kind, Severity::Failing, service.name(), summary);
    let was_oom_killed = task.status.container.as_ref().is_some_and(|container| container.oom_killed);
    let finding = if was_oom_killed && task.status.state == TaskState::Failed {
        let code = exit_code(task).map(|code| format!(" with exit code {code}")).unwrap_or_default();
        let summary = format!("{name} ran out of memory on {host}: the kernel killed it{code}.");
        with_memory_advice(report(FindingKind::OutOfMemory, summary), service)
    } else if is_unhealthy(task) && error.starts_with("unhealthy") {
        let finding =
            report(FindingKind::Unhealthy, format!("{name} was stopped on {host} because it is unhealthy: its health check fails."));
        let check_output = task.status.health.as_ref().map(|health| health.output.clone()).unwrap_or_default();
        Finding { check_output, ..finding }.with_evidence(check_command(&service.spec().task.container.health)).with_logs_step()
    } else if task.status.container.is_none() || task.status.state == TaskState::Rejected {
        with_rejection_advice(report(FindingKind::Rejected, format!("{name} cannot start on {host}: {error}.")), service, &error)
    } else {
        let how = match exit_code(task) {
            Some(code) if error == format!("exit code {code}") => format!("ended with exit code {code}{} on {host}", meaning(code)),
            _ => format!("failed on {host}: {error}"),
        };
        match (is_repeated, exit_code(task)) {
            (true, Some(0)) => report(FindingKind::Crashing, format!("{name} keeps restarting: it {how}.")).with_evidence([
                "The main process must stay in the foreground. A command that is meant to finish should be a job.".to_owned(),
            ]),
            (true, _) => report(FindingKind::Crashing, format!("{name} keeps crashing: it {how}.")),
            (false, _) => report(FindingKind::Exited, format!("{name} {how}.")),
        }
        .with_logs_step()
    };
    let ago = snapshot.since(task.status.at);
    let when = if is_repeated {
        format!("This has happened {failures} times in a row, most recently {ago} ago.")
    } else {
        format!("This happened {ago} ago.")
    };
    let output = task.status.output.clone().unwrap_or_default();
    Finding { output, log_task: task.status.container.as_ref().map(|_| task.id), ..finding }.with_evidence([when])
}

/// Returns the conventional meaning of an exit code, in parentheses.
fn meaning(code: i32) -> &'static str {
    match code {
        126 => " (command not executable)",
        127 => " (command not found)",
        134 => " (SIGABRT)",
        137 => " (SIGKILL)",
        139 => " (SIGSEGV)",
        143 => " (SIGTERM)",
        _ => "",
    }
}

/// Adds the step that changes a service. A service of a stack is changed in its Compose file,
/// because the next deploy would undo `service update`.
pub(super) fn with_change_step(finding: Finding, service: &ServiceView, description: &str, flags: &str) -> Finding {
    match stack_of(&service.spec().labels) {
        Some(_) => finding.with_step(format!("{description} in the Compose file, then deploy"), "cluster deploy"),
        None => finding.with_step(description, format!("cluster service update {flags} {}", service.name())),
    }
}

fn with_memory_advice(finding: Finding, service: &ServiceView) -> Finding {
    match service.spec().task.limits.memory {
        0 => finding
            .with_evidence(["The service has no memory limit of its own.".to_owned()])
            .with_step("see what uses the memory", "cluster top"),
        limit => {
            let finding = finding.with_evidence([format!("Its memory limit is {}.", format_bytes(limit))]);
            with_change_step(finding, service, "raise the memory limit", &format!("--limit-memory {}m", limit.div_ceil(1 << 19)))
        }
    }
}

/// Adds the step that fits a node's error. The error has no code, so this goes by its words.
fn with_rejection_advice(finding: Finding, service: &ServiceView, error: &str) -> Finding {
    let mentions = |words: &[&str]| error.split(|c: char| !c.is_alphanumeric()).any(|word| words.contains(&word));
    if error.starts_with("image ") {
        with_change_step(finding, service, "check the image name", "--image IMAGE")
            .with_step("for a private image, log in", "cluster login REGISTRY")
    } else if mentions(&["mount"]) {
        with_change_step(finding, service, "fix the path on that host, or correct the mount", "--mount-add MOUNT")
    } else if mentions(&["executable"]) {
        with_change_step(finding, service, "correct the command", "--entrypoint COMMAND")
    } else if mentions(&["user", "group"]) {
        with_change_step(finding, service, "set a numeric user ID, or a user that the image has", "--user UID:GID")
    } else if mentions(&["port"]) {
        with_change_step(finding, service, "stop the program that uses the port, or publish another", "--publish-add PORT")
    } else {
        finding.with_tasks_step()
    }
}
