//! Describes a task's status in Docker's words. Docker's phrase comes first in an error, followed
//! by the cluster's explanation.

use cluster_types::{DesiredState, HealthState, Task, TaskState};

use crate::wire::wording;

/// Docker's phrases for the nodes that cannot run a task, where `{}` stands for their number. The
/// managers store the reasons only as text, so each phrase lists the fragments that identify it.
const FILTERS: [(&str, &[&str]); 6] = [
    (
        "{} not available for new tasks",
        &["is down", "is disconnected", "not connected", "is paused", "is drained", "not ready", "or drained"],
    ),
    ("scheduling constraints not satisfied on {}", &["constraint"]),
    ("insufficient resources on {}", &["insufficient"]),
    ("unsupported platform on {}", &["platform"]),
    ("host-mode port already in use on {}", &["already has port", "host port"]),
    ("max replicas per node limit exceed", &["max replicas"]),
];

/// Returns the desired state. Swarm shuts down a task that has ended, even if it does not replace
/// the task.
pub(super) fn desired(task: &Task) -> DesiredState {
    if task.should_run() && task.status.state.is_terminal() && task.iteration == 0 { DesiredState::Shutdown } else { task.desired }
}

/// Returns `Status.Message`.
pub(super) fn message(task: &Task) -> &str {
    match task.status.state {
        TaskState::Pending => "pending task scheduling",
        TaskState::Assigned => "scheduler assigned task to node",
        TaskState::Running => "started",
        TaskState::Shutdown => "shutdown",
        _ => &task.status.message,
    }
}

/// Returns `Status.Err`.
pub(super) fn error(task: &Task, image: &str) -> Option<String> {
    let status = &task.status;
    let ours = wording::with_docker_commands(status.error.as_deref()?);
    let is_unhealthy = status.health.as_ref().is_some_and(|health| health.state == HealthState::Unhealthy);
    let phrase = match status.container.as_ref().and_then(|container| container.exit_code) {
        _ if status.state < TaskState::Assigned => return Some(unschedulable(&ours)),
        Some(code) if is_unhealthy => format!("task: non-zero exit ({code}): dockerexec: unhealthy container"),
        Some(code) if ours == format!("exit code {code}") => return Some(format!("task: non-zero exit ({code})")),
        Some(code) if task.life.ran.is_some() || status.container.as_ref().is_some_and(|container| container.oom_killed) => {
            format!("task: non-zero exit ({code})")
        }
        _ if ours.starts_with("image ") => format!("No such image: {image}"),
        _ if task.life.ran.is_none() && status.state.is_terminal() => "starting container failed".to_owned(),
        _ => return Some(ours),
    };
    Some(format!("{phrase}: {ours}"))
}

fn unschedulable(ours: &str) -> String {
    let Some(reasons) = ours.strip_prefix("no suitable node: ") else { return ours.to_owned() };
    // The first nodes are listed one by one, and the others as `and 9 more (REASON: 7, REASON: 2)`.
    let (listed, counted) = reasons.split_once("; and ").unwrap_or((reasons, ""));
    let counted = counted.split(", ").filter_map(|part| part.trim_end_matches(')').rsplit_once(": "));
    let counted = counted.map(|(reason, count)| (reason, count.parse::<usize>().unwrap_or(1)));
    let mut counts = [0_usize; FILTERS.len()];
    for (reason, count) in listed.split("; ").map(|node| (node.split_once(' ').unwrap_or_default().1, 1)).chain(counted) {
        if let Some(at) = FILTERS.iter().position(|(_, fragments)| fragments.iter().any(|fragment| reason.contains(fragment))) {
            counts[at] += count;
        }
    }
    let mut found: Vec<_> = FILTERS.iter().zip(counts).filter(|(_, count)| *count > 0).collect();
    found.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    let nodes = |count: usize| format!("{count} node{}", if count == 1 { "" } else { "s" });
    let phrases: Vec<String> = found.into_iter().map(|((phrase, _), count)| phrase.replace("{}", &nodes(count))).collect();
    if phrases.is_empty() { ours.to_owned() } else { format!("no suitable node ({}): {reasons}", phrases.join("; ")) }
}

#[cfg(test)]
mod tests {
    use cluster_types::{ContainerStatus, ServiceId, TaskId, Version};

    use super::*;

    #[test]
    fn an_ended_task_has_dockers_error_and_is_shut_down() {
        let mut task = Task::new(TaskId::from_bits(1), ServiceId::from_bits(1), Version(1), 1);
        (task.status.state, task.status.error) = (TaskState::Failed, Some("exit code 3".into()));
        task.status.container = Some(ContainerStatus { exit_code: Some(3), ..ContainerStatus::default() });
        assert_eq!((error(&task, "web").unwrap().as_str(), desired(&task)), ("task: non-zero exit (3)", DesiredState::Shutdown));
        (task.status.container, task.status.error) = (None, Some("image web: not found".into()));
        assert_eq!(error(&task, "web").unwrap(), "No such image: web: image web: not found");
    }

    #[test]
    fn the_nodes_that_cannot_run_a_task_are_counted_by_reason() {
        let reasons = "a is down; b has insufficient CPU (9 requested, 4 free); and 3 more (insufficient memory: 2, host port in use: 1)";
        let phrase = "insufficient resources on 3 nodes; 1 node not available for new tasks; host-mode port already in use on 1 node";
        assert_eq!(unschedulable(&format!("no suitable node: {reasons}")), format!("no suitable node ({phrase}): {reasons}"));
    }
}
