//! The reader side of the log broker. It requests logs from the nodes and merges their responses,
//! until everything is read or the client disconnects.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use cluster_api::merge::LogMerger;
use cluster_api::pb::logs_response::Item as Answered;
use cluster_api::pb::manager_message::Item;
use cluster_api::{ApiError, FieldError, pb};
use cluster_raft::StateUpdate;
use cluster_state::View;
use cluster_types::{LogFilter, NodeId, Object, ServiceId, Task, TaskId, TaskState};
use futures::stream::BoxStream;
use futures::{FutureExt as _, StreamExt as _};
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::{
    FIRST_RESPONSE_TIMEOUT, LineStream, LogBroker, MERGE_DELAY, NodeRequests, POLL_INTERVAL, READER_BUFFER_LINES, SEARCH_MERGE_DELAY,
    Subscription,
};
use crate::core::{Core, LeaderTerm};

/// The logs that a client requests.
#[derive(Default)]
pub(crate) struct LogQuery {
    /// The selected tasks that already exist.
    pub(crate) tasks: Vec<TaskId>,
    /// The services or slots that these and future tasks belong to. Empty if only individual tasks
    /// were selected.
    pub(crate) of: Vec<TaskSelector>,
    /// The services whose HTTP access logs are requested instead of the tasks' output.
    pub(crate) routed: Vec<String>,
    pub(crate) follow: bool,
    pub(crate) tail: Option<u64>,
    pub(crate) since_ms: Option<u64>,
    pub(crate) until_ms: Option<u64>,
    /// The regular expression that lines must match, or empty.
    pub(crate) pattern: String,
    /// The services whose archives are searched.
    pub(crate) archives: Vec<String>,
    /// Whether the nodes that have none of `tasks` search their archives too.
    pub(crate) on_all_nodes: bool,
}

/// Selects the current and future tasks of a service, or of one of its slots.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TaskSelector {
    pub(crate) service: ServiceId,
    /// The slot, and for a global service the node.
    pub(crate) place: Option<(u64, Option<NodeId>)>,
}

impl TaskSelector {
    /// Returns whether the selector matches a task.
    pub(crate) fn matches(self, task: &Task) -> bool {
        let in_place = |(slot, node): (u64, Option<NodeId>)| task.slot == slot && (slot > 0 || task.node == node);
        task.service == self.service && self.place.is_none_or(in_place)
    }
}

/// The stream of log responses to the client.
pub(crate) type LogStream = BoxStream<'static, Result<pb::LogsResponse, Status>>;

impl LogBroker {
    /// Opens a log stream. The lines of all tasks are merged in timestamp order.
    pub(crate) fn read(self: &Arc<Self>, core: &Arc<Core>, term: LeaderTerm, wanted: LogQuery) -> Result<LogStream, Status> {
        let (lines, received) = mpsc::channel(READER_BUFFER_LINES);
        let id = cluster_types::RequestId::from_bits(rand::random()).to_string();
        let of_service = !wanted.of.is_empty();
        let filter =
            LogFilter::new(None, wanted.until_ms, &wanted.pattern).map_err(|why| ApiError::from(FieldError::new("pattern", why)))?;
        let (view, routed, archives) = (core.raft.view(), wanted.routed.clone(), wanted.archives.clone());
        let unknown = Mutex::new(archives.iter().filter(|name| view.service_by_name(name).is_none()).cloned().collect());
        let subscription = Arc::new(Subscription { id, lines, nodes: Mutex::default(), of_service, routed, archives, unknown, filter });
        self.add(&subscription)?;
        cluster_async::spawn(LogReader { core: Arc::clone(core), broker: Arc::clone(self), term, subscription, wanted }.run());
        Ok(ReceiverStream::new(received).boxed())
    }
}

struct LogReader {
    core: Arc<Core>,
    broker: Arc<LogBroker>,
    term: LeaderTerm,
    subscription: Arc<Subscription>,
    wanted: LogQuery,
}

