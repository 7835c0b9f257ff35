//! The simulated network between managers. Each message is independent, so messages can be lost,
//! delayed, duplicated and reordered. That is harsher than real connections.
//!
//! A message in flight is delivered even if its sender has crashed.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use cluster_raft::Timing;
use cluster_raft::machine::FileSnapshot;
use cluster_raft::machine::snapshot::SnapshotFile;
use cluster_raft::types::{SnapshotMeta, TypeConfig, Vote};
use futures::future::{Either, select};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{RPCOption, RPCTypes};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{BasicNode, OptionalSend, RaftNetworkFactory, RaftNetworkV2, Snapshot};
use tokio::sync::mpsc;

use crate::fault::Class;
use crate::manager::{Process, Raft};
use crate::platform::{SimPlatform, sleep, spawn, timeout};
use crate::world::World;

/// The timeout of a snapshot transfer. The real timeout is 30 s or more, but a real connection
/// retransmits lost data, whereas a lost message here stays lost.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(4);

type CallError = RPCError<TypeConfig<SimPlatform>>;

/// Creates one manager's clients for its peers.
pub(crate) struct Network {
    pub(crate) world: Arc<World>,
    pub(crate) process: Process,
}

impl RaftNetworkFactory<TypeConfig<SimPlatform>> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: u64, _node: &BasicNode) -> Client {
        Client { world: self.world.clone(), process: self.process.clone(), target, append_deadline: Timing::default().append_deadline() }
    }
}

/// The client for one peer.
pub(crate) struct Client {
    world: Arc<World>,
    process: Process,
    target: u64,
    append_deadline: Duration,
}

impl Client {
    async fn call<Q, A, F, Fut>(&self, action: RPCTypes, deadline: Duration, request: Q, handle: F) -> Result<A, CallError>
    where
        Q: Clone + Send + 'static,
        A: Send + 'static,
        F: Fn(Arc<World>, Raft, Process, Q) -> Fut + Clone + Send + 'static,
        Fut: Future<Output = Option<A>> + Send,
    {
        if !self.process.is_alive() {
            return Err(Unreachable::from_string("the process has ended").into());
        }
        let (sender, mut answers) = mpsc::unbounded_channel();
        for delay in self.world.send(self.process.id, self.target, &action) {
            let journey = InFlightCall { world: self.world.clone(), from: self.process.clone(), to: self.target };
            let (request, handle, sender) = (request.clone(), handle.clone(), sender.clone());
            spawn(async move {
                if let Some(answer) = journey.deliver(delay, request, handle).await {
                    // An error means that the caller is no longer waiting.
                    let _ = sender.send(answer);
                }
            });
        }
        let (id, target) = (self.process.id, self.target);
        let late = Timeout { action, id, target, timeout: deadline };
        // Keeping a sender alive makes a lost message cause a timeout instead of closing the
        // channel.
        let answer = timeout(deadline, answers.recv()).await.flatten();
        drop(sender);
        match answer {
            Some(Some(answer)) if self.process.is_alive() => Ok(answer),
            Some(_) => Err(Unreachable::from_string("it is down").into()),
            None => Err(late.into()),
        }
    }
}

/// A request and its response in flight.
struct InFlightCall {
    world: Arc<World>,
    from: Process,
    to: u64,
}

impl InFlightCall {
    /// Delivers the request and returns the response. Returns `Some(None)` if the peer is known to
    /// be down, and `None` if no response arrives.
    async fn deliver<Q, A, F, Fut>(self, delay: Duration, request: Q, handle: F) -> Option<Option<A>>
    where
        F: FnOnce(Arc<World>, Raft, Process, Q) -> Fut,
        Fut: Future<Output = Option<A>>,
    {
        sleep(delay).await;
        if self.world.is_cut(self.from.id, self.to) {
            return None;
        }
        let there = self.world.running(self.to).filter(|(_, process)| process.id == self.to);
        let Some((raft, process)) = there else { return Some(None) };
        self.world.delivered(self.from.id, self.to);
        let answer = handle(self.world.clone(), raft, process.clone(), request).await?;
        if !process.is_alive() {
            return None;
        }
        let back = self.world.response_delay(self.to, self.from.id)?;
        sleep(back).await;
        (!self.world.is_cut(self.to, self.from.id) && self.from.is_alive()).then_some(Some(answer))
    }
}

impl RaftNetworkV2<TypeConfig<SimPlatform>> for Client {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig<SimPlatform>>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig<SimPlatform>>, CallError> {
        let deadline = option.hard_ttl().max(self.append_deadline);
        self.call(RPCTypes::AppendEntries, deadline, request, |_, raft, _, request| async move { raft.append_entries(request).await.ok() })
            .await
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig<SimPlatform>>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig<SimPlatform>>, CallError> {
        self.call(RPCTypes::Vote, option.soft_ttl(), request, |world, raft, process, request| async move {
            let answer = raft.vote(request).await.ok()?;
            if answer.vote_granted {
                world.voted(process.id, answer.vote);
            }
            Some(answer)
        })
        .await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig<SimPlatform>>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig<SimPlatform>>, CallError> {
        self.call(RPCTypes::Vote, option.soft_ttl(), request, |_, raft, _, request| async move { raft.pre_vote(request).await.ok() }).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: FileSnapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig<SimPlatform>>, StreamingError<TypeConfig<SimPlatform>>> {
        let bytes = snapshot.snapshot.bytes().map_err(|error| Unreachable::new(&error))?;
        let request = (vote, snapshot.meta, bytes);
        let sent = Box::pin(self.call(RPCTypes::InstallSnapshot, SNAPSHOT_TIMEOUT, request, install));
        match select(sent, Box::pin(cancel)).await {
            Either::Left((sent, _)) => Ok(sent?),
            Either::Right((closed, _)) => Err(closed.into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig<SimPlatform>>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig<SimPlatform>>, CallError> {
        let deadline = option.soft_ttl();
        self.call(RPCTypes::TransferLeader, deadline, request, |_, raft, _, request| async move {
            raft.handle_transfer_leader(request).await.ok()
        })
        .await
    }
}

async fn install(
    world: Arc<World>,
    raft: Raft,
    process: Process,
    (vote, meta, bytes): (Vote, SnapshotMeta, Vec<u8>),
) -> Option<SnapshotResponse<TypeConfig<SimPlatform>>> {
    let snapshot = save_snapshot(&process, &bytes).ok()?;
    world.fired(Class::Snapshot);
    world.log(&format!("manager {} received a snapshot up to {:?}", process.id, meta.last_log_id.map(|id| id.index)));
    raft.install_full_snapshot(vote, Snapshot { meta, snapshot }).await.ok()
}

/// Writes a received snapshot to disk, as the real gRPC service does.
fn save_snapshot(process: &Process, bytes: &[u8]) -> io::Result<SnapshotFile> {
    let (mut fresh, temporary) = process.snapshots.temporary()?;
    fresh.append(bytes)?;
    let file = SnapshotFile::finish(fresh, temporary)?;
    file.meta().map(|_| file)
}
