//! The Raft client, with one channel per peer and a deadline on every call.
//!
//! A peer that rejects a call or is down is reported as *unreachable*, which makes openraft back
//! off before it retries. A call that exceeds its deadline is reported as *timed out*.

use std::collections::HashMap;
use std::future::Future;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use cluster_api::pb::raft_client::RaftClient;
use cluster_api::pb::{RaftMessage, SnapshotPiece};
use cluster_types::ClusterId;
use futures::{Stream, StreamExt};
use openraft::base::BoxFuture;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{RPCOption, RPCTypes};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, StreamAppendResult, TransferLeaderRequest, TransferLeaderResponse, VoteRequest,
    VoteResponse,
};
use openraft::{BasicNode, OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use super::dial::Dial;
use super::log_reversion::ReversionDetector;
use super::messages::Candidacy;
use super::peer_health::PeerHealth;
use super::pipeline::{self, AppendResults, AppendStream, HeartbeatStream};
use super::wire::{MAX_MESSAGE_BYTES, Recipient, SNAPSHOT_CHUNK_BYTES, decode_payload};
use crate::machine::FileSnapshot;
use crate::machine::snapshot::SnapshotFile;
use crate::raft::config::RaftConfig;
use crate::raft::leader_watch::LeaderWatch;
use crate::types::{TypeConfig, Vote};

/// The slowest tolerated snapshot transfer rate. The timeout of a transfer is
/// [`SNAPSHOT_BASE_TIMEOUT`] plus the time that the snapshot takes at this rate.
const MIN_SNAPSHOT_BYTES_PER_SEC: u64 = 1 << 20;
/// The timeout for sending an empty snapshot.
const SNAPSHOT_BASE_TIMEOUT: Duration = Duration::from_secs(30);

/// Creates clients for openraft. All clients for one peer share a channel, except that snapshots
/// get their own, so that they do not delay heartbeats.
pub struct NetworkFactory {
    peers: Peers,
    vigil: Arc<LeaderWatch>,
    matched: ReversionDetector,
    contacts: Mutex<HashMap<u64, PeerHealth>>,
    append_deadline: Duration,
}

/// The channels to the other managers. Clones share the channels.
#[derive(Clone)]
pub struct Peers {
    pub(crate) id: u64,
    cluster: ClusterId,
    dial: Arc<dyn Dial>,
    channels: Arc<Mutex<HashMap<SocketAddr, Channel>>>,
}

impl Peers {
    /// Returns the shared channel to an address.
    fn channel(&self, address: SocketAddr) -> Channel {
        let mut channels = self.channels.lock().unwrap_or_else(PoisonError::into_inner);
        channels.entry(address).or_insert_with(|| self.dial.dial(address)).clone()
    }

    /// Returns a gRPC stub for an address, and the recipient to put in messages for `target`.
    pub(crate) fn stub(&self, target: u64, address: SocketAddr) -> (RaftClient<Channel>, Recipient) {
        (stub(self.channel(address)), Recipient { cluster: self.cluster, target })
    }
}

fn stub(channel: Channel) -> RaftClient<Channel> {
    RaftClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES).max_encoding_message_size(MAX_MESSAGE_BYTES)
}

impl NetworkFactory {
    /// Creates the factory for the manager in `config`. If `vigil` has detected that the leader is
    /// down, vote requests include that leader's id.
    pub fn new(config: &RaftConfig, vigil: Arc<LeaderWatch>) -> Self {
        let (id, cluster, dial) = (config.raft_id, config.cluster_id, config.dial.clone());
        let peers = Peers { id, cluster, dial, channels: Arc::default() };
        Self {
            peers,
            vigil,
            matched: ReversionDetector::default(),
            contacts: Mutex::default(),
            append_deadline: config.timing.append_deadline(),
        }
    }

    /// Returns the channels, for calls that do not come from openraft.
    pub(crate) fn peers(&self) -> Peers {
        self.peers.clone()
    }

