//! Queries the resource usage of nodes and tasks. All affected nodes are queried at
//! once over their sessions, and each response is streamed to the client as it arrives. A node that
//! is not connected or does not respond in time is reported as such.

pub(crate) mod activity;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster_api::pb;
use cluster_api::pb::manager_message::Item;
use cluster_state::{NodeUsage, View};
use cluster_types::evidence::{Question, Reply};
use cluster_types::{NodeId, TaskId};
use futures::StreamExt as _;
use futures::stream::BoxStream;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use crate::core::Core;
use crate::pending_requests::UsageResponses;

/// How long a node may take to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long it may take to search its archive of requests.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(60);
/// The number of responses buffered for a slow client.
const RESPONSE_BUFFER: usize = 16;

/// The stream of the nodes' responses.
pub(crate) type UsageStream = BoxStream<'static, Result<pb::UsageResponse, Status>>;

/// Returns a query to every router for the request counts of `services`, or of all services if it
/// is empty.
pub(crate) fn router_queries(view: &View, services: Vec<String>) -> BTreeMap<NodeId, pb::UsageWanted> {
    let wanted = pb::UsageWanted { routes: true, services, ..pb::UsageWanted::default() };
    view.nodes().filter(|node| node.spec.serves_routes()).map(|node| (node.id, wanted.clone())).collect()
}

/// Sends a query to each node and returns the stream of responses.
pub(crate) fn query(core: &Arc<Core>, wanted: BTreeMap<NodeId, pb::UsageWanted>) -> Result<UsageStream, Status> {
    let asked = core.questions.register(wanted.keys().copied())?;
    let (tell, told) = mpsc::channel(RESPONSE_BUFFER);
    cluster_async::spawn(collect_responses(Arc::clone(core), wanted, asked, tell));
    Ok(ReceiverStream::new(told).boxed())
}

/// Returns the responses of the nodes that respond in time.
pub(crate) async fn responses(core: &Arc<Core>, queries: BTreeMap<NodeId, pb::UsageWanted>) -> Vec<pb::UsageResponse> {
    let Ok(responses) = query(core, queries) else { return Vec::new() };
    responses.filter_map(|response| std::future::ready(response.ok().filter(|response| response.silent.is_empty()))).collect().await
}

/// Asks nodes a question about a release, and returns the replies that arrive in time.
pub(crate) async fn inquire(core: &Core, nodes: &[NodeId], question: &Question, timeout: Duration) -> Vec<(NodeId, Reply)> {
    let (Ok(mut asked), Ok(inquiry)) = (core.questions.register(nodes.iter().copied()), serde_json::to_string(question)) else {
        return Vec::new();
    };
    for node in nodes {
        let wanted = pb::UsageWanted { question: asked.id.clone(), inquiry: inquiry.clone(), ..pb::UsageWanted::default() };
        if !core.sessions.get(*node).is_some_and(|session| session.send(Item::UsageWanted(wanted))) {
            asked.abandon(*node);
        }
    }
    let (until, mut replies) = (Instant::now() + timeout, Vec::new());
    while let Ok(Some((node, usage))) = timeout_at(until, asked.next()).await {
        // A node that has missed an upgrade sends no reply.
        replies.push((node, serde_json::from_str(&usage.reply).unwrap_or(Reply::Unavailable)));
    }
    replies
}

/// Makes a node send a message, with a query that asks for nothing and whose response is discarded.
pub(crate) fn ping(core: &Core, node: NodeId) {
    if let Some(session) = core.sessions.get(node) {
        session.send(Item::UsageWanted(pb::UsageWanted::default()));
    }
}

/// Sends the queries and forwards the responses, until all nodes have responded, the timeout
/// expires or the client disconnects.
async fn collect_responses(
    core: Arc<Core>,
    wanted: BTreeMap<NodeId, pb::UsageWanted>,
    mut asked: UsageResponses,
    tell: mpsc::Sender<Result<pb::UsageResponse, Status>>,
) {
    let timeout = if wanted.values().any(|wanted| wanted.requests.is_some()) { SEARCH_TIMEOUT } else { RESPONSE_TIMEOUT };
    let until = Instant::now() + timeout;
    let loads: BTreeMap<NodeId, NodeUsage> = core.raft.view().node_usage().collect();
    for (node, wanted) in wanted {
        let question = Item::UsageWanted(pb::UsageWanted { question: asked.id.clone(), ..wanted });
        let sent = core.sessions.get(node).is_some_and(|session| session.send(question));
        if !sent && asked.abandon(node) && tell.send(Ok(unreachable_response(&core.raft.view(), node, "is not connected"))).await.is_err() {
            return;
        }
    }
    loop {
        let next = tokio::select! {
            next = timeout_at(until, asked.next()) => next,
            () = tell.closed() => return,
        };
        let Ok(Some((node, usage))) = next else { break };
        if tell.send(Ok(enriched_response(&core.raft.view(), node, loads.get(&node).copied().unwrap_or_default(), usage))).await.is_err() {
            return;
        }
    }
    let late = format!("did not respond within {} s", timeout.as_secs());
    for node in asked.pending_nodes() {
        if tell.send(Ok(unreachable_response(&core.raft.view(), node, &late))).await.is_err() {
            return;
        }
    }
}

fn unreachable_response(view: &View, node: NodeId, why: &str) -> pb::UsageResponse {
    pb::UsageResponse { silent: why.to_owned(), ..base_response(view, node) }
}

fn base_response(view: &View, node: NodeId) -> pb::UsageResponse {
    let hostname = view.node(node).map_or_else(|| node.short(), |node| node.description.hostname.clone());
    pb::UsageResponse { node: node.to_string(), node_hostname: hostname, ..pb::UsageResponse::default() }
}

/// Adds data from the state to a node's response. Tasks that are not on that node are dropped,
/// because a node may only report its own.
fn enriched_response(view: &View, id: NodeId, load: NodeUsage, usage: pb::NodeUsage) -> pb::UsageResponse {
    let own = |usage: pb::TaskUsage| {
        let task = usage.task.parse().ok().and_then(|task: TaskId| view.task(task)).filter(|task| task.node == Some(id))?;
        let spec = view.spec_of(task)?;
        Some(pb::TaskUsage {
            task_name: task.name(&spec.name),
            service: task.service.to_string(),
            service_name: spec.name.clone(),
            limits: Some((&spec.task.limits).into()),
            reserved: Some((&spec.task.reservation).into()),
            ..usage
        })
    };
    pb::UsageResponse {
        host: usage.host,
        disk_used: usage.disk_used,
        disk_size: usage.disk_size,
        headroom: usage.headroom,
        capacity: view.node(id).map(|node| (&node.description.capacity).into()),
        reserved: Some((&load.reserved).into()),
        tasks_held: load.tasks,
        tasks: usage.tasks.into_iter().filter_map(own).collect(),
        volumes: usage.volumes,
        routes: usage.routes,
        paths: usage.paths,
        loads: usage.loads,
        inventory: usage.inventory,
        requests: usage.requests,
        ..base_response(view, id)
    }
}
