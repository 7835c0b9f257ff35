//! The dispatcher, which serves the sessions with the agents of all nodes. Only the leader has
//! sessions; other managers redirect agents to it.

mod block_leases;
pub(crate) mod event_routing;
mod leave;
mod session;
mod standbys;

use std::sync::Arc;

use cluster_api::envelope::Envelope;
use cluster_api::pb::dispatcher_server::Dispatcher;
use cluster_api::{Caller, Peer, pb};
use cluster_decide::nodes::admission::{AdmissionDecision, AgentInstance};
use cluster_decide::nodes::liveness;
use cluster_state::View;
use cluster_types::{NodeId, Role, Timestamp};
use futures::StreamExt as _;
use futures::stream::BoxStream;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use session::Session;

use crate::core::{Core, manager_addresses};
use crate::logs::LogBroker;
use crate::relay::{self, Relay};

/// The number of outgoing messages buffered per agent.
const OUTBOX_CAPACITY: usize = 8;
/// How long an agent may take to send its first message after opening a stream.
const HELLO_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);
/// The maximum length of a nonce or boot id in bytes.
const MAX_NONCE_BYTES: usize = 128;

/// The dispatcher service of one manager.
#[derive(Clone)]
pub(crate) struct DispatcherService {
    pub(crate) core: Arc<Core>,
    pub(crate) logs: Arc<LogBroker>,
    pub(crate) relay: Arc<Relay>,
}

#[tonic::async_trait]
impl Dispatcher for DispatcherService {
    type SessionStream = BoxStream<'static, Result<pb::ManagerMessage, Status>>;

    async fn session(&self, request: Request<Streaming<pb::AgentMessage>>) -> Result<Response<Self::SessionStream>, Status> {
        let caller = Caller::from_request(&request)?;
        let node = caller.node.ok_or_else(|| Status::unauthenticated("a session requires a node certificate"))?;
        let peer = AgentPeer::of(&request);
        let term = self.core.term().ok_or_else(|| self.core.not_leader_error())?;
        let mut inbox = request.into_inner();
        let hello = receive_hello(&mut inbox).await?;
        hello.description.iter().try_for_each(|description| crate::core::check_peer(cluster_types::FormatVersion(description.format)))?;
        let envelope =
            Envelope::from_key(&hello.value_key).ok_or_else(|| Status::invalid_argument("the hello has no valid key for secrets"))?;
        let arrival = AgentInstance { nonce: hello.nonce.clone(), boot: hello.boot_id.clone() };
        let silence = cluster_types::heartbeat::silence_limit(liveness::HeartbeatTiming::of(&self.core.raft.view()).period);
        let handle = self
            .core
            .sessions
            .open(node, arrival, silence, self.core.clock.now())
            .map_err(|verdict| duplicate_identity_error(node, verdict))?;
        tracing::info!(%node, address = peer.address, "session opened");
        // There is no listener for a moment after an election.
        let _ = self.core.arrivals.send(node);
        let (outbox, messages) = mpsc::channel(OUTBOX_CAPACITY);
        let session = Session::new(Arc::clone(&self.core), term, handle, outbox, peer, envelope, &hello);
        cluster_async::spawn(session.run(hello.description, inbox));
        Ok(Response::new(ReceiverStream::new(messages).boxed()))
    }

    async fn publish_logs(&self, request: Request<Streaming<pb::PublishLogsRequest>>) -> Result<Response<pb::PublishLogsResponse>, Status> {
        let node = Caller::from_request(&request)?.node.ok_or_else(|| Status::unauthenticated("only a node can publish logs"))?;
        self.logs.publish(&self.core, node, request.into_inner()).await?;
        Ok(Response::new(pb::PublishLogsResponse {}))
    }

    type ServeStream = BoxStream<'static, Result<pb::ToNode, Status>>;

    async fn serve(&self, request: Request<Streaming<pb::FromNode>>) -> Result<Response<Self::ServeStream>, Status> {
        let node = Caller::from_request(&request)?.node.ok_or_else(|| Status::unauthenticated("only a node can serve relay requests"))?;
        Ok(Response::new(relay::serve(&self.relay, node, request.into_inner()).await?))
    }

    async fn leave(&self, request: Request<pb::LeaveClusterRequest>) -> Result<Response<pb::LeaveClusterResponse>, Status> {
        let node = Caller::from_request(&request)?.node.ok_or_else(|| Status::unauthenticated("only a node can leave"))?;
        leave::leave(&self.core, node, request.into_inner().force).await?;
        Ok(Response::new(pb::LeaveClusterResponse {}))
    }

