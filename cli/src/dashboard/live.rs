//! Streams the state of the cluster, and logs.

use std::time::Duration;

use cluster_api::pb::{self, logs_response::Item};
use cluster_client::alerts::{self, problem_json};
use cluster_client::{Client, Exit, Failure, LogReader, NodeView, ServiceView, TaskView, call_with_timeout, rfc3339};
use cluster_types::{JobRun, JobStatus, stack_of};
use futures::{FutureExt as _, StreamExt as _};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};

use super::socket::Output;
use super::{User, stacks};
use crate::render::age;
use crate::render::row::{Row as _, ServiceRow, service_state};

/// The longest time between two states. Problems can arise without a change, and the page takes a longer
/// silence for a lost connection.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// The shortest pause between two states.
const MIN_PAUSE: Duration = Duration::from_millis(100);
const MAX_LINES_PER_MESSAGE: usize = 200;
/// The number of past lines that are requested from each task.
const LOG_TAIL: u64 = 500;

/// Sends the state after each change, until it cannot be read.
pub(super) async fn send_states(user: &User, output: &Output) -> Result<(), Failure> {
    let mut changes = None;
    loop {
        if changes.is_none() {
            changes = call_with_timeout(user.client.control().watch(pb::WatchRequest::default())).await.ok();
        }
        let started = Instant::now();
        output.json(state(user).await?).await;
        // A large cluster is read less often, so that a page never keeps the leader busy.
        sleep(started.elapsed().clamp(MIN_PAUSE, REFRESH_INTERVAL)).await;
        let Some(stream) = &mut changes else {
            sleep(REFRESH_INTERVAL / 5).await;
            continue;
        };
        let mut next = timeout(REFRESH_INTERVAL, stream.next()).await.ok();
        while let Some(Some(Ok(_))) = next {
            next = stream.next().now_or_never();
        }
        // The stream ends when the leader changes.
        changes.take_if(|_| next.is_some());
    }
}

async fn state(user: &User) -> Result<Value, Failure> {
    let client = &user.reader();
    let cluster = async { client.read(client.control().get_cluster(pb::GetClusterRequest {})).await };
    let backups =
        async { Ok(client.read(client.control().list_backup_problems(pb::ListBackupProblemsRequest {})).await.unwrap_or_default()) };
    let (cluster, problems, backups, nodes, services, stacks, mut tasks) = tokio::try_join!(
        cluster,
        alerts::problems(client),
        backups,
        client.all::<NodeView>(),
        client.all::<ServiceView>(),
        stacks::summaries(client),
        client.tasks(pb::ListTasksRequest::default()),
    )?;
    TaskView::mark_unreachable(&mut tasks, &services);
    let (internal, services): (Vec<_>, Vec<_>) = services.into_iter().partition(|view| view.spec().is_internal());
    let is_shown = |view: &&TaskView| view.task.should_run() && internal.iter().all(|other| other.service.id != view.task.service);
    Ok(json!({
        "Name": cluster.name,
        "Role": user.role,
        "Limits": cluster.limits.as_ref().map(|limits| &limits.stacks).filter(|stacks| !stacks.is_empty()),
        "Stacks": stacks,
        "Index": cluster.log_index,
        "IsStale": client.exit() != Exit::Done,
        "Problems": Vec::from_iter(problems.problems.iter().map(problem_json)),
        "BackupProblems": Vec::from_iter(backups.problems.iter().filter(|problem| problem.rule.is_empty()).map(|problem| json!({ "Problem": problem.what, "Fix": problem.fix }))),
        "Nodes": Vec::from_iter(nodes.iter().map(node_json)),
        "Services": Vec::from_iter(services.into_iter().map(service_json)),
        "Tasks": Vec::from_iter(tasks.iter().filter(is_shown).map(task_json)),
    }))
}

fn node_json(view: &NodeView) -> Value {
    let (mut object, node) = (view.json(), &view.node);
    object["Address"] = json!(node.description.data_address);
    object["Labels"] = json!(node.spec.labels);
    object["CPUs"] = json!(node.description.capacity.nano_cpus as f64 / 1e9);
    object["MemoryBytes"] = json!(node.description.capacity.memory);
    object
}

