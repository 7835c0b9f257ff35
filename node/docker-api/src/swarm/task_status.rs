//! Describes a task's status in Docker's words. Docker's phrase comes first in an error, followed
//! by the cluster's explanation.

use std::collections::BTreeMap;

use cluster_types::{Cause, DesiredState, HealthState, NodeFilter, Task, TaskState};

use crate::wire::wording;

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
    let cause = status.cause()?;
    if let Cause::NoNode { counts, nodes } = &cause {
        return Some(if counts.is_empty() { ours } else { unschedulable(&wording::with_docker_commands(nodes), counts) });
    }
    let phrase = match status.container.as_ref().and_then(|container| container.exit_code) {
        _ if status.state < TaskState::Assigned => return Some(ours),
        Some(code) if is_unhealthy => format!("task: non-zero exit ({code}): dockerexec: unhealthy container"),
        Some(code) if matches!(cause, Cause::Exit | Cause::HostRestarted) => return Some(format!("task: non-zero exit ({code})")),
        Some(code) if task.life.ran.is_some() || status.container.as_ref().is_some_and(|container| container.oom_killed) => {
            format!("task: non-zero exit ({code})")
        }
        _ if cause == Cause::Image => format!("No such image: {image}"),
        _ if task.life.ran.is_none() && status.state.is_terminal() => "starting container failed".to_owned(),
        _ => return Some(ours),
    };
    Some(format!("{phrase}: {ours}"))
}

fn unschedulable(reasons: &str, counts: &BTreeMap<NodeFilter, u64>) -> String {
    let mut counts = Vec::from_iter(counts);
    counts.sort_by_key(|(_, count)| std::cmp::Reverse(**count));
    let phrase = |(filter, count): (&NodeFilter, &u64)| {
        let nodes = format!("{count} node{}", if *count == 1 { "" } else { "s" });
        match filter {
            NodeFilter::Availability => format!("{nodes} not available for new tasks"),
            NodeFilter::Constraint => format!("scheduling constraints not satisfied on {nodes}"),
            NodeFilter::Resources => format!("insufficient resources on {nodes}"),
            NodeFilter::Platform => format!("unsupported platform on {nodes}"),
            NodeFilter::HostPort => format!("host-mode port already in use on {nodes}"),
            NodeFilter::MaxReplicas => "max replicas per node limit exceed".to_owned(),
        }
    };
    format!("no suitable node ({}): {reasons}", Vec::from_iter(counts.into_iter().map(phrase)).join("; "))
}

#[cfg(test)]
mod tests {
    use cluster_types::{ContainerStatus, ServiceId, TaskId, Version};

    use super::*;

    #[test]
    fn an_ended_task_has_dockers_error_and_is_shut_down() {
        let mut task = Task::new(TaskId::from_bits(1), ServiceId::from_bits(1), Version(1), 1);
        (task.status.state, task.status.error) = (TaskState::Failed, Some("exit code 3".into()));
        task.status.cause = Some(Cause::Exit);
        task.status.container = Some(ContainerStatus { exit_code: Some(3), ..ContainerStatus::default() });
        assert_eq!((error(&task, "web").unwrap().as_str(), desired(&task)), ("task: non-zero exit (3)", DesiredState::Shutdown));
        (task.status.container, task.status.error) = (None, Some("image web: not found".into()));
        task.status.cause = Some(Cause::Image);
        assert_eq!(error(&task, "web").unwrap(), "No such image: web: image web: not found");
    }

    #[test]
    fn the_nodes_that_cannot_run_a_task_are_counted_by_reason() {
        let reasons = "a is down; b has insufficient CPU (9 requested, 4 free); and 3 more (insufficient memory: 2, host port in use: 1)";
        let phrase = "insufficient resources on 3 nodes; 1 node not available for new tasks; host-mode port already in use on 1 node";
        let mut task = Task::new(TaskId::from_bits(1), ServiceId::from_bits(1), Version(1), 1);
        task.status.error = Some(format!("no suitable node: {reasons}"));
        let counts = [(NodeFilter::Availability, 1), (NodeFilter::Resources, 3), (NodeFilter::HostPort, 1)].into();
        task.status.cause = Some(Cause::NoNode { counts, nodes: reasons.into() });
        assert_eq!(error(&task, "web").unwrap(), format!("no suitable node ({phrase}): {reasons}"));
    }
}
