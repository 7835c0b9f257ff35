//! Implements `cluster why`: returns the diagnosis, and explains node by node why a task was placed
//! where it is or is still pending.

use std::fmt::Write as _;
use std::sync::Arc;

use cluster_api::{ApiError, pb};
use cluster_decide::networking::routes;
use cluster_decide::schedule::{Explanation, NodeVerdict, Score, Subject, why};
use cluster_decide::services::autoscale;
use cluster_state::View;
use cluster_types::{NodeId, Task, TaskState};

use super::diagnosis;
use super::reference::{self, ServiceOrTask};
use crate::core::{Core, Freshness};
use crate::usage::activity;

/// Explains the placement of a service or task, or of the service behind a route's hostname.
pub(super) async fn explain(core: &Arc<Core>, request: pb::ExplainRequest) -> Result<(pb::ExplainResponse, Freshness), ApiError> {
    let (view, freshness) = core.read().await;
    let subject = match reference::service_or_task(&view, &request.reference) {
        Ok(ServiceOrTask::Service(service)) => Subject::Service(service.id),
        Ok(ServiceOrTask::Task(task)) => Subject::Task(task.id),
        Err(error) => Subject::Service(
            routes::service_for(&view, &request.reference).filter(|it| crate::scope::of(&view).has_spec(&it.spec)).ok_or(error)?.id,
        ),
    };
    let table = why(&view, core.clock.now(), subject).ok_or_else(|| ApiError::not_found("service", &request.reference))?;
    let service = view.service(table.service).ok_or_else(|| ApiError::not_found("service", &request.reference))?;
    if freshness != Freshness::Stale {
        activity::refresh(core, &view, service).await;
    }
    let routes = routes::explain(&view, service, core.clock.now());
    let scaling = autoscale::describe(&service.spec, core.readings().scaling.get(&service.id));
    let task = if let Subject::Task(task) = subject { Some(task) } else { None };
    let findings = diagnosis::findings(&diagnosis::snapshot(core, &view, Some(service)), service, task, &request);
    Ok((pb::ExplainResponse { routes, scaling, findings, ..explain_response(&view, &table) }, freshness))
}

fn explain_response(view: &View, table: &Explanation) -> pb::ExplainResponse {
    let task = table.task.and_then(|id| view.task(id));
    let nodes = table.rows.iter().map(|row| {
        let (rank, mut verdict) = describe_verdict(view, &row.verdict);
        if let Some(fault) = view.node(row.node).and_then(|node| node.network_fault()) {
            let _ = write!(verdict, "; its network is failing{}: {fault}", if rank > 0 { ", so the node is ranked last" } else { "" });
        }
        pb::NodeVerdict { node: row.node.to_string(), hostname: row.hostname.clone(), rank, verdict }
    });
    pb::ExplainResponse {
        service: table.service.to_string(),
        service_name: table.name.clone(),
        task: table.task.map(|id| id.to_string()).unwrap_or_default(),
        task_name: task.map(|task| task.name(&table.name)).unwrap_or_default(),
        placed: table.placed.map(|id| id.to_string()).unwrap_or_default(),
        placed_hostname: table.placed.map(|id| hostname(view, id)).unwrap_or_default(),
        waiting: table.waiting,
        nodes: nodes.collect(),
        remedies: table.remedies.clone(),
        failure: last_failure(view, table).unwrap_or_default(),
        ..Default::default()
    }
}

/// Describes the most recent task failure, unless a newer task is serving in the same slot.
fn last_failure(view: &View, table: &Explanation) -> Option<String> {
    let of = table.task.and_then(|id| view.task(id));
    let is_meant = |task: &&Arc<Task>| of.is_none_or(|of| task.slot == of.slot && (task.slot > 0 || task.node == of.node));
    let tasks = || view.tasks_of_service(table.service).filter(is_meant);
    let failed = tasks().filter(|task| matches!(task.status.state, TaskState::Failed | TaskState::Rejected));
    let last = failed.max_by_key(|task| (task.status.at, task.id))?;
    let in_place = |task: &Task| task.slot == last.slot && (task.slot > 0 || task.node == last.node);
    if tasks().any(|task| in_place(task) && task.meta.created > last.meta.created && task.status.is_serving()) {
        return None;
    }
    let place = last.node.map(|node| format!(" on {}", hostname(view, node))).unwrap_or_default();
    Some(format!("{} {}{place}: {}", last.name(&table.name), last.status.state, last.status.reason()))
}

pub(super) fn hostname(view: &View, node: NodeId) -> String {
    view.node(node).map_or_else(|| node.to_string(), |node| node.description.hostname.clone())
}

/// Returns a node's rank, or 0 if it is not eligible, and the explanation.
fn describe_verdict(view: &View, verdict: &NodeVerdict) -> (u64, String) {
    match verdict {
        NodeVerdict::Fits(score) => (score.place, describe_score(score)),
        NodeVerdict::Refused(refusal) => (0, refusal.to_string()),
        NodeVerdict::HasOne => (0, "already has a task of this service".to_owned()),
        NodeVerdict::Bound(node) => (0, format!("the task is bound to {}", hostname(view, *node))),
    }
}

/// Describes the factors that rank an eligible node, most significant first.
fn describe_score(score: &Score) -> String {
    let mut text = "fits".to_owned();
    if score.failures > 0 {
        let times = if score.failures == 1 { "once".to_owned() } else { format!("{} times", score.failures) };
        let _ = write!(text, ", failed here {times} recently");
    }
    for level in &score.levels {
        let value = if level.value.is_empty() { "(none)" } else { &level.value };
        let _ = write!(text, ", {} task(s) of this service in {}={value}", level.tasks, level.key);
    }
    let _ = write!(text, ", {} task(s) of this service on the node", score.own);
    if score.affinity != 0 {
        let _ = write!(text, ", affinity {:+}", score.affinity);
    }
    let _ = write!(text, ", {}% free, {} task{} in total", score.free / 10, score.tasks, if score.tasks == 1 { "" } else { "s" });
    text
}