    fn client(&self, target: u64, node: &BasicNode, channel: Option<Channel>) -> PeerClient {
        PeerClient {
            id: self.peers.id,
            label: Recipient { cluster: self.peers.cluster, target },
            address: node.addr.clone(),
            client: channel.map(stub),
            vigil: self.vigil.clone(),
            matched: self.matched.clone(),
            contact: self.contacts.lock().unwrap_or_else(PoisonError::into_inner).entry(target).or_default().clone(),
            is_for_heartbeats: false,
            beats: None,
            append_deadline: self.append_deadline,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for NetworkFactory {
    type Network = PeerClient;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> PeerClient {
        let channel = node.addr.parse().ok().map(|address| self.peers.channel(address));
        self.client(target, node, channel)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &BasicNode) -> PeerClient {
        PeerClient { is_for_heartbeats: true, ..self.new_client(target, node).await }
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &BasicNode) -> PeerClient {
        let channel = node.addr.parse().ok().map(|address| self.peers.dial.dial(address));
        self.client(target, node, channel)
    }
}

/// The client for one peer.
pub struct PeerClient {
    id: u64,
    label: Recipient,
    address: String,
    /// `None` if the address cannot be parsed.
    client: Option<RaftClient<Channel>>,
    vigil: Arc<LeaderWatch>,
    matched: ReversionDetector,
    contact: PeerHealth,
    is_for_heartbeats: bool,
    /// The stream that is reused for all heartbeats. openraft would otherwise open one per
    /// heartbeat.
    beats: Option<HeartbeatStream>,
    append_deadline: Duration,
}

/// An openraft RPC error that carries no remote error.
type CallError = RPCError<TypeConfig>;

impl PeerClient {
    /// Sends one request and decodes the response, within `deadline`.
    async fn call<Q, A, F, Fut>(&self, action: RPCTypes, deadline: Duration, content: &Q, send: F) -> Result<A, CallError>
    where
        Q: Serialize,
        A: DeserializeOwned,
        F: FnOnce(RaftClient<Channel>, RaftMessage) -> Fut,
        Fut: Future<Output = Result<Response<RaftMessage>, Status>>,
    {
        let client = self.connected()?;
        let message = self.label.encode(content).map_err(|status| self.rpc_error(&status))?;
        match tokio::time::timeout(deadline, send(client, message)).await {
            Ok(Ok(answer)) => decode_payload(answer.get_ref()).map_err(|status| self.rpc_error(&status)),
            Ok(Err(status)) => Err(self.rpc_error(&status)),
            Err(_) => Err(self.timeout_error(action, deadline).into()),
        }
    }

    fn connected(&self) -> Result<RaftClient<Channel>, Unreachable<TypeConfig>> {
        self.client.clone().ok_or_else(|| Unreachable::from_string(format!("`{}` is not a valid address", self.address)))
    }

    fn timeout_error(&self, action: RPCTypes, timeout: Duration) -> Timeout<TypeConfig> {
        Timeout { action, id: self.id, target: self.label.target, timeout }
    }

    fn rpc_error(&self, status: &Status) -> CallError {
        let text = format!("{}: {}", self.address, status.message());
        match status.code() {
            // The peer is up but overloaded or busy, so retry without a backoff.
            Code::ResourceExhausted | Code::Aborted | Code::DeadlineExceeded => NetworkError::from_string(text).into(),
            _ => Unreachable::from_string(text).into(),
        }
    }

    /// Reports a follower that lost entries as unreachable, and logs changes in the peer's health.
    fn check_response(&self, answer: Result<StreamAppendResult<TypeConfig>, CallError>) -> Result<AppendResult<TypeConfig>, CallError> {
        let (manager, address) = (self.label.target, &self.address);
        let answer = answer.inspect_err(|error| self.contact.record_failure(manager, address, error))?;
        match self.matched.check(manager, &answer) {
            Ok(()) => self.contact.record_success(manager, address),
            Err(reverted) => {
                self.contact.record_reversion(manager, address, reverted);
                return Err(Unreachable::new(&reverted).into());
            }
        }
        Ok(answer.map_err(Into::into))
    }

    /// Sends one append, which is usually a heartbeat, and waits for its response.
    async fn append_once(
        &mut self,
        beat: AppendEntriesRequest<TypeConfig>,
        deadline: Duration,
    ) -> Result<AppendResult<TypeConfig>, CallError> {
        self.matched.set_term(self.label.target, beat.vote.leader_id.term);
        let answer = tokio::time::timeout(deadline, HeartbeatStream::send(self.beats.take(), self.label, self.connected()?, beat)).await;
        let answer = answer.map_err(|_| self.timeout_error(RPCTypes::AppendEntries, deadline).into());
        let (answer, beats) = match answer.and_then(|answer| answer.map_err(|status| self.rpc_error(&status))) {
            Ok((answer, beats)) => (Ok(answer), beats),
            Err(error) => (Err(error), None),
        };
        self.beats = beats;
        self.check_response(answer)
    }

    /// Opens an append stream. Waits for the first request before connecting, because openraft
    /// backs off by delaying that request, and connecting earlier would bypass the backoff.
    async fn open_append_stream<S>(&self, mut requests: S, deadline: Duration) -> Result<Option<AppendStream>, CallError>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let Some(first) = requests.next().await else { return Ok(None) };
        let (matched, target) = (self.matched.clone(), self.label.target);
        let requests =
            futures::stream::iter([first]).chain(requests).inspect(move |request| matched.set_term(target, request.vote.leader_id.term));
        let opened = pipeline::open(self.label, self.connected()?, requests);
        let opened = tokio::time::timeout(deadline, opened).await.map_err(|_| self.timeout_error(RPCTypes::AppendEntries, deadline))?;
        opened.map(Some).map_err(|status| self.rpc_error(&status))
    }

    async fn send_snapshot(&self, vote: Vote, snapshot: FileSnapshot) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let mut client = self.connected()?;
        let head = self.label.encode(&(vote, &snapshot.meta)).map_err(|status| self.rpc_error(&status))?;
        let (sender, receiver) = tokio::sync::mpsc::channel(2);
        let file = snapshot.snapshot;
        let deadline = SNAPSHOT_BASE_TIMEOUT + Duration::from_secs(file.length() / MIN_SNAPSHOT_BYTES_PER_SEC);
        let reader = cluster_async::spawn_blocking(move || read_chunks(head, &file, &sender));
        let answer = tokio::time::timeout(deadline, client.snapshot(ReceiverStream::new(receiver))).await;
        match answer {
            Ok(Ok(answer)) => decode_payload(answer.get_ref()).map_err(|status| self.rpc_error(&status).into()),
            Ok(Err(status)) => {
                let unread = reader.await.ok().and_then(Result::err);
                unread.map_or_else(|| Err(self.rpc_error(&status).into()), |error| Err(NetworkError::new(&error).into()))
            }
            Err(_) => Err(self.timeout_error(RPCTypes::InstallSnapshot, deadline).into()),
        }
    }
}

/// Sends a snapshot into a channel in chunks. Stops if the receiver is dropped.
fn read_chunks(head: RaftMessage, file: &SnapshotFile, sender: &tokio::sync::mpsc::Sender<SnapshotPiece>) -> std::io::Result<()> {
    let mut head = Some(head);
    let mut offset = 0;
    while offset < file.length() {
        let data = file.read_chunk(offset, SNAPSHOT_CHUNK_BYTES)?;
        offset += data.len() as u64;
        if sender.blocking_send(SnapshotPiece { head: head.take(), data }).is_err() {
            break;
        }
    }
    Ok(())
}

impl RaftNetworkV2<TypeConfig> for PeerClient {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, CallError> {
        // The peer responds only after syncing. openraft's timeout is one heartbeat interval, which
        // is too short for a busy disk, so we extend it.
        let deadline = option.hard_ttl().max(self.append_deadline);
        self.append_once(request, deadline).await
    }

