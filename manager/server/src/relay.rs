//! The relay: a bidirectional stream between a client and a container's node, through the manager
//! that the client connected to.
//!
//! The leader only sends the connect-back request, so a leader change does not interrupt a stream.
//! Messages pass through unchanged and with backpressure: a slow client slows down only its own
//! process on the node. When one side disconnects, the other side's stream ends.

mod stream;

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cluster_api::pb::from_node::Item as Said;
use cluster_api::pb::to_node::Item as Asked;
use cluster_api::{ApiError, pb};
use cluster_types::{NodeId, RequestId};
use futures::StreamExt as _;
use futures::stream::BoxStream;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

pub(crate) use stream::pump;

/// The maximum number of clients that wait for a node at the same time.
const MAX_WAITING_CLIENTS: usize = 2_000;
/// How long a client or a node may take to send its first message.
const FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a node may take to connect back.
const CONNECT_BACK_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of messages buffered for a node.
const NODE_BUFFER_MESSAGES: usize = 4;

type ToCaller = BoxStream<'static, Result<pb::FromNode, Status>>;
type ToNode = BoxStream<'static, Result<pb::ToNode, Status>>;

/// The clients that are waiting for a node to connect back, by request id.
#[derive(Default)]
pub(crate) struct Relay(Mutex<BTreeMap<String, oneshot::Sender<NodeConnection>>>);

/// The stream of a node that has connected back.
pub(crate) struct NodeConnection {
    node: NodeId,
    /// The node's initial flow control window for input, in bytes.
    takes: u32,
    said: Streaming<pb::FromNode>,
    hears: mpsc::Sender<Result<pb::ToNode, Status>>,
}

/// Keeps a client registered as waiting until it is dropped.
struct WaitGuard<'a> {
    relay: &'a Relay,
    id: String,
}

impl Relay {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, oneshot::Sender<NodeConnection>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn register(&self) -> Result<(WaitGuard<'_>, oneshot::Receiver<NodeConnection>), Status> {
        let mut waiting = self.lock();
        if waiting.len() >= MAX_WAITING_CLIENTS {
            return Err(Status::resource_exhausted(format!(
                "the limit of {MAX_WAITING_CLIENTS} pending relay requests has been reached; try again later"
            )));
        }
        let id = RequestId::from_bits(rand::random()).to_string();
        let (meets, met) = oneshot::channel();
        waiting.insert(id.clone(), meets);
        Ok((WaitGuard { relay: self, id }, met))
    }
}

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        self.relay.lock().remove(&self.id);
    }
}

/// Connects a client to a node. `request_connection` has the leader send a connect-back request with the given
/// id.
pub(crate) async fn open<S>(relay: &Relay, mut asked: Streaming<pb::ToNode>, request_connection: S) -> Result<ToCaller, Status>
where
    S: AsyncFnOnce(&str, pb::RelayRequest) -> Result<pb::Reached, Status>,
{
    let first = timeout(FIRST_MESSAGE_TIMEOUT, asked.message())
        .await
        .map_err(|_| Status::deadline_exceeded("timed out waiting for the relay request"))??;
    let Some(pb::ToNode { item: Some(Asked::Request(relay_request)) }) = first else {
        return Err(Status::invalid_argument("the first message from a client must be a relay request"));
    };
    let (waiting, met) = relay.register()?;
    let reached = request_connection(&waiting.id, relay_request).await?;
    let slow = || Status::from(connect_back_error(&reached));
    let visit = timeout(CONNECT_BACK_TIMEOUT, met).await.map_err(|_| slow())?.map_err(|_| slow())?;
    if visit.node.to_string() != reached.node {
        return Err(Status::permission_denied("a different node connected than the one that was requested"));
    }
    cluster_async::spawn(forward_to_node(asked, visit.hears));
    let first = pb::FromNode { item: Some(Said::Reached(reached)), takes: visit.takes };
    Ok(futures::stream::once(async { Ok(first) }).chain(visit.said).boxed())
}

/// Connects the manager itself to a node. `request_connection` sends a connect-back request with the given id.
pub(crate) async fn connect_node(
    relay: &Relay,
    node: NodeId,
    request_connection: impl AsyncFnOnce(&str) -> Result<(), ApiError>,
) -> Result<NodeConnection, ApiError> {
    let full = |status: Status| ApiError::unavailable(status.message().to_owned());
    let (waiting, met) = relay.register().map_err(full)?;
    request_connection(&waiting.id).await?;
    let slow = || ApiError::unavailable(format!("it did not connect within {} s", CONNECT_BACK_TIMEOUT.as_secs()));
    let visit = timeout(CONNECT_BACK_TIMEOUT, met).await.map_err(|_| slow())?.map_err(|_| slow())?;
    if visit.node == node { Ok(visit) } else { Err(ApiError::denied("a different node connected than the one that was requested")) }
}

/// Waits until a node has completed its relay request.
pub(crate) async fn wait_for_completion(mut visit: NodeConnection) -> Result<(), ApiError> {
    while let Ok(Some(message)) = visit.said.message().await {
        match message.item {
            Some(Said::Exited(_)) => return Ok(()),
            Some(Said::Failed(reason)) => return Err(ApiError::precondition(reason)),
            _ => {}
        }
    }
    Err(ApiError::unavailable("it disconnected before completing the request"))
}

/// Returns the error for a node that did not connect back.
fn connect_back_error(reached: &pb::Reached) -> ApiError {
    let host = &reached.node_hostname;
    let what = format!("node {host} did not connect within {} s", CONNECT_BACK_TIMEOUT.as_secs());
    ApiError::unavailable(what).hint(format!("check the node: cluster node inspect {host}"))
}

/// Accepts a node that connects back, and returns the stream of messages from its client.
pub(crate) async fn serve(relay: &Relay, node: NodeId, mut said: Streaming<pb::FromNode>) -> Result<ToNode, Status> {
    let first = timeout(FIRST_MESSAGE_TIMEOUT, said.message())
        .await
        .map_err(|_| Status::deadline_exceeded("timed out waiting for the relay request id"))??;
    let Some(pb::FromNode { item: Some(Said::Request(id)), takes }) = first else {
        return Err(Status::invalid_argument("the first message from a node must be the relay request id"));
    };
    let (hears, heard) = mpsc::channel(NODE_BUFFER_MESSAGES);
    let gone = || Status::not_found("no client is waiting for this relay request");
    let meets = relay.lock().remove(&id).ok_or_else(gone)?;
    meets.send(NodeConnection { node, takes, said, hears }).map_err(|_| gone())?;
    Ok(ReceiverStream::new(heard).boxed())
}

/// Forwards the client's messages until either side disconnects. The node's stream then ends.
async fn forward_to_node(mut asked: Streaming<pb::ToNode>, hears: mpsc::Sender<Result<pb::ToNode, Status>>) {
    loop {
        let message = tokio::select! {
            () = hears.closed() => return,
            message = asked.message() => message,
        };
        let Ok(Some(message)) = message else { return };
        if hears.send(Ok(message)).await.is_err() {
            return;
        }
    }
}
