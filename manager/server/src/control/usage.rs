//! Resource usage of nodes, services and tasks. This module selects the nodes and containers to
//! query, and each node reports its own usage.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_api::{ApiError, FieldError, pb};
use cluster_decide::planning::scope::Scope;
use cluster_state::View;
use cluster_types::{NamedContent, NamedKind, NodeId, Task, TaskState};
use futures::{StreamExt as _, TryStreamExt as _};
use tonic::Status;

use super::reference::{self, ServiceOrTask};
use crate::core::Core;
use crate::scope;
use crate::usage::{self, UsageStream};

/// The total length of the filters in a search for requests.
const MAX_SEARCH_BYTES: usize = 1_024;

/// Queries the nodes that the request selects, and returns a stream of their responses.
pub(super) async fn open(core: &Arc<Core>, request: &pb::UsageRequest) -> Result<UsageStream, Status> {
    core.term().ok_or_else(|| core.not_leader_error())?;
    let view = core.read_current().await?;
    if let Some(search) = request.requests.as_ref().filter(|search| !scope::of(&view).has_service(&search.service)) {
        return Err(ApiError::not_found("service", &format!("{:.70}", search.service)).into());
    }
    let (responses, limits) = (usage::query(core, queries_by_node(&view, request)?)?, scope::limits());
    Ok(responses.map_ok(move |response| retain_own(response, &Scope::new(&view, limits.clone()))).boxed())
}

fn retain_own(mut response: pb::UsageResponse, own: &Scope<'_>) -> pb::UsageResponse {
    if own.is_limited() {
        response.tasks.retain(|task| own.has_service(&task.service_name));
        response.volumes.retain(|volume| own.has_volume(&volume.name));
        response.routes.retain(|route| own.has_service(&route.service));
        response.loads.retain(|service, _| own.has_service(service));
    }
    response
}

/// Returns a query for each node that stores local volumes, with the names of those volumes.
fn volume_queries(view: &View) -> BTreeMap<NodeId, pb::UsageWanted> {
    let mut wanted: BTreeMap<NodeId, pb::UsageWanted> = BTreeMap::new();
    for named in view.named_of(NamedKind::Volume, "") {
        let NamedContent::Volume(volume) = &named.content else { continue };
        if let Some(node) = volume.node.filter(|_| volume.options.is_empty()) {
            wanted.entry(node).or_default().volumes.push(named.name.clone());
        }
    }
    for node in view.nodes().filter(|node| !node.description.standalone.volumes.is_empty() || !node.found_volumes.is_empty()) {
        let volumes = &mut wanted.entry(node.id).or_default().volumes;
        volumes.extend(node.description.standalone.volumes.union(&node.found_volumes).cloned());
        volumes.sort();
        volumes.dedup();
    }
    wanted
}

/// Returns the query for each node.
fn queries_by_node(view: &View, request: &pb::UsageRequest) -> Result<BTreeMap<NodeId, pb::UsageWanted>, Status> {
    if !request.paths_of.is_empty() {
        let nodes = request.paths_of.iter().filter_map(|id| view.node(id.parse().ok()?));
        return Ok(nodes.map(|node| (node.id, pb::UsageWanted { paths: true, ..pb::UsageWanted::default() })).collect());
    }
    if let Some(search) = &request.requests {
        if search.service.len() + search.path_prefix.len() + search.group_by.len() + search.statuses.len() > MAX_SEARCH_BYTES {
            return Err(ApiError::invalid(vec![FieldError::new("requests", format!("is longer than {MAX_SEARCH_BYTES} bytes"))]).into());
        }
        // A node that serves no routes now may have done so earlier.
        return Ok(view.nodes().map(|node| (node.id, pb::UsageWanted { requests: Some(search.clone()), ..Default::default() })).collect());
    }
    if request.volumes {
        return Ok(volume_queries(view));
    }
    if request.routes {
        return Ok(usage::router_queries(view, request.references.clone()));
    }
    if request.nodes {
        return Ok(view.nodes().map(|node| (node.id, pb::UsageWanted::default())).collect());
    }
    let runs = |task: &&Arc<Task>| matches!(task.status.state, TaskState::Starting | TaskState::Running);
    let mut wanted: BTreeMap<NodeId, pb::UsageWanted> = BTreeMap::new();
    if request.references.is_empty() {
        let nodes = view.tasks().filter(runs).filter_map(|task| task.node);
        return Ok(nodes.map(|node| (node, pb::UsageWanted { all: true, ..pb::UsageWanted::default() })).collect());
    }
    for text in &request.references {
        let tasks: Vec<&Arc<Task>> = match reference::service_or_task(view, text)? {
            ServiceOrTask::Service(service) => view.tasks_of_service(service.id).filter(runs).collect(),
            ServiceOrTask::Task(task) => vec![task],
        };
        for (node, task) in tasks.into_iter().filter_map(|task| Some((task.node?, task.id))) {
            wanted.entry(node).or_default().tasks.push(task.to_string());
        }
    }
    Ok(wanted)
}