fn service_json(view: ServiceView) -> Value {
    let row = ServiceRow(view);
    let (mut object, view) = (row.json(), &row.0);
    object["State"] = json!(service_state(view));
    object["Stack"] = json!(stack_of(&view.spec().labels));
    object["Scale"] = json!(view.spec().mode.tasks());
    object["Version"] = json!(view.service.spec_version.0);
    object["Routes"] = view.spec().routes.iter().map(|route| route.name()).collect();
    object["Message"] = json!(view.service.history.last().map(|revision| &revision.author.message));
    if view.spec().mode.is_job() {
        let (schedule, job) = (view.spec().schedule.as_ref(), view.service.job.as_ref());
        object["Job"] = json!({
            "Schedule": schedule.map(|schedule| &schedule.cron),
            "TimeZone": schedule.map(|schedule| &schedule.time_zone),
            "NextAt": job.and_then(|job| job.next).map(rfc3339),
            "Runs": job.map(runs_json).unwrap_or_default(),
        });
    }
    if let Some(update) = view.service.update.as_ref().filter(|update| !update.state.is_completed()) {
        object["Rollout"] =
            json!({ "State": update.state.as_str(), "Message": update.message, "Updated": view.updated, "Total": view.desired_tasks() });
    }
    object
}

/// Returns the runs of a job, the newest first.
fn runs_json(job: &JobStatus) -> Vec<Value> {
    let is_listed = job.iteration == 0 || job.runs.iter().any(|run| run.iteration == job.iteration);
    let outcome = match job.ended {
        None => "running",
        Some(_) if job.completed < job.wanted => "failed",
        Some(_) => JobRun::COMPLETED,
    };
    let current = (!is_listed).then_some((job.iteration, job.started, job.ended, outcome));
    let earlier = job.runs.iter().rev().map(|run| (run.iteration, run.started, Some(run.ended), run.outcome.as_str()));
    let runs = current.into_iter().chain(earlier);
    runs.map(|(number, started, ended, outcome)| {
        json!({ "Number": number, "StartedAt": started.0, "EndedAt": ended.map(|ended| ended.0), "Result": outcome })
    })
    .collect()
}

fn task_json(view: &TaskView) -> Value {
    let status = &view.task.status;
    json!({
        "ID": view.task.id.to_string(),
        "Service": view.service_name,
        "Slot": view.task.slot,
        "NodeID": view.task.node.map(|node| node.to_string()),
        "State": if status.is_unknown() { "unknown" } else { view.obstacle().unwrap_or(status.state.as_str()) },
        "CreatedAt": rfc3339(view.task.meta.created),
        "Error": view.error(),
    })
}

/// The logs that a page shows. Without a start time, they are followed.
#[derive(Deserialize)]
pub(super) struct LogSelection {
    name: String,
    pattern: String,
    since: Option<u64>,
    until: Option<u64>,
}

pub(super) async fn send_logs(client: &Client, selection: LogSelection, output: &Output) -> Result<(), Failure> {
    let LogSelection { name: reference, pattern, since: since_ms, until: until_ms } = selection;
    let (follow, tail) = (since_ms.is_none(), Some(LOG_TAIL));
    let request = pb::LogsRequest { reference, pattern, since_ms, until_ms, follow, archives: !follow, tail, ..pb::LogsRequest::default() };
    let reader = LogReader::open(client, request, age::now()).await?;
    let items =
        futures::stream::try_unfold(reader, |mut reader| async { Ok::<_, Failure>(reader.next().await?.map(|item| (item, reader))) });
    let mut batches = Box::pin(items.ready_chunks(MAX_LINES_PER_MESSAGE));
    while let Some(batch) = batches.next().await {
        let lines = batch.into_iter().map(|item| item.map(line_json)).collect::<Result<Vec<_>, _>>()?;
        output.json(json!({ "Lines": lines })).await;
    }
    Ok(())
}

fn line_json(item: Item) -> Value {
    match item {
        Item::Line(line) => {
            json!({ "Time": line.at_ns / 1_000_000, "Source": line.task_name, "Text": String::from_utf8_lossy(&line.text) })
        }
        Item::Notice(notice) => json!({ "Time": null, "Source": notice.node, "Text": notice.text }),
    }
}
