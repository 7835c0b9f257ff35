//! A fake manager that serves the dispatcher protocol on loopback and lets the test script each
//! session.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

pub(super) use cluster_api::pb::agent_message::Item as Said;
use cluster_api::pb::dispatcher_server::{Dispatcher, DispatcherServer};
use cluster_api::pb::manager_message::Item;
use cluster_api::{chunking, pb};
use cluster_types::{ImagePrefetch, SyncUpdate, TaskAssignment, TaskId, TaskState, TaskStatus, Version, ViewItem};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream};
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::{Channel, Endpoint, Server};
use tonic::{Request, Response, Status, Streaming};

use crate::{Dial, DialError};

/// How long to wait for an expected message.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(30);

/// The subscription ID of the marker message that represents the end of a log stream.
pub(super) const LOG_ENDED: &str = "ended";

/// Creates channels without TLS.
pub(super) struct PlaintextDialer;

impl Dial for PlaintextDialer {
    fn dial(&self, address: &str) -> Result<Channel, DialError> {
        let failed = |error: tonic::transport::Error| DialError { address: address.to_owned(), reason: error.to_string() };
        Ok(Endpoint::from_shared(format!("http://{address}")).map_err(failed)?.connect_lazy())
    }
}

pub(super) struct FakeManager {
    pub(super) address: String,
    sessions: mpsc::Receiver<FakeSession>,
    logs: mpsc::Receiver<pb::PublishLogsRequest>,
    visits: mpsc::Receiver<RelayStream>,
    refusals: Arc<Mutex<VecDeque<Status>>>,
    _server: AbortOnDropHandle<()>,
}

/// The manager's end of a session. Dropping it closes the session.
pub(super) struct FakeSession {
    pub(super) hello: pb::Hello,
    said: Streaming<pb::AgentMessage>,
    say: mpsc::Sender<Result<pb::ManagerMessage, Status>>,
    pub(super) term: u64,
    pub(super) sequence: u64,
    received: u64,
}

/// The manager's end of a relay stream that an agent opened.
pub(super) struct RelayStream {
    pub(super) said: Streaming<pb::FromNode>,
    pub(super) say: mpsc::Sender<Result<pb::ToNode, Status>>,
}

struct Service {
    sessions: mpsc::Sender<FakeSession>,
    logs: mpsc::Sender<pb::PublishLogsRequest>,
    visits: mpsc::Sender<RelayStream>,
    refusals: Arc<Mutex<VecDeque<Status>>>,
}

#[tonic::async_trait]
impl Dispatcher for Service {
    type SessionStream = ReceiverStream<Result<pb::ManagerMessage, Status>>;

    async fn session(&self, request: Request<Streaming<pb::AgentMessage>>) -> Result<Response<Self::SessionStream>, Status> {
        if let Some(refusal) = self.refusals.lock().unwrap().pop_front() {
            return Err(refusal);
        }
        let mut said = request.into_inner();
        let Some(pb::AgentMessage { item: Some(Said::Hello(hello)) }) = said.message().await? else {
            return Err(Status::invalid_argument("no hello"));
        };
        let (say, answers) = mpsc::channel(64);
        let session = FakeSession { hello, said, say, term: 1, sequence: 0, received: 0 };
        self.sessions.send(session).await.map_err(|_| Status::unavailable("the test is over"))?;
        Ok(Response::new(ReceiverStream::new(answers)))
    }

    async fn publish_logs(&self, request: Request<Streaming<pb::PublishLogsRequest>>) -> Result<Response<pb::PublishLogsResponse>, Status> {
        let mut messages = request.into_inner();
        while let Ok(Some(message)) = messages.message().await {
            self.logs.send(message).await.map_err(|_| Status::unavailable("the test is over"))?;
        }
        let ended = pb::PublishLogsRequest { subscription: LOG_ENDED.to_owned(), ..pb::PublishLogsRequest::default() };
        self.logs.send(ended).await.map_err(|_| Status::unavailable("the test is over"))?;
        Ok(Response::new(pb::PublishLogsResponse {}))
    }

    type ServeStream = ReceiverStream<Result<pb::ToNode, Status>>;

    async fn serve(&self, request: Request<Streaming<pb::FromNode>>) -> Result<Response<Self::ServeStream>, Status> {
        let (say, heard) = mpsc::channel(64);
        self.visits.send(RelayStream { said: request.into_inner(), say }).await.map_err(|_| Status::unavailable("the test is over"))?;
        Ok(Response::new(ReceiverStream::new(heard)))
    }

    async fn leave(&self, _: Request<pb::LeaveClusterRequest>) -> Result<Response<pb::LeaveClusterResponse>, Status> {
        Ok(Response::new(pb::LeaveClusterResponse {}))
    }

    async fn borrow(&self, _: Request<pb::LeaseBlockRequest>) -> Result<Response<pb::LeaseBlockResponse>, Status> {
        Err(Status::unimplemented("no agent borrows"))
    }

    async fn tell_names(&self, _: Request<pb::SetLeasedNamesRequest>) -> Result<Response<pb::SetLeasedNamesResponse>, Status> {
        Err(Status::unimplemented("no agent borrows"))
    }

    async fn sync_standbys(&self, _: Request<pb::StandbyMessage>) -> Result<Response<pb::StandbyMessage>, Status> {
        Err(Status::unimplemented("no agent has a standby"))
    }

    async fn move_manager(&self, _: Request<pb::MoveManagerRequest>) -> Result<Response<pb::MoveManagerResponse>, Status> {
        Err(Status::unimplemented("an agent does not make this request"))
    }

