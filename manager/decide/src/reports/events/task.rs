//! Task events: assignment to a node, start, health changes, and exit with its reason.

use cluster_types::{HealthState, Task, TaskState};

use super::{EventDetails, NameCache};

pub(super) fn describe(task: &Task, before: Option<&Task>, names: &NameCache) -> Option<EventDetails> {
    let node = task.node?;
    let host = names.node(node);
    let told = if before.is_none_or(|before| before.status.state != task.status.state) {
        reached(task, &host)
    } else {
        changed_health(task, before?, &host)
    }?;
    let code = task.status.container.as_ref().and_then(|container| container.exit_code);
    let told = code.into_iter().fold(told, |told, code| told.with("exitCode", code));
    let told = task.status.cause().into_iter().fold(told, |told, cause| told.with("cause", cause.word()));
    let told = told.with("service", names.service(task.service));
    Some(told.with("service.id", task.service).with("node", host).with("node.id", node))
}

fn reached(task: &Task, host: &str) -> Option<EventDetails> {
    let state = task.status.state;
    let words = match state {
        TaskState::New
        | TaskState::Pending
        | TaskState::Accepted
        | TaskState::Preparing
        | TaskState::Ready
        | TaskState::Starting
        | TaskState::Remove => return None,
        TaskState::Assigned => format!("was assigned to {host}"),
        TaskState::Running => format!("is running on {host}"),
        TaskState::Complete => format!("completed on {host}"),
        TaskState::Shutdown => format!("was stopped on {host}"),
        TaskState::Failed => format!("failed on {host}: {}", task.status.reason()),
        TaskState::Rejected => format!("was rejected by {host}: {}", task.status.reason()),
        TaskState::Orphaned => format!("was orphaned on lost node {host}"),
    };
    Some(EventDetails::new(state.as_str(), words))
}

/// Describes a change of health. A container without checks has no health status.
fn changed_health(task: &Task, before: &Task, host: &str) -> Option<EventDetails> {
    let (now, then) = (task.status.health.as_ref()?, before.status.health.as_ref());
    if then.is_some_and(|then| then.state == now.state) {
        return None;
    }
    match now.state {
        HealthState::Starting => None,
        HealthState::Healthy => Some(EventDetails::new("healthy", format!("is healthy on {host}"))),
        HealthState::Unhealthy => Some(EventDetails::new("unhealthy", format!("is unhealthy on {host}: {}", now.output.trim()))),
    }
}