impl LogReader {
    async fn run(self) {
        tokio::select! {
            () = self.subscription.lines.closed() => {},
            () = self.term.ended.cancelled() => drop(self.subscription.lines.send(Err(self.core.not_leader_error())).await),
            () = self.collect() => self.report_unknown_service().await,
        }
        self.broker.remove(&self.subscription.id);
        // Cancel the requests that have no response yet. Responses in progress end on their own,
        // because their receivers are dropped.
        let asked = std::mem::take(&mut *self.subscription.nodes());
        for (node, asked) in asked {
            let Some(session) = self.core.sessions.get(node) else { continue };
            for (request, _) in asked.requests.into_iter().filter(|(_, way)| way.is_some()) {
                session.send(Item::LogsDone(request));
            }
        }
    }

    /// Requests logs from the nodes, including those of new tasks when following. Returns when no
    /// more lines can arrive.
    async fn collect(&self) {
        let (view, mut feed) = self.core.raft.subscribe();
        let tasks = self.wanted.tasks.iter().filter_map(|id| view.task(*id).cloned());
        // A task that was named explicitly gets a notice if it has no logs. For a service, such
        // tasks are skipped.
        let tasks: Vec<Arc<Task>> = tasks.filter(|task| self.wanted.of.is_empty() || has_container(task)).collect();
        let first_wait = if self.wanted.archives.is_empty() { FIRST_RESPONSE_TIMEOUT } else { SEARCH_MERGE_DELAY };
        let mut lines = LogMerger::new(if self.wanted.follow { MERGE_DELAY } else { first_wait });
        let goes_on = self.follows_new_tasks();
        if !goes_on {
            self.await_sessions(&view, &tasks).await;
        }
        self.request_logs(&view, &tasks, &mut lines).await;
        let is_there = || self.wanted.of.iter().any(|of| self.core.raft.view().service(of.service).is_some());
        let timeout = tokio::time::sleep(FIRST_RESPONSE_TIMEOUT);
        tokio::pin!(timeout);
        let mut waiting = true;
        let mut looks = tokio::time::interval(POLL_INTERVAL);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while (goes_on && is_there()) || !lines.is_empty() {
            tokio::select! {
                line = lines.next(), if !lines.is_empty() => {
                    let mut next = line;
                    while let Some(line) = next {
                        if !self.subscription.send(Answered::Line(line.0)).await {
                            return;
                        }
                        next = lines.next().now_or_never().flatten();
                    }
                },
                () = &mut timeout, if waiting => {
                    waiting = false;
                    self.report_unresponsive_nodes().await;
                }
                _ = looks.tick(), if goes_on => if let Some(node) = self.reconnected_node() {
                    let text = format!("{} has reconnected; request the logs again", node_name(&self.core.raft.view(), node));
                    drop(self.subscription.lines.send(Err(Status::unavailable(text))).await);
                    return;
                },
                message = feed.next(), if goes_on => match message {
                    Some(message) => self.add_new_tasks(message, &mut lines).await,
                    None => return,
                },
            }
        }
    }

    /// Returns whether the reader also waits for new tasks. This applies only when following a
    /// service or a slot, not an individual task.
    fn follows_new_tasks(&self) -> bool {
        self.wanted.follow && !self.wanted.of.is_empty()
    }

    /// Waits briefly for the tasks' nodes to connect, for example after a daemon restart. Nodes
    /// that are down are not waited for.
    async fn await_sessions(&self, view: &View, tasks: &[Arc<Task>]) {
        let nodes: BTreeSet<NodeId> = tasks.iter().filter_map(|task| task.node).chain(self.further_nodes(view)).collect();
        // A node that is still not connected is reported when its logs are requested.
        let _ = timeout(FIRST_RESPONSE_TIMEOUT, self.core.wait_for_reconnects(&Vec::from_iter(nodes))).await;
    }

    /// Returns the nodes that get the request even if they have none of the tasks.
    fn further_nodes(&self, view: &View) -> impl Iterator<Item = NodeId> {
        let is_for_routers = !self.wanted.routed.is_empty();
        view.nodes().filter(move |node| self.wanted.on_all_nodes || (is_for_routers && node.spec.serves_routes())).map(|node| node.id)
    }

    /// Fails the stream if a name is neither a service nor in any archive.
    async fn report_unknown_service(&self) {
        let Some(name) = self.subscription.unknown().pop_first() else { return };
        drop(self.subscription.lines.send(Err(ApiError::not_found("service", &name).into())).await);
    }