    fn stream_append<'s, S>(&'s mut self, mut requests: S, option: RPCOption) -> BoxFuture<'s, Result<AppendResults<'s>, CallError>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let deadline = option.hard_ttl().max(self.append_deadline);
        Box::pin(async move {
            if self.is_for_heartbeats {
                let Some(beat) = requests.next().await else { return Ok(futures::stream::empty().boxed()) };
                let answer = self.append_once(beat, deadline).await;
                return Ok(futures::stream::iter([answer]).boxed());
            }
            let opened = self.open_append_stream(requests, deadline).await;
            let opened = opened.inspect_err(|error| self.contact.record_failure(self.label.target, &self.address, error))?;
            let Some(row) = opened else { return Ok(futures::stream::empty().boxed()) };
            let answers =
                row.into_results(deadline, self.timeout_error(RPCTypes::AppendEntries, deadline), |status| self.rpc_error(status));
            Ok(answers.map(|answer| self.check_response(answer)).boxed())
        })
    }

    async fn vote(&mut self, request: VoteRequest<TypeConfig>, option: RPCOption) -> Result<VoteResponse<TypeConfig>, CallError> {
        let request = (Candidacy::from(request), self.vigil.dead_leader());
        self.call(RPCTypes::Vote, option.soft_ttl(), &request, |mut client, message| async move { client.vote(message).await }).await
    }

    async fn pre_vote(&mut self, request: VoteRequest<TypeConfig>, option: RPCOption) -> Result<VoteResponse<TypeConfig>, CallError> {
        let request = Candidacy::from(request);
        self.call(RPCTypes::Vote, option.soft_ttl(), &request, |mut client, message| async move { client.pre_vote(message).await }).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: FileSnapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        tokio::select! {
            sent = self.send_snapshot(vote, snapshot) => sent,
            closed = cancel => Err(closed.into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, CallError> {
        let deadline = option.soft_ttl();
        self.call(RPCTypes::TransferLeader, deadline, &request, |mut client, message| async move { client.transfer_leader(message).await })
            .await
    }
}
