//! The log broker: joins readers of logs with the nodes that have the containers. Logs pass through the leader's memory and nowhere else.
//!
//! The lines of all tasks come in the order of their times: each node sends those of its containers so, and the reader merges the nodes'.
//! Every queue is bounded: a slow reader slows the nodes' streams down, never a container. A node without a session, or that does not
//! answer in time, is named in a notice; the others' lines come (failures E16, E17).

mod publish;
mod reader;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cluster_api::merge::Timed;
use cluster_api::pb;
use cluster_types::{NodeId, TaskId};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

pub(crate) use reader::{Followed, Read, Wanted, has_container};

/// Lines that wait for one reader.
const LINES: usize = 256;
/// Lines of one node that wait for their turn.
const AHEAD: usize = 64;
/// Readers at the same time.
const READERS: usize = 1_000;
/// From the request to a node's first answer.
const ANSWER: Duration = Duration::from_secs(2);
/// How often it is looked whether a node has come, or come back.
const LOOK: Duration = Duration::from_millis(250);
/// So long new lines of other nodes are held back for earlier ones of a node that has none ready.
const HOLD: Duration = Duration::from_millis(200);

/// All readers of logs on this manager.
#[derive(Default)]
pub(crate) struct Broker {
    subscriptions: Mutex<BTreeMap<String, Arc<Subscription>>>,
}

/// One reader.
pub(crate) struct Subscription {
    id: String,
    lines: mpsc::Sender<Result<pb::LogsResponse, Status>>,
    nodes: Mutex<BTreeMap<NodeId, Asked>>,
    /// Whether it reads all tasks of a service: those whose containers are gone are left out then, without a word.
    of_service: bool,
    /// The services whose requests it reads, from every router, in the place of what tasks write.
    routed: Vec<String>,
}

/// A line on its way, and the lines of one answer in their order.
struct Line(pb::LogLine);
type Lines = ReceiverStream<Line>;

impl Timed for Line {
    fn at_ns(&self) -> u64 {
        self.0.at_ns
    }
}

/// What a node was asked for, and how far it is.
#[derive(Default)]
struct Asked {
    tasks: BTreeSet<TaskId>,
    /// Requests that were sent to it, each with the way for its lines until an answer takes it.
    requests: BTreeMap<String, Option<mpsc::Sender<Line>>>,
    /// The number of the session that it had when it was asked first; none when it had none.
    session: Option<u64>,
}

impl Broker {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Arc<Subscription>>> {
        self.subscriptions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn add(&self, subscription: &Arc<Subscription>) -> Result<(), Status> {
        let mut subscriptions = self.lock();
        if subscriptions.len() >= READERS {
            return Err(Status::resource_exhausted(format!("{READERS} readers of logs are open already; close some and try again")));
        }
        subscriptions.insert(subscription.id.clone(), Arc::clone(subscription));
        Ok(())
    }

    fn remove(&self, id: &str) {
        self.lock().remove(id);
    }

    /// The subscription that a request to a node is of.
    fn of_request(&self, request: &str) -> Option<Arc<Subscription>> {
        let (id, _) = request.split_once('.')?;
        self.lock().get(id).cloned()
    }
}

impl Subscription {
    fn nodes(&self) -> MutexGuard<'_, BTreeMap<NodeId, Asked>> {
        self.nodes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes that a node is asked for tasks. Gives those that it was not asked for before, the id of the request (an agent answers each id
    /// once), and the lines that it will answer with.
    fn ask(&self, node: NodeId, session: Option<u64>, tasks: impl IntoIterator<Item = TaskId>) -> Option<(String, Vec<TaskId>, Lines)> {
        let mut nodes = self.nodes();
        let asked = nodes.entry(node).or_insert_with(|| Asked { session, ..Asked::default() });
        let new: Vec<TaskId> = tasks.into_iter().filter(|task| asked.tasks.insert(*task)).collect();
        if new.is_empty() && (self.routed.is_empty() || !asked.requests.is_empty()) {
            return None;
        }
        let request = format!("{}.{}", self.id, asked.requests.len());
        let (sender, lines) = mpsc::channel(AHEAD);
        asked.requests.insert(request.clone(), Some(sender));
        Some((request, new, ReceiverStream::new(lines)))
    }

    /// Nothing more is expected of what a node has not begun to answer.
    fn give_up(&self, node: NodeId) {
        if let Some(asked) = self.nodes().get_mut(&node) {
            asked.requests.values_mut().for_each(|way| *way = None);
        }
    }

    /// A node begins to answer a request: the way for its lines, when it was asked and has not answered yet.
    fn begins(&self, node: NodeId, request: &str) -> Option<mpsc::Sender<Line>> {
        self.nodes().get_mut(&node)?.requests.get_mut(request)?.take()
    }

    fn was_asked(&self, node: NodeId, task: TaskId) -> bool {
        self.nodes().get(&node).is_some_and(|asked| asked.tasks.contains(&task))
    }

    /// The nodes that have not answered at all.
    fn silent(&self) -> Vec<NodeId> {
        let silent = |asked: &Asked| !asked.requests.is_empty() && asked.requests.values().all(Option::is_some);
        self.nodes().iter().filter(|(_, asked)| silent(asked)).map(|(node, _)| *node).collect()
    }

    /// Passes something on to the reader, and waits while it is slow. Whether it is still there.
    async fn tell(&self, item: pb::logs_response::Item) -> bool {
        self.lines.send(Ok(pb::LogsResponse { item: Some(item) })).await.is_ok()
    }

    async fn notice(&self, node: String, text: impl Into<String>) -> bool {
        self.tell(pb::logs_response::Item::Notice(pb::LogNotice { node, text: text.into() })).await
    }
}
