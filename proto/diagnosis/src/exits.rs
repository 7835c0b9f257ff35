//! Diagnoses tasks that exited or could not start: how they ended, and whether and when they are
//! restarted.

use cluster_types::alert::Rule;
use cluster_types::bytes::format_bytes;
use cluster_types::{Cause, RestartCondition, Task, TaskState, stack_of};

use crate::crashes::is_recent_crash;
use crate::phrases::count;
use crate::replicas::{Replica, check_command};
use crate::snapshot::changed_at;
use crate::{Attention, Finding, FindingKind, ServiceFacts, Severity, Snapshot};

/// Returns the task that this one was created to restart. A failure of an earlier revision is
/// irrelevant, unless its restart delay still applies.
pub(crate) fn previous_failure<'a>(replica: &Replica<'a>) -> Option<&'a Task> {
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
pub(crate) fn ended(replica: &Replica<'_>) -> Option<Finding> {
    let Replica { snapshot, service, task, .. } = *replica;
    let (spec, state) = (service.spec(), task.status.state);
    if state == TaskState::Complete && service.may_complete() {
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
            return Some(describe(snapshot, service, task).with_evidence([note]));
        }
        RestartCondition::None => Some("its restart policy is `none`".to_owned()),
        RestartCondition::OnFailure if state == TaskState::Complete => Some("its restart policy is `on-failure`".to_owned()),
        _ if task.not_before.is_some() || policy.max_attempts == 0 => None,
        _ => Some(format!("it has reached its limit of {}", count(policy.max_attempts, "restart"))),
    };
    let Some(obstacle) = obstacle else {
        let due = snapshot.due(task.not_before.unwrap_or_default());
        let finding = describe_repeated(replica, task, failure_count(replica) + 1);
        return Some(finding.with_evidence([format!("The next attempt is due {due}.")]));
    };
    let finding = describe(snapshot, service, task).with_detail(format!("It will not be restarted, because {obstacle}."));
    Some(finding.with_step("start it again", format!("cluster service restart {}", service.name())))
}

/// Describes the failure that a task is a retry of, unless the task has already overcome it.
pub(crate) fn restarting(replica: &Replica<'_>) -> Option<Finding> {
    let Replica { snapshot, task, .. } = *replica;
    let has_started = task.status.container.as_ref().is_some_and(|container| container.pid.is_some());
    let previous = previous_failure(replica).filter(|previous| !has_started || exit_code(previous).is_some())?;
    let next = match task.not_before {
        Some(at) => format!("The next restart is due {}.", snapshot.due(at)),
        None => "A restart is in progress.".to_owned(),
    };
    Some(describe_repeated(replica, previous, failure_count(replica)).with_evidence([next]))
}

/// Describes a task that is serving between two crashes of a loop, or soon after an out-of-memory kill.
pub(crate) fn unstable(replica: &Replica<'_>) -> Option<Finding> {
    let Replica { snapshot, service, task, crashes, .. } = *replica;
    let is_looping = crashes.is_loop && snapshot.now.since(changed_at(task)) < crashes.stable_time;
    let matters = |crash: &&&Task| is_recent_crash(snapshot, service, crash) && (is_looping || was_oom_killed(crash));
    let finding = describe_repeated(replica, replica.earlier.iter().rfind(matters)?, failure_count(replica));
    let attention = if finding.reported_as.is_some() { Attention::Alert } else { Attention::Problem };
    let running = format!("It is running again, but has been for only {}.", snapshot.since(changed_at(task)));
    let finding = Finding { blocks_success: is_looping && !crashes.is_excused, ..finding };
    Some(finding.with_attention(attention).with_evidence([running]))
}

fn was_oom_killed(task: &Task) -> bool {
    task.status.state == TaskState::Failed && task.status.container.as_ref().is_some_and(|container| container.oom_killed)
}

/// Describes how a task ended.
pub(crate) fn describe(snapshot: &Snapshot, service: &ServiceFacts, task: &Task) -> Finding {
    describe_end(snapshot, service, task, false).with_evidence([when(snapshot, task, 1)])
}

/// Describes how a task of a replica ended. `failures` counts the consecutive failures, including this one.
fn describe_repeated(replica: &Replica<'_>, task: &Task, failures: u64) -> Finding {
    let Replica { snapshot, service, crashes, .. } = *replica;
    let is_loop = crashes.is_loop && is_recent_crash(snapshot, service, task);
    let finding = describe_end(snapshot, service, task, is_loop).with_evidence([when(snapshot, task, failures)]);
    match finding.reported_as {
        None if is_loop && !crashes.is_excused => finding.with_rule(Rule::CrashLoop, format!("service {} keeps crashing", service.name())),
        _ => finding,
    }
}

fn when(snapshot: &Snapshot, task: &Task, failures: u64) -> String {
    match (failures, snapshot.since(changed_at(task))) {
        (0 | 1, ago) => format!("This happened {ago} ago."),
        (_, ago) => format!("This has happened {failures} times in a row, most recently {ago} ago."),
    }
}