    /// Requests the logs of tasks from their nodes. Removed nodes are skipped.
    async fn request_logs(&self, view: &View, tasks: &[Arc<Task>], lines: &mut LogMerger<LineStream>) {
        let mut nodes: BTreeMap<NodeId, Vec<TaskId>> = self.further_nodes(view).map(|node| (node, Vec::new())).collect();
        for task in tasks.iter().filter(|_| self.wanted.routed.is_empty()) {
            if let Some(node) = task.node.filter(|node| view.node(*node).is_some()) {
                nodes.entry(node).or_default().push(task.id);
            }
        }
        for (node, tasks) in nodes {
            let session = self.core.sessions.get(node).map(|session| session.number);
            let Some((request, new, answer)) = self.subscription.add_request(node, session, tasks) else { continue };
            if self.send_request(node, request, &new) {
                lines.push(answer);
            } else {
                self.subscription.abandon_requests(node);
                let end = if self.follows_new_tasks() { "will follow once it connects" } else { "are missing" };
                self.subscription.send_notice(node_name(view, node), format!("the node is not connected: its logs {end}")).await;
            }
        }
    }

    /// Returns a node that has connected or reconnected since the logs were first requested. Its
    /// new session has not received the request. Only the client knows which of the node's lines it
    /// already has, so the stream must end and the client must resume it.
    fn reconnected_node(&self) -> Option<NodeId> {
        let nodes = self.subscription.nodes();
        let is_new =
            |node: NodeId, asked: &NodeRequests| self.core.sessions.get(node).is_some_and(|session| asked.session != Some(session.number));
        nodes.iter().find(|(node, asked)| is_new(**node, asked)).map(|(node, _)| *node)
    }

    fn send_request(&self, node: NodeId, subscription: String, tasks: &[TaskId]) -> bool {
        let wanted = pb::LogsWanted {
            subscription,
            tasks: tasks.iter().map(ToString::to_string).collect(),
            follow: self.wanted.follow,
            tail: self.wanted.tail,
            since_ms: self.wanted.since_ms,
            requests: self.wanted.routed.clone(),
            archives: self.wanted.archives.clone(),
            until_ms: self.wanted.until_ms,
            pattern: self.wanted.pattern.clone(),
        };
        self.core.sessions.get(node).is_some_and(|session| session.send(Item::LogsWanted(wanted)))
    }

    async fn report_unresponsive_nodes(&self) {
        let view = self.core.raft.view();
        // When following, keep the request open, so that late lines are still delivered.
        let end = if self.wanted.follow { "will follow once it responds" } else { "are missing" };
        for node in self.subscription.unresponsive_nodes() {
            if !self.wanted.follow {
                self.subscription.abandon_requests(node);
            }
            let text = format!("the node did not respond within {} s: its logs {end}", FIRST_RESPONSE_TIMEOUT.as_secs());
            self.subscription.send_notice(node_name(&view, node), text).await;
        }
    }

    /// Requests the logs of new matching tasks once they have a container.
    async fn add_new_tasks(&self, message: StateUpdate, lines: &mut LogMerger<LineStream>) {
        let view = self.core.raft.view();
        let tasks: Vec<Arc<Task>> = match message {
            StateUpdate::Applied(applied) => applied.events.iter().filter_map(|event| self.selected_task(&event.object)).collect(),
            StateUpdate::Resync => {
                let all = self.wanted.of.iter().flat_map(|of| view.tasks_of_service(of.service));
                all.filter_map(|task| self.selected_task(&Object::Task(Arc::clone(task)))).collect()
            }
        };
        self.request_logs(&view, &tasks, lines).await;
    }

    fn selected_task(&self, object: &Object) -> Option<Arc<Task>> {
        match object {
            Object::Task(task) if self.wanted.of.iter().any(|of| of.matches(task)) && has_container(task) => Some(Arc::clone(task)),
            _ => None,
        }
    }
}

/// Returns whether a task has or had a container that may have written logs, including one that is
/// starting or not yet healthy. Before that, its node has nothing to send.
pub(crate) fn has_container(task: &Task) -> bool {
    let status = &task.status;
    matches!(status.state, TaskState::Starting | TaskState::Running) || (status.state.is_terminal() && status.container.is_some())
}

/// Returns a node's hostname, or its short id if the node was removed.
pub(super) fn node_name(view: &View, node: NodeId) -> String {
    view.node(node).map_or_else(|| node.short(), |node| node.description.hostname.clone())
}
