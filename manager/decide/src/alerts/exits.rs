//! The rules for containers that ended by themselves: out-of-memory kills, crash loops and failed jobs.

use cluster_state::View;
use cluster_types::alert::Rule;
use cluster_types::backup::COMMAND_FAILED;
use cluster_types::bytes::format_bytes;
use cluster_types::{JobStatus, Service, Task, TaskState, Timestamp};

use super::condition::{Condition, GROUPING_DELAY, minutes};
use super::replicas::dependencies;
use super::services::about;

/// The number of crashes within ten minutes that count as a loop.
const LOOP_CRASHES: usize = 3;

pub(super) fn conditions(view: &View, service: &Service, now: Timestamp) -> Vec<Condition> {
    let (name, mut all) = (&service.spec.name, Vec::new());
    if service.job.as_ref().is_some_and(JobStatus::has_failed) {
        all.push(with_last_failure(about(service, Rule::JobFailed, format!("job {name} failed")), view, service));
    }
    let crashes = recent_crashes(view, service, now);
    if let Some(task) = crashes.iter().rfind(|task| was_oom_killed(task)) {
        let limit = match service.spec.task.limits.memory {
            0 => "the service has no memory limit, so its node ran out of memory".to_owned(),
            limit => format!("its memory limit is {}", format_bytes(limit)),
        };
        all.push(with_task(about(service, Rule::OutOfMemory, format!("service {name} ran out of memory")), view, task).details([limit]));
    }
    if let Some(task) = crashes.last().filter(|_| crashes.len() >= LOOP_CRASHES) {
        all.push(with_task(about(service, Rule::CrashLoop, format!("service {name} keeps crashing")), view, task));
    }
    all
}

/// Returns the crashes with the current task template in the last ten minutes, the oldest first. A container
/// that was lost in a reboot has no exit code, and does not count.
pub(super) fn recent_crashes<'v>(view: &'v View, service: &Service, now: Timestamp) -> Vec<&'v Task> {
    if service.job.as_ref().is_some_and(|job| !job.is_running()) || service.spec.mode.tasks() == Some(0) {
        return Vec::new();
    }
    // A dependency that was absent until recently explains the crashes before its return.
    let serving_since = |other: &Service| {
        view.tasks_of_service(other.id).filter(|task| task.should_run() && task.status.is_serving()).filter_map(|task| task.life.ran).min()
    };
    let excused_until = dependencies(view, service).filter_map(serving_since).max().map(|at| at.plus(GROUPING_DELAY));
    let may_finish = service.spec.mode.is_job() || service.spec.may_complete();
    let is_crash = |task: &&Task| {
        task.life.ended.is_some_and(|ended| now.since(ended) < minutes(10) && (Some(ended) > excused_until || was_oom_killed(task)))
            && task.status.container.as_ref().is_some_and(|container| container.exit_code.is_some())
            && (task.status.state == TaskState::Failed || (!may_finish && task.failures > 1))
            && view.spec_of(task).is_some_and(|spec| spec.task == service.spec.task)
    };
    let mut crashes: Vec<&Task> = view.tasks_of_service(service.id).map(|task| &**task).filter(is_crash).collect();
    crashes.sort_by_key(|task| task.life.ended);
    crashes
}

fn was_oom_killed(task: &Task) -> bool {
    task.status.container.as_ref().is_some_and(|container| container.oom_killed)
}

/// Returns the last task of a service that failed.
pub(super) fn last_failure<'v>(view: &'v View, service: &Service) -> Option<&'v Task> {
    let failed = view.tasks_of_service(service.id).filter(|task| matches!(task.status.state, TaskState::Failed | TaskState::Rejected));
    failed.max_by_key(|task| task.life.ended).map(|task| &**task)
}

fn with_last_failure(condition: Condition, view: &View, service: &Service) -> Condition {
    last_failure(view, service).into_iter().fold(condition, |condition, task| with_task(condition, view, task))
}

/// Adds what is wrong with a task, and its last output.
pub(super) fn with_task(condition: Condition, view: &View, task: &Task) -> Condition {
    let (status, service) = (&task.status, &condition.problem.name);
    let name = if task.slot == 0 { service.clone() } else { task.name(service) };
    let host = task.node.and_then(|node| view.node(node)).map_or("a node that was removed", |node| &node.description.hostname);
    let waiting =
        task.unschedulable_reason().or(view.service(task.service).and_then(|service| Some(&*service.unschedulable_reason(task)?.reason)));
    let line = match (status.state, waiting) {
        (_, Some(reason)) => format!("{name} cannot be scheduled: {reason}"),
        (TaskState::New | TaskState::Pending, _) => format!("{name} is waiting for a node"),
        (TaskState::Rejected, _) => format!("{name} cannot start on {host}: {}", status.reason()),
        (state, _) if state.is_terminal() => format!("{name} ended on {host}: {}", without_output(&status.reason())),
        (TaskState::Running, _) if status.is_unhealthy() => format!("{name} on {host} fails its health check"),
        (TaskState::Running, _) => format!("{name} on {host} is not ready"),
        (state, _) => format!("{name} on {host} is still {state}"),
    };
    let output = status.output.as_ref().or(status.health.as_ref().map(|health| &health.output));
    condition.details([line]).output(output.map_or("", String::as_str))
}

/// Cuts a stored message before the output of a container, a check or a command, which may contain secrets.
pub(super) fn without_output(message: &str) -> &str {
    let message = message.split(" (last output: ").next().unwrap_or_default();
    let check =
        ["unhealthy", " is not ready", " is starting", " hook", COMMAND_FAILED].iter().filter_map(|words| message.find(words)).min();
    check.and_then(|start| message[start..].find(": ").map(|length| &message[..start + length])).unwrap_or(message)
}

#[cfg(test)]
mod tests {
    #[test]
    fn output_is_cut_from_messages() {
        for (kept, cut) in
            [("web.1 failed on m1: exit code 1", " (last output: key)"), ("no progress for 9 s: web.1 is not ready on m1", ": key")]
        {
            assert_eq!(super::without_output(&format!("{kept}{cut}")), kept);
        }
        let health = cluster_types::TaskHealth { output: "secret".to_owned(), ..Default::default() };
        assert!(!super::without_output(&health.describe_failure()).contains("secret"));
    }
}
