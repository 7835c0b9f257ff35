//! Completes the error of a failed deploy with the failed container's last lines, and with what is
//! serving now.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster_api::pb;
use cluster_types::{Task, TaskState, UpdateState, Version};

use crate::wait::progress::WaitGoal;
use crate::{Client, Failure, ServiceView, TaskView};

const LOG_LINES: u64 = 10;
/// How long to wait for a log, whose node may be unreachable.
const LOG_TIMEOUT: Duration = Duration::from_secs(5);

/// Describes the services in `failed`, of which the first caused `failure`. A service that cannot be
/// read is left out, so that the original error is not lost.
pub(super) async fn explain(client: &Client, mut failure: Failure, failed: &[WaitGoal]) -> Failure {
    let mut states = Vec::new();
    for (index, goal) in failed.iter().enumerate() {
        let Ok(view) = client.one::<ServiceView>(&goal.name).await else { continue };
        let Ok(tasks) = client.tasks_of(&view).await else { continue };
        // The undoing of a release also stops the healthy tasks of its other services.
        let suspects = tasks.iter().filter(|task| is_suspect(task, goal) && (index == 0 || task.task.status.state != TaskState::Shutdown));
        // The error already quotes the output that the first service's task reported itself.
        if let Some(task) = suspects.max_by_key(|task| task.task.meta.created).filter(|task| index > 0 || task.task.status.output.is_none())
            && let Ok(Some(lines)) = tokio::time::timeout(LOG_TIMEOUT, last_lines(client, task)).await
        {
            failure = failure.cause(format!("the last output of {}:{lines}", task.name()));
        }
        // After a rollback, the tasks of the deployed version are gone, and any others are restored.
        let update = view.service.update.as_ref().filter(|update| goal.floor.is_some_and(|floor| update.target >= floor) && !goal.rollback);
        let is_restored = update.is_some_and(|update| update.state == UpdateState::RollbackCompleted);
        states.push(serving_state(&goal.name, goal.floor, is_restored, &tasks));
    }
    let note: Vec<String> = failure.note.take().into_iter().chain((!states.is_empty()).then(|| states.join(" "))).collect();
    if note.is_empty() { failure } else { failure.note(note.join("\n")) }
}

/// Returns whether a task of the deployed version had a container and did not work.
fn is_suspect(view: &TaskView, goal: &WaitGoal) -> bool {
    let (task, status) = (&view.task, &view.task.status);
    let is_deployed = goal.floor.is_none_or(|floor| task.spec_version == floor || task.should_run() && task.spec_version > floor);
    is_deployed
        && status.container.is_some()
        && status.state >= TaskState::Running
        && !status.is_serving()
        && !status.is_unknown()
        && !goal.ended.contains(&task.id)
}

async fn last_lines(client: &Client, task: &TaskView) -> Option<String> {
    read_lines(
        client,
        pb::LogsRequest { reference: task.task.id.to_string(), tail: Some(LOG_LINES), ..Default::default() },
        &BTreeSet::new(),
    )
    .await
}

/// Quotes what the containers of a release that began at a time have logged. The service may have been removed.
pub(super) async fn last_output(client: &Client, service: &str, since_ms: u64) -> Option<String> {
    let request = pb::LogsRequest {
        reference: service.to_owned(),
        tail: Some(LOG_LINES),
        since_ms: Some(since_ms),
        archives: true,
        ..Default::default()
    };
    let others = tasks_of_other_releases(client, service, since_ms).await.unwrap_or_default();
    let lines = tokio::time::timeout(LOG_TIMEOUT, read_lines(client, request, &others)).await.ok()??;
    let lines = Vec::from_iter(lines.lines().skip(1));
    Some(format!("the last output of {service}:\n{}", lines[lines.len().saturating_sub(usize::try_from(LOG_LINES).ok()?)..].join("\n")))
}

/// Returns the IDs of the tasks that ran before a release that has been undone, or that have replaced its tasks.
async fn tasks_of_other_releases(client: &Client, service: &str, since_ms: u64) -> Result<BTreeSet<String>, Failure> {
    let view = client.one::<ServiceView>(service).await?;
    let is_other =
        |task: &Task| task.meta.created.0 < since_ms || task.spec_version == view.service.spec_version && task.status.is_serving();
    Ok(client.tasks_of(&view).await?.iter().filter(|view| is_other(&view.task)).map(|view| view.task.id.to_string()).collect())
}

async fn read_lines(client: &Client, request: pb::LogsRequest, skipped_tasks: &BTreeSet<String>) -> Option<String> {
    let request = pb::LogsRequest { masks_secrets: true, ..request };
    let (mut stream, mut lines) = (client.control().logs(request).await.ok()?.into_inner(), String::new());
    while let Ok(Some(response)) = stream.message().await {
        if let Some(pb::logs_response::Item::Line(line)) = response.item
            && !skipped_tasks.contains(&line.task)
        {
            lines += &format!("\n  | {}", String::from_utf8_lossy(&line.text).chars().take(500).collect::<String>().trim_end());
        }
    }
    (!lines.is_empty()).then_some(lines)
}

/// Says in one sentence which version of a service is serving. `deployed` is the spec version that
/// the deploy created.
fn serving_state(name: &str, deployed: Option<Version>, is_restored: bool, tasks: &[TaskView]) -> String {
    let serves = |view: &&TaskView| view.task.should_run() && view.task.status.is_serving() && !view.is_unreachable;
    let serving: Vec<Version> = tasks.iter().filter(serves).map(|view| view.task.spec_version).collect();
    let older = serving.iter().filter(|version| deployed.is_some_and(|deployed| **version < deployed)).count();
    let all = serving.len();
    match all {
        0 if tasks.iter().any(|view| view.is_unreachable) => format!("No container of {name} listens on its target ports."),
        0 if tasks.iter().any(|view| view.task.status.state == TaskState::Running && !view.task.status.is_unknown()) => {
            format!("No container of {name} is healthy.")
        }
        0 => format!("Nothing of {name} is running."),
        _ if older == all => format!("For {name}, the previous version is still serving."),
        _ if is_restored => format!("For {name}, the previous version is serving again."),
        _ if older > 0 => format!("For {name}, the previous version is still serving in {older} of {all} containers."),
        1 => format!("One container of {name} is running."),
        _ => format!("{all} containers of {name} are running."),
    }
}