    async fn give_back(&self, _: Request<pb::ReleaseBlocksRequest>) -> Result<Response<pb::ReleaseBlocksResponse>, Status> {
        Err(Status::unimplemented("no agent borrows"))
    }
}

impl FakeManager {
    pub(super) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (sessions, opened) = mpsc::channel(1024);
        let (logs, published) = mpsc::channel(1024);
        let (visits, came) = mpsc::channel(64);
        let refusals = Arc::new(Mutex::new(VecDeque::new()));
        let service = Service { sessions, logs, visits, refusals: Arc::clone(&refusals) };
        let serve = Server::builder().add_service(DispatcherServer::new(service)).serve_with_incoming(TcpListenerStream::new(listener));
        let server = AbortOnDropHandle::new(tokio::spawn(async move { serve.await.unwrap() }));
        Self { address, sessions: opened, logs: published, visits: came, refusals, _server: server }
    }

    /// Rejects the next sessions, one for each status.
    pub(super) fn refuse(&self, statuses: impl IntoIterator<Item = Status>) {
        self.refusals.lock().unwrap().extend(statuses);
    }

    pub(super) fn refusals_left(&self) -> usize {
        self.refusals.lock().unwrap().len()
    }

    /// Accepts the next session without sending a welcome message.
    pub(super) async fn session(&mut self) -> FakeSession {
        timeout(RECEIVE_TIMEOUT, self.sessions.recv()).await.expect("timed out waiting for a session").unwrap()
    }

    /// Accepts the next session and sends a welcome message for `term`.
    pub(super) async fn welcome(&mut self, term: u64) -> FakeSession {
        let mut session = self.session().await;
        session.term = term;
        session.welcome(60_000).await;
        session
    }

    pub(super) async fn accept_relay(&mut self) -> RelayStream {
        timeout(RECEIVE_TIMEOUT, self.visits.recv()).await.expect("timed out waiting for a relay stream").unwrap()
    }

    pub(super) async fn log(&mut self) -> pb::PublishLogsRequest {
        timeout(RECEIVE_TIMEOUT, self.logs.recv()).await.expect("timed out waiting for log lines").unwrap()
    }
}

impl RelayStream {
    /// Returns the agent's next message, or `None` if it closed the stream.
    pub(super) async fn next(&mut self) -> Option<pb::from_node::Item> {
        let message = timeout(RECEIVE_TIMEOUT, self.said.message()).await.expect("timed out waiting for a message from the agent");
        message.ok().flatten().and_then(|message| message.item)
    }

    pub(super) async fn send(&self, item: pb::to_node::Item) {
        self.say.send(Ok(pb::ToNode { item: Some(item) })).await.unwrap();
    }
}

impl FakeSession {
    pub(super) async fn welcome(&self, heartbeat_period_ms: u64) {
        self.send(Item::Welcome(pb::Welcome { heartbeat_period_ms, ..pb::Welcome::default() })).await;
    }

    pub(super) async fn send(&self, item: Item) {
        let stamp = pb::Stamp { incarnation: 1, term: self.term, sequence: self.sequence };
        self.say.send(Ok(pb::ManagerMessage { stamp: Some(stamp), item: Some(item) })).await.unwrap();
    }

    pub(super) async fn assign(&mut self, delivery: &SyncUpdate<TaskAssignment>) {
        self.assign_chunk(false, delivery).await;
    }

    /// Sends assignments. `more` indicates that further chunks follow.
    pub(super) async fn assign_chunk(&mut self, more: bool, delivery: &SyncUpdate<TaskAssignment>) {
        for piece in chunking::assignments(delivery) {
            self.sequence += 1;
            self.send(Item::Assignments(pb::Assignments { more, ..piece })).await;
        }
    }

    /// Sends a network view update, or a chunk of one. It does not advance the sequence number.
    pub(super) async fn view(&mut self, version: u64, more: bool, delivery: &SyncUpdate<ViewItem>) {
        for piece in chunking::EncodeCache::default().chunks(delivery, None, Version(version)) {
            self.send(Item::Network(pb::NetworkPiece { more, ..piece })).await;
        }
    }

    /// Sends the images that the node must prefetch.
    pub(super) async fn prefetch(&self, delivery: &SyncUpdate<ImagePrefetch>) {
        for piece in chunking::prefetches(delivery) {
            self.send(Item::Ahead(piece)).await;
        }
    }

    /// Waits for the next version that the agent acknowledges.
    pub(super) async fn applied(&mut self) -> u64 {
        loop {
            if let Said::NetworkApplied(applied) = self.next().await {
                return applied.version;
            }
        }
    }

    pub(super) async fn next(&mut self) -> Said {
        let message = timeout(RECEIVE_TIMEOUT, self.said.message()).await.expect("timed out waiting for a message from the agent").unwrap();
        message.expect("the agent closed the session").item.unwrap()
    }

    /// Waits until the agent closes the session.
    pub(super) async fn ended(&mut self) {
        while let Ok(Some(_)) = timeout(RECEIVE_TIMEOUT, self.said.message()).await.expect("the agent did not close the session") {}
    }

    /// Reads reports until a task reaches `state`, without acknowledging them.
    pub(super) async fn wait_for_state(&mut self, task: TaskId, state: TaskState) -> TaskStatus {
        loop {
            let Said::Report(report) = self.next().await else { continue };
            self.received += report.tasks.len() as u64;
            for told in report.tasks {
                let status = TaskStatus::try_from(told.status.unwrap()).unwrap();
                if told.task == task.to_string() && status.state == state {
                    return status;
                }
            }
        }
    }

    /// Acknowledges all reports read so far.
    pub(super) async fn confirm(&self) {
        self.send(Item::ReportsCommitted(self.received)).await;
    }
}
