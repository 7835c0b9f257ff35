//! The log broker, which connects log readers to the nodes that have the containers. Logs only pass
//! through the leader's memory and are not stored there.
//!
//! The lines of all tasks are delivered in timestamp order: each node sends its lines in order, and
//! the reader merges the nodes' streams. Every queue is bounded, so a slow reader slows down the
//! nodes' streams but never a container. If a node has no session or does not respond in time, the
//! reader gets a notice and still receives the other nodes' lines.

mod publish;
mod reader;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cluster_api::merge::Timestamped;
use cluster_api::pb;
use cluster_types::{LogFilter, NodeId, TaskId};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

pub(crate) use reader::{LogQuery, LogStream, TaskSelector, has_container};

/// The number of lines buffered for one reader.
const READER_BUFFER_LINES: usize = 256;
/// The number of lines buffered per node for merging.
const NODE_BUFFER_LINES: usize = 64;
/// The maximum number of concurrent readers.
const MAX_READERS: usize = 1_000;
/// How long a node may take to start responding to a request.
const FIRST_RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a node may search for its next line before the lines of other nodes are sent first.
const SEARCH_MERGE_DELAY: Duration = Duration::from_secs(60);
/// The interval for checking whether a node has connected or reconnected.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long new lines are delayed in case an idle node sends earlier ones.
const MERGE_DELAY: Duration = Duration::from_millis(200);

/// The log readers on this manager.
#[derive(Default)]
pub(crate) struct LogBroker {
    subscriptions: Mutex<BTreeMap<String, Arc<Subscription>>>,
}

/// The state of one reader.
pub(crate) struct Subscription {
    id: String,
    lines: mpsc::Sender<Result<pb::LogsResponse, Status>>,
    nodes: Mutex<BTreeMap<NodeId, NodeRequests>>,
    /// Whether the reader requested the logs of a whole service. If so, tasks whose containers were
    /// removed are skipped silently.
    of_service: bool,
    /// The services whose HTTP access logs are read from all routers. If this is not empty, the
    /// tasks' output is not read.
    routed: Vec<String>,
    /// The services whose archives are searched.
    archives: Vec<String>,
    /// The names in `archives` that are no service, and of which no node has reported any logs.
    unknown: Mutex<BTreeSet<String>>,
    filter: LogFilter,
}

/// A log line that can be merged by timestamp. [`LineStream`] carries the lines of one response in
/// order.
struct TimedLine(pb::LogLine);
type LineStream = ReceiverStream<TimedLine>;

impl Timestamped for TimedLine {
    fn at_ns(&self) -> u64 {
        self.0.at_ns
    }
}

/// The log requests sent to one node, and their progress.
#[derive(Default)]
struct NodeRequests {
    tasks: BTreeSet<TaskId>,
    /// The requests by id. Each holds the sender for its log lines. The sender is taken out when
    /// the node starts responding.
    requests: BTreeMap<String, Option<mpsc::Sender<TimedLine>>>,
    /// The number of the node's session at the time of the first request, or `None` if it had no
    /// session.
    session: Option<u64>,
}

impl LogBroker {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Arc<Subscription>>> {
        self.subscriptions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn add(&self, subscription: &Arc<Subscription>) -> Result<(), Status> {
        let mut subscriptions = self.lock();
        if subscriptions.len() >= MAX_READERS {
            return Err(Status::resource_exhausted(format!(
                "the limit of {MAX_READERS} open log readers has been reached; close some and try again"
            )));
        }
        subscriptions.insert(subscription.id.clone(), Arc::clone(subscription));
        Ok(())
    }

    fn remove(&self, id: &str) {
        self.lock().remove(id);
    }

    /// Returns the subscription that a request to a node belongs to.
    fn of_request(&self, request: &str) -> Option<Arc<Subscription>> {
        let (id, _) = request.split_once('.')?;
        self.lock().get(id).cloned()
    }
}

impl Subscription {
    fn nodes(&self) -> MutexGuard<'_, BTreeMap<NodeId, NodeRequests>> {
        self.nodes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn unknown(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.unknown.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether a task name such as `web.3` belongs to a service whose archives are searched.
    fn searches(&self, task_name: &str) -> bool {
        task_name.split_once('.').is_some_and(|(service, _)| self.archives.iter().any(|name| name == service))
    }

    /// Records a request to a node for the logs of `tasks`. Returns a new request id, the tasks
    /// that were not requested before, and the stream of lines. Every request needs its own id,
    /// because an agent responds to each id only once. Returns `None` if there is nothing new to
    /// request.
    fn add_request(
        &self,
        node: NodeId,
        session: Option<u64>,
        tasks: impl IntoIterator<Item = TaskId>,
    ) -> Option<(String, Vec<TaskId>, LineStream)> {
        let mut nodes = self.nodes();
        let asked = nodes.entry(node).or_insert_with(|| NodeRequests { session, ..NodeRequests::default() });
        let new: Vec<TaskId> = tasks.into_iter().filter(|task| asked.tasks.insert(*task)).collect();
        let needs_tasks = self.routed.is_empty() && self.archives.is_empty();
        if new.is_empty() && (needs_tasks || !asked.requests.is_empty()) {
            return None;
        }
        let request = format!("{}.{}", self.id, asked.requests.len());
        let (sender, lines) = mpsc::channel(NODE_BUFFER_LINES);
        asked.requests.insert(request.clone(), Some(sender));
        Some((request, new, ReceiverStream::new(lines)))
    }

    /// Abandons the requests that a node has not started to respond to.
    fn abandon_requests(&self, node: NodeId) {
        if let Some(asked) = self.nodes().get_mut(&node) {
            asked.requests.values_mut().for_each(|way| *way = None);
        }
    }

    /// Takes the sender for a request's lines when the node starts responding. Returns `None` if
    /// the request is unknown or already has a response.
    fn take_sender(&self, node: NodeId, request: &str) -> Option<mpsc::Sender<TimedLine>> {
        self.nodes().get_mut(&node)?.requests.get_mut(request)?.take()
    }

    fn was_requested(&self, node: NodeId, task: TaskId) -> bool {
        self.nodes().get(&node).is_some_and(|asked| asked.tasks.contains(&task))
    }

    /// Returns the nodes that have not responded to any request.
    fn unresponsive_nodes(&self) -> Vec<NodeId> {
        let silent = |asked: &NodeRequests| !asked.requests.is_empty() && asked.requests.values().all(Option::is_some);
        self.nodes().iter().filter(|(_, asked)| silent(asked)).map(|(node, _)| *node).collect()
    }

    /// Sends an item to the reader, waiting if it is slow. Returns whether the reader is still
    /// connected.
    async fn send(&self, item: pb::logs_response::Item) -> bool {
        self.lines.send(Ok(pb::LogsResponse { item: Some(item) })).await.is_ok()
    }

    async fn send_notice(&self, node: String, text: impl Into<String>) -> bool {
        self.send(pb::logs_response::Item::Notice(pb::LogNotice { node, text: text.into() })).await
    }
}