fn describe_end(snapshot: &Snapshot, service: &ServiceFacts, task: &Task, is_loop: bool) -> Finding {
    let (name, host, cause) = (snapshot.task_name(service, task), snapshot.hostname(task.node), task.status.cause());
    let error = snapshot.quote(&task.status.reason_without_output());
    let report = |kind, summary: String| Finding::new(kind, Severity::Failing, service.name(), summary);
    let finding = if was_oom_killed(task) {
        let code = exit_code(task).map(|code| format!(" with exit code {code}")).unwrap_or_default();
        let summary = format!("{name} ran out of memory on {host}: the kernel killed it{code}.");
        with_memory_advice(report(FindingKind::OutOfMemory, summary), service)
            .with_rule(Rule::OutOfMemory, format!("service {} ran out of memory", service.name()))
    } else if cause == Some(Cause::Unhealthy) {
        let finding =
            report(FindingKind::Unhealthy, format!("{name} was stopped on {host} because it is unhealthy: its health check fails."));
        let check_output = task.status.health.as_ref().map(|health| health.output.clone()).unwrap_or_default();
        Finding { check_output, ..finding }.with_evidence(check_command(&service.spec().task.container.health)).with_logs_step()
    } else if task.status.container.is_none() || task.status.state == TaskState::Rejected {
        with_rejection_advice(report(FindingKind::Rejected, format!("{name} cannot start on {host}: {error}.")), service, cause.as_ref())
    } else {
        let how = match (exit_code(task), &cause) {
            (Some(code), None | Some(Cause::Exit)) => format!("ended with exit code {code}{} on {host}", meaning(code)),
            (_, Some(Cause::HostRestarted)) => format!("failed on {host}: the host restarted"),
            _ => format!("failed on {host}: {error}"),
        };
        match (is_loop, exit_code(task)) {
            (true, Some(0)) => report(FindingKind::Crashing, format!("{name} keeps restarting: it {how}.")).with_evidence([
                "The main process must stay in the foreground. A command that is meant to finish should be a job.".to_owned(),
            ]),
            (true, _) => report(FindingKind::Crashing, format!("{name} keeps crashing: it {how}.")),
            (false, _) => report(FindingKind::Exited, format!("{name} {how}.")),
        }
        .with_logs_step()
    };
    let hook = (cause == Some(Cause::Hook)).then(|| format!("The error is: {}.", snapshot.quote(&task.status.reason())));
    let output = task.status.output.clone().unwrap_or_default();
    Finding { output, log_task: task.status.container.as_ref().map(|_| task.id), ..finding }.with_evidence(hook)
}

/// Describes the last of some tasks that failed.
pub(crate) fn last_failure(snapshot: &Snapshot, service: &ServiceFacts, includes: impl Fn(&Task) -> bool) -> Option<Finding> {
    let failed = service.tasks().filter(|task| matches!(task.status.state, TaskState::Failed | TaskState::Rejected));
    failed.filter(|task| includes(task)).max_by_key(|task| (task.meta.version, task.id)).map(|last| describe(snapshot, service, last))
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
pub(crate) fn with_change_step(finding: Finding, service: &ServiceFacts, description: &str, flags: &str) -> Finding {
    match stack_of(&service.spec().labels) {
        Some(_) => finding.with_guided_step(format!("{description} in the Compose file, then deploy"), "cluster deploy"),
        None => finding.with_guided_step(description, format!("cluster service update {flags} {}", service.name())),
    }
}

fn with_memory_advice(finding: Finding, service: &ServiceFacts) -> Finding {
    match service.spec().task.limits.memory {
        0 => finding
            .with_detail("The service has no memory limit, so its node ran out of memory.".to_owned())
            .with_step("see what uses the memory", "cluster top"),
        limit => {
            let finding = finding.with_detail(format!("Its memory limit is {}.", format_bytes(limit)));
            with_change_step(finding, service, "raise the memory limit", &format!("--limit-memory {}m", limit.div_ceil(1 << 19)))
        }
    }
}

fn with_rejection_advice(finding: Finding, service: &ServiceFacts, cause: Option<&Cause>) -> Finding {
    let (description, flags) = match cause {
        Some(Cause::Image) => {
            let finding = with_change_step(finding, service, "check the image name", "--image IMAGE");
            return finding.with_guided_step("for a private image, log in", "cluster login REGISTRY");
        }
        Some(Cause::Mount) => ("fix the path on that host, or correct the mount", "--mount-add MOUNT"),
        Some(Cause::Executable) => ("correct the command", "--entrypoint COMMAND"),
        Some(Cause::User) => ("set a numeric user ID, or a user that the image has", "--user UID:GID"),
        Some(Cause::Port) => ("stop the program that uses the port, or publish another", "--publish-add PORT"),
        _ => return finding.with_tasks_step(),
    };
    with_change_step(finding, service, description, flags)
}