    async fn move_manager(&self, request: Request<pb::MoveManagerRequest>) -> Result<Response<pb::MoveManagerResponse>, Status> {
        let node = Caller::from_request(&request)?.node.ok_or_else(|| Status::unauthenticated("only a manager can change its address"))?;
        crate::membership::move_manager(&self.core, node, &request.get_ref().address).await?;
        Ok(Response::new(pb::MoveManagerResponse {}))
    }

    async fn borrow(&self, request: Request<pb::LeaseBlockRequest>) -> Result<Response<pb::LeaseBlockResponse>, Status> {
        let node = Caller::from_request(&request)?.node.ok_or_else(|| Status::unauthenticated("only a node can lease an address block"))?;
        block_leases::acquire(&self.core, node, request.get_ref()).await?;
        Ok(Response::new(pb::LeaseBlockResponse {}))
    }

    async fn give_back(&self, request: Request<pb::ReleaseBlocksRequest>) -> Result<Response<pb::ReleaseBlocksResponse>, Status> {
        let node =
            Caller::from_request(&request)?.node.ok_or_else(|| Status::unauthenticated("only a node can release an address block"))?;
        block_leases::release(&self.core, node, &request.get_ref().loans).await?;
        Ok(Response::new(pb::ReleaseBlocksResponse {}))
    }

    async fn tell_names(&self, request: Request<pb::SetLeasedNamesRequest>) -> Result<Response<pb::SetLeasedNamesResponse>, Status> {
        let node = Caller::from_request(&request)?.node.ok_or_else(|| Status::unauthenticated("only a node can report container names"))?;
        block_leases::set_names(&self.core, node, request.into_inner()).await?;
        Ok(Response::new(pb::SetLeasedNamesResponse {}))
    }

    async fn sync_standbys(&self, request: Request<pb::StandbyMessage>) -> Result<Response<pb::StandbyMessage>, Status> {
        let node = Caller::from_request(&request)?.node.ok_or_else(|| Status::unauthenticated("only a node can store a standby"))?;
        Ok(Response::new(standbys::sync(&self.core, node, request.get_ref()).await?))
    }
}

/// The connection details of an agent.
struct AgentPeer {
    /// The role in the node's certificate.
    role: Role,
    /// The expiry time of the node's certificate.
    certified: Timestamp,
    address: String,
}

impl AgentPeer {
    fn of<T>(request: &Request<T>) -> Self {
        match request.extensions().get::<Peer>() {
            Some(Peer::Network { identity: Some(identity), address, .. }) => {
                Self { role: identity.role, certified: identity.expires_at(), address: address.ip().to_string() }
            }
            Some(Peer::Network { identity: None, .. } | Peer::Socket) | None => {
                Self { role: Role::Worker, certified: Timestamp::default(), address: String::new() }
            }
        }
    }
}

/// Receives the first message of a session, which must be a hello.
async fn receive_hello(inbox: &mut Streaming<pb::AgentMessage>) -> Result<pb::Hello, Status> {
    let first = tokio::time::timeout(HELLO_TIMEOUT, inbox.message()).await;
    let first = first.map_err(|_| Status::deadline_exceeded("timed out waiting for the hello message"))??.and_then(|message| message.item);
    match first {
        Some(pb::agent_message::Item::Hello(hello)) if hello.nonce.len() <= MAX_NONCE_BYTES && hello.boot_id.len() <= MAX_NONCE_BYTES => {
            Ok(hello)
        }
        Some(_) | None => Err(Status::invalid_argument(
            "the first message of a session must be a hello, with a nonce and boot id of at most 128 bytes each",
        )),
    }
}

fn duplicate_identity_error(node: NodeId, verdict: AdmissionDecision) -> Status {
    tracing::error!(%node, ?verdict, "ALARM: two hosts are using the same node identity, so one is a clone; remove the clone's state and join it again");
    Status::already_exists(match verdict {
        AdmissionDecision::Copied => {
            "another host already has a session as this node, so one of the two is a \
             clone; empty the clone's state directory and join it again"
        }
        AdmissionDecision::Replaced | AdmissionDecision::Open => {
            "this agent was replaced by another instance with the same node identity; check whether a clone of this host is running"
        }
    })
}

/// Builds the welcome message, which tells an agent about the managers and the heartbeat interval.
fn welcome(view: &View) -> pb::Welcome {
    let period = liveness::HeartbeatTiming::of(view).period;
    pb::Welcome {
        heartbeat_period_ms: u64::try_from(period.as_millis()).unwrap_or(u64::MAX),
        manager_addresses: manager_addresses(view),
        managers: view.nodes().filter(|node| node.role() == Role::Manager).map(|node| node.id.to_string()).collect(),
        index: view.index().0,
    }
}
