//! Progress messages: status lines for tasks, and the errors for a service that does not converge.

use std::collections::BTreeMap;
use std::time::Duration;

use cluster_types::{HealthState, RolloutOutcome, RolloutScope, Service, TaskId, TaskState, UpdateState, UpdateStatus, Version};

use super::Reported;
use super::progress::{ProgressUpdate, WaitGoal};
use crate::format_elapsed;
use crate::{Exit, Failure, TaskView};

/// The maximum number of causes listed in an error.
const MAX_CAUSES: usize = 5;

/// Formats a task's status, such as `web.3 on n2: running`. Returns `None` for short-lived states.
pub(super) fn line(view: &TaskView) -> Option<String> {
    let error = view.error().lines().collect::<Vec<_>>().join("; ");
    let state = view.task.status.state;
    match state {
        _ if view.task.status.is_unknown() => view.task.should_run().then(|| format!("{}: unknown: {error}", task_on_node(view))),
        TaskState::New | TaskState::Assigned | TaskState::Accepted | TaskState::Ready | TaskState::Remove => None,
        TaskState::Pending if error.is_empty() => None,
        TaskState::Pending => Some(format!("{}: pending: {error}", view.name())),
        TaskState::Running if !view.task.status.is_serving() => Some(format!("{}: {state}, not ready", task_on_node(view))),
        TaskState::Preparing | TaskState::Starting | TaskState::Running | TaskState::Complete | TaskState::Shutdown => {
            Some(format!("{}: {state}", task_on_node(view)))
        }
        TaskState::Failed | TaskState::Rejected | TaskState::Orphaned if error.is_empty() => {
            Some(format!("{}: {state}", task_on_node(view)))
        }
        TaskState::Failed | TaskState::Rejected | TaskState::Orphaned => Some(format!("{}: {state}: {error}", task_on_node(view))),
    }
}

/// Returns the status text for the progress bar. It describes the most advanced task that is not
/// serving yet.
pub(super) fn current_activity(wanted: &[&TaskView], pending: &[String]) -> String {
    let late = wanted.iter().filter(|view| view.task.status.state <= TaskState::Running && !view.task.status.is_serving());
    let late = late.max_by_key(|view| view.task.status.state);
    match (late, pending.first()) {
        (Some(view), _) if view.task.status.state > TaskState::Pending => format!("{}: {}", task_on_node(view), describe_status(view)),
        (_, Some(reason)) => reason.clone(),
        (Some(view), None) => format!("{}: {}", view.name(), view.task.status.state),
        (None, None) => String::new(),
    }
}

fn describe_status(view: &TaskView) -> String {
    let status = &view.task.status;
    if let Some(health) = status.health.as_ref().filter(|_| status.state == TaskState::Running) {
        return format!("running, not ready{}", quoted(&health.output));
    }
    let state = status.state.to_string();
    if status.message.is_empty() || status.message == state { state } else { format!("{state}, {}", status.message) }
}

/// Formats a task and its node, such as `web.3 on n2`.
fn task_on_node(view: &TaskView) -> String {
    if view.node_hostname.is_empty() { view.name() } else { format!("{} on {}", view.name(), view.node_hostname) }
}

/// Returns the distinct reasons why tasks are not scheduled.
pub(super) fn pending(wanted: &[&TaskView]) -> Vec<String> {
    let mut reasons: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for view in wanted {
        if let Some(error) = view.task.status.placement_error() {
            reasons.entry(error.clone()).or_default().push(view.name());
        }
    }
    reasons.iter().map(|(reason, names)| format!("{}: {reason}", abbreviate_names(names))).collect()
}

/// Describes how this command's tasks ended: each distinct failure with its count and its last
/// output.
pub(super) fn ended(tasks: &[TaskView], failures: &BTreeMap<String, Vec<TaskId>>) -> Vec<String> {
    let mut ways: BTreeMap<String, (usize, Option<&str>)> = BTreeMap::new();
    for view in tasks.iter().filter(|view| failures.get(&view.name()).is_some_and(|ended| ended.contains(&view.task.id))) {
        let error = view.error();
        let how = if error.is_empty() { view.task.status.state.to_string() } else { format!("{}: {error}", view.task.status.state) };
        let way = ways.entry(format!("{}: {how}", task_on_node(view))).or_default();
        *way = (way.0 + 1, view.task.status.output.as_deref().or(way.1));
    }
    let text = |(way, (times, output)): (String, (usize, Option<&str>))| {
        let times = if times == 1 { String::new() } else { format!(" ({times} times)") };
        format!("{way}{times}{}", output.map(quoted).unwrap_or_default())
    };
    ways.into_iter().map(text).collect()
}

