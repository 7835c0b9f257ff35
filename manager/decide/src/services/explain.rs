//! Builds the status messages that explain which task is blocking an update, on which node, and
//! why. They reach notifications, so they never contain output, which stays in the task's status.

use std::time::Duration;

use cluster_types::verdict::{Fault, FaultKind};
use cluster_types::{Service, Task, TaskState, limits};

use crate::base::draft::Draft;

/// Returns the fault that the exit of a task shows.
pub(crate) fn exit_fault(draft: &Draft<'_>, service: &Service, task: &Task, kind: FaultKind) -> Fault {
    Fault { kind, reason: failure(draft, service, task), output: task.status.output.clone().unwrap_or_default() }
}

/// Describes a task's failure:
/// `web.2 failed 3 s after starting on node-2: exit code 1`.
pub(crate) fn failure(draft: &Draft<'_>, service: &Service, task: &Task) -> String {
    let (name, place) = (task.name(&service.spec.name), on_node_suffix(draft, task));
    let lived = task.life.ended.zip(task.life.ran).map(|(ended, ran)| ended.since(ran));
    let has_run = task.status.container.as_ref().is_some_and(|container| container.exit_code.is_some());
    let verb = if task.status.state == TaskState::Complete { "exited" } else { "failed" };
    let what = match lived {
        Some(lived) => format!("{verb} {} after starting{place}", format_duration(lived)),
        None if has_run => format!("{verb} on startup{place}"),
        None => format!("could not start{place}"),
    };
    truncate(format!("{name} {what}: {}", reason(task)))
}

/// Describes a task that has failed without exiting: `web.2 on node-2 is unhealthy`.
pub(crate) fn stuck(draft: &Draft<'_>, service: &Service, task: &Task, condition: &str) -> String {
    truncate(format!("{}{} is {}", task.name(&service.spec.name), on_node_suffix(draft, task), single_line(condition)))
}

/// Describes a task that is not making progress:
/// `no progress for 600 s: web.2 is pending: no suitable node: …`.
pub(crate) fn stall(draft: &Draft<'_>, service: &Service, task: &Task, waited: Duration) -> String {
    let (name, place) = (task.name(&service.spec.name), on_node_suffix(draft, task));
    let state = if service.unschedulable_reason(task).is_some() { TaskState::Pending } else { task.status.state };
    let what = if state == TaskState::Running { "not ready".to_owned() } else { state.to_string() };
    let unplaced = service.unschedulable_reason(task).map(|unplaced| unplaced.reason.as_str());
    let why = [unplaced, task.status.error.as_deref()].into_iter().flatten().next();
    let why = why.map(|why| format!(": {}", single_line(why))).unwrap_or_default();
    truncate(format!("no progress for {}: {name} is {what}{place}{why}", format_duration(waited)))
}

/// Truncates text to the length allowed for a change's message.
pub(crate) fn truncate(mut text: String) -> String {
    let ellipsis = "…";
    if text.len() > limits::MAX_CHANGE_MESSAGE_BYTES {
        let end = (0..=limits::MAX_CHANGE_MESSAGE_BYTES - ellipsis.len()).rev().find(|end| text.is_char_boundary(*end)).unwrap_or(0);
        text.truncate(end);
        text.push_str(ellipsis);
    }
    text
}

fn on_node_suffix(draft: &Draft<'_>, task: &Task) -> String {
    let Some(id) = task.node else { return String::new() };
    let hostname = draft.node(id).map(|node| node.description.hostname.clone()).filter(|name| !name.is_empty());
    format!(" on {}", hostname.unwrap_or_else(|| id.to_string()))
}

fn reason(task: &Task) -> String {
    let reason = single_line(&task.status.reason_without_output());
    if reason.is_empty() { task.status.state.to_string() } else { reason }
}

/// Trims the text and replaces control characters with spaces.
fn single_line(text: &str) -> String {
    text.trim().chars().map(|c| if c.is_control() { ' ' } else { c }).collect()
}

/// Formats a duration in whole seconds, or in milliseconds if it is less than a second.
fn format_duration(time: Duration) -> String {
    if time < Duration::from_secs(1) { format!("{} ms", time.as_millis()) } else { format!("{} s", time.as_secs()) }
}