/// Describes an unhealthy task, with the last output of its health check.
pub(super) fn unhealthy(view: &TaskView) -> Option<String> {
    let health = view.task.status.health.as_ref().filter(|health| health.state == HealthState::Unhealthy)?;
    Some(format!("{}: unhealthy{}", task_on_node(view), quoted(&health.output)))
}

/// Indents a container's output for display below a message.
pub(crate) fn quoted(output: &str) -> String {
    output.trim_end().lines().map(|line| format!("\n  | {line}")).collect()
}

/// Lists the first three names and counts the rest.
fn abbreviate_names(names: &[String]) -> String {
    let shown = names.iter().take(3).cloned().collect::<Vec<_>>().join(", ");
    if names.len() > 3 { format!("{shown} and {} more", names.len() - 3) } else { shown }
}

fn with_causes(failure: Failure, causes: &[String]) -> Failure {
    let more = causes.len().saturating_sub(MAX_CAUSES);
    let failure = causes.iter().take(MAX_CAUSES).fold(failure, |failure, cause| failure.cause(cause.clone()));
    if more == 0 { failure } else { failure.cause(format!("and {more} more")) }
}

/// Returns the error for tasks that cannot be scheduled.
pub(super) fn unplaceable(name: &str, (running, goal): (u64, u64), reasons: &[String]) -> Failure {
    let what = match goal {
        0 => format!("{name} has no tasks, because no node is suitable"),
        _ => format!("{name} is at {running}/{goal}: the remaining tasks cannot be scheduled on any node"),
    };
    let failure = Failure::new("E0302", what).exit(Exit::Placement);
    with_causes(failure, reasons)
        .fix(format!("see what is missing: cluster why {name}"))
        .note("The change is still in effect: the tasks will start as soon as they can be scheduled.")
}

/// Returns the error for an update that waits for its promotion, although nothing runs the new version.
pub(super) fn without_canary(name: &str) -> Failure {
    Failure::new("E0301", format!("the update of {name} is waiting for promotion, but no canary is running"))
        .exit(Exit::Tasks)
        .fix(format!("see the cause and the next step: cluster why {name}"))
}

/// Returns the error for a service that does not work although its replicas run.
pub(super) fn not_working(what: &str, fixes: &[String]) -> Failure {
    let failure = Failure::new("E0301", what).exit(Exit::Tasks);
    fixes.iter().fold(failure, |failure, fix| failure.fix(fix.clone())).note("The change is still in effect.")
}

/// Returns the causes of a failure. If no task has ended during the wait, only the managers know them.
pub(super) fn causes(Reported { report, output, .. }: &Reported, ended: &[String]) -> Vec<String> {
    match report.outcome {
        _ if !ended.is_empty() => ended.to_vec(),
        RolloutOutcome::Failing => vec![format!("{}{}", report.reason, quoted(output))],
        _ if !output.is_empty() => vec![format!("the last output:{}", quoted(output))],
        _ => Vec::new(),
    }
}

/// Returns the error for tasks that keep failing.
pub(super) fn failing(name: &str, step: &ProgressUpdate) -> Failure {
    tasks_failed(name, step).note("The change is still in effect, and the managers keep retrying.")
}

/// Returns the error for a job run that ended without completing all its tasks.
pub(super) fn run_failed(name: &str, step: &ProgressUpdate) -> Failure {
    tasks_failed(name, step)
        .note(format!("The job failed and this run will not be retried. To run it again: cluster service restart {name}"))
}

fn tasks_failed(name: &str, step: &ProgressUpdate) -> Failure {
    let failure = Failure::new("E0301", format!("{name} {}: its tasks are failing", step.describe_count())).exit(Exit::Tasks);
    with_causes(failure, &step.ended).fix(investigation_hint(name, step, "the tasks: cluster service ps"))
}

/// Suggests where to investigate. The logs are mentioned only if a container existed.
fn investigation_hint(name: &str, step: &ProgressUpdate, rest: &str) -> String {
    if step.wrote { format!("see the logs: cluster service logs {name}     and {rest} {name}") } else { format!("see {rest} {name}") }
}

/// Returns whether any of the ended tasks had a container.
pub(super) fn may_have_logs(tasks: &[TaskView], failures: &BTreeMap<String, Vec<TaskId>>) -> bool {
    let ended = |view: &&TaskView| failures.get(&view.name()).is_some_and(|ended| ended.contains(&view.task.id));
    tasks.iter().filter(ended).any(|view| view.task.status.container.is_some())
}

/// Formats the progress line for a new update state. Returns `None` for states that are already
/// evident from the task count.
pub(super) fn update(goal: &WaitGoal, update: &UpdateStatus) -> Option<String> {
    match update.state {
        UpdateState::RollbackStarted | UpdateState::Canary | UpdateState::Paused | UpdateState::RollbackPaused => {
            Some(format!("{}: {}", goal.name, update.message))
        }
        UpdateState::Updating | UpdateState::Completed | UpdateState::RollbackCompleted => None,
    }
}

/// Returns the error for an update or rollback that was paused by failures, by unschedulable tasks
/// or by a user.
pub(super) fn paused(name: &str, update: &UpdateStatus, step: &ProgressUpdate) -> Failure {
    let by_user = update.failed == 0 && step.ended.is_empty() && step.pending.is_empty();
    let exit = match (by_user, step.ended.is_empty() && !step.pending.is_empty()) {
        (true, _) => Exit::Error,
        (false, true) => Exit::Placement,
        (false, false) => Exit::Tasks,
    };
    let all: Vec<String> = step.ended.iter().chain(&step.pending).cloned().collect();
    let failure = Failure::new("E0306", format!("{name} {}: {}", step.describe_count(), update.message)).exit(exit);
    let back =
        format!("     or {}: cluster service rollback {name}", if update.state.is_rollback() { "undo the rollback" } else { "roll back" });
    with_causes(failure, &all)
        .fix(format!("continue: cluster rollout resume {name}{back}"))
        .note("The update is paused. Tasks that it has already stopped are not restored.")
}

/// Returns the error for a change that was rolled back.
pub(super) fn rolled_back(service: &Service, why: &str, step: &ProgressUpdate) -> Failure {
    let name = &service.spec.name;
    let failure = Failure::new("E0305", format!("{name} was rolled back: {why}")).exit(Exit::RolledBack);
    // The users of a stack know its releases, and not the revisions of its services.
    let last = service.history.last().filter(|_| cluster_types::stack_of(&service.spec.labels).is_none());
    let now = last.and_then(|revision| Some((revision.number, revision.restores?)));
    let now = now.map(|(number, restores)| format!(". Revision {number} was created to restore revision {restores}")).unwrap_or_default();
    with_causes(failure, &step.ended)
        .fix(investigation_hint(name, step, "the revisions: cluster service history"))
        .note(format!("{name} is at {}/{}{now}.", step.running, step.goal))
}

/// Returns the error for a wait that timed out.
pub(super) fn timeout(name: &str, (running, goal): (u64, u64), now: &str, elapsed: Duration) -> Failure {
    let failure =
        Failure::new("E0303", format!("timed out: {name} is at {running}/{goal} after {}", format_elapsed(elapsed))).exit(Exit::Timeout);
    let failure = if now.is_empty() { failure } else { failure.cause(now) };
    failure
        .fix(format!("check its progress: cluster service ps {name}     or wait longer with --timeout"))
        .note("Stopped waiting. The change continues in the background.")
}

/// Returns the remark for the final line. The remark includes any caveats of a completed update,
/// such as an update order that could not be followed or slots that are not running. It also notes
/// if another change has superseded this one.
pub(super) fn remark(service: &Service, scope: &RolloutScope) -> String {
    let completed = scope.update(service).filter(|update| update.state == UpdateState::Completed);
    let remark = completed.map_or("", |update| update.addition.as_str());
    let newer = scope.version > Version::default() && service.spec_version > scope.version;
    let by_rollout = scope.update(service).is_some_and(|update| update.state.is_rollback());
    if newer && !by_rollout {
        format!("{remark}; another change was made after yours: see cluster service history {}", service.spec.name)
    } else {
        remark.to_owned()
    }
}
