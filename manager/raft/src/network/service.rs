//! The Raft gRPC server. Callers are authorized earlier (`cluster_api::guard`); this module checks
//! that a message is addressed to this manager.

use std::io;
use std::sync::Arc;

use cluster_api::pb::raft_server::{Raft as RaftRpc, RaftServer};
use cluster_api::pb::{RaftMessage, SeatRequest, SeatResponse, SnapshotPiece};
use openraft::Snapshot;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest};
use tonic::{Request, Response, Status, Streaming};

use super::messages::{AppendResponse, Candidacy};
use super::pipeline::{self, ResponseStream};
use super::wire::{MAX_MESSAGE_BYTES, Recipient};
use crate::machine::StateMachine;
use crate::machine::snapshot::{SnapshotFile, SnapshotWriter, TempFile};
use crate::machine::snapshot_store::SnapshotStore;
use crate::platform::{Platform, Tokio};
use crate::raft::leader_watch::LeaderWatch;
use crate::types::{SnapshotMeta, TypeConfig, Vote};

/// The maximum size of a received snapshot.
const MAX_SNAPSHOT_BYTES: u64 = 1 << 30;

/// Adds new managers to the Raft group. The manager server implements this on the leader.
#[tonic::async_trait]
pub trait MembershipHandler: Send + Sync + 'static {
    /// Handles a new manager's request for Raft membership.
    async fn seat(&self, request: Request<SeatRequest>) -> Result<Response<SeatResponse>, Status>;
}

/// The Raft gRPC service.
pub struct RaftService {
    label: Recipient,
    raft: openraft::Raft<TypeConfig, StateMachine>,
    snapshots: Arc<SnapshotStore>,
    vigil: Arc<LeaderWatch>,
    membership_handler: Arc<dyn MembershipHandler>,
}

impl RaftService {
    pub(crate) fn new(
        label: Recipient,
        raft: openraft::Raft<TypeConfig, StateMachine>,
        snapshots: Arc<SnapshotStore>,
        vigil: Arc<LeaderWatch>,
        membership_handler: Arc<dyn MembershipHandler>,
    ) -> RaftServer<Self> {
        let service = Self { label, raft, snapshots, vigil, membership_handler };
        RaftServer::new(service).max_decoding_message_size(MAX_MESSAGE_BYTES).max_encoding_message_size(MAX_MESSAGE_BYTES)
    }

    fn respond<T: serde::Serialize>(&self, content: &T) -> Result<Response<RaftMessage>, Status> {
        self.label.encode(content).map(Response::new)
    }

    /// Writes the chunks of a snapshot to a file. Also returns the vote and the metadata from the
    /// first chunk.
    async fn receive_snapshot(&self, pieces: &mut Streaming<SnapshotPiece>) -> Result<(Vote, SnapshotMeta, SnapshotFile), Status> {
        let first = pieces.message().await?.ok_or_else(|| Status::invalid_argument("the snapshot stream is empty"))?;
        let head = first.head.as_ref().ok_or_else(|| Status::invalid_argument("the snapshot has no header"))?;
        let (vote, meta) = self.label.decode(head)?;
        let snapshots = self.snapshots.clone();
        let (mut fresh, temporary) = run_blocking(move || snapshots.temporary()).await?;
        let mut length = 0;
        let mut piece = Some(first);
        while let Some(SnapshotPiece { head: _, data }) = piece {
            length += data.len() as u64;
            if length > MAX_SNAPSHOT_BYTES {
                return Err(Status::resource_exhausted("the snapshot exceeds 1 GiB"));
            }
            fresh = write_chunk(fresh, data).await?;
            piece = pieces.message().await?;
        }
        Ok((vote, meta, finish(fresh, temporary).await?))
    }
}

async fn write_chunk(mut fresh: SnapshotWriter, data: Vec<u8>) -> Result<SnapshotWriter, Status> {
    run_blocking(move || fresh.append(&data).map(|()| fresh)).await
}

/// Syncs and verifies the file, before it can be installed.
async fn finish(fresh: SnapshotWriter, temporary: TempFile) -> Result<SnapshotFile, Status> {
    run_blocking(move || {
        let file = SnapshotFile::finish(fresh, temporary)?;
        // Detect corruption here, where the sender can retry, rather than during installation.
        file.meta().map(|_| file)
    })
    .await
}

async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> Result<T, Status> {
    Tokio::run_blocking(work).await.map_err(snapshot_write_error)
}

#[expect(clippy::needless_pass_by_value, reason = "it is passed to map_err as a function")]
fn snapshot_write_error(error: io::Error) -> Status {
    Status::unavailable(format!("failed to store the snapshot: {error}"))
}

pub(super) fn stopped_error(error: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("raft has stopped on this manager: {error}"))
}

#[tonic::async_trait]
impl RaftRpc for RaftService {
    async fn append(&self, request: Request<RaftMessage>) -> Result<Response<RaftMessage>, Status> {
        let message: AppendEntriesRequest<TypeConfig> = self.label.decode(request.get_ref())?;
        self.respond(&AppendResponse::from(self.raft.append_entries(message).await.map_err(stopped_error)?))
    }

    type AppendStreamStream = ResponseStream;

    async fn append_stream(&self, request: Request<Streaming<RaftMessage>>) -> Result<Response<ResponseStream>, Status> {
        Ok(Response::new(pipeline::serve(self.label, &self.raft, request.into_inner())))
    }

    async fn vote(&self, request: Request<RaftMessage>) -> Result<Response<RaftMessage>, Status> {
        let (candidacy, gone): (Candidacy, Option<u64>) = self.label.decode(request.get_ref())?;
        let own = self.raft.with_raft_state(|state| *state.vote_ref()).await.map_err(stopped_error)?;
        let message = candidacy.into_request(own, gone.is_some() && gone == self.vigil.dead_leader());
        self.respond(&self.raft.vote(message).await.map_err(stopped_error)?)
    }

    async fn pre_vote(&self, request: Request<RaftMessage>) -> Result<Response<RaftMessage>, Status> {
        let message = self.label.decode::<Candidacy>(request.get_ref())?.into_pre_vote();
        self.respond(&self.raft.pre_vote(message).await.map_err(stopped_error)?)
    }

    async fn snapshot(&self, request: Request<Streaming<SnapshotPiece>>) -> Result<Response<RaftMessage>, Status> {
        let (vote, meta, snapshot) = self.receive_snapshot(&mut request.into_inner()).await?;
        let installed = self.raft.install_full_snapshot(vote, Snapshot { meta, snapshot }).await;
        self.respond(&installed.map_err(stopped_error)?)
    }

    async fn transfer_leader(&self, request: Request<RaftMessage>) -> Result<Response<RaftMessage>, Status> {
        let message: TransferLeaderRequest<TypeConfig> = self.label.decode(request.get_ref())?;
        self.respond(&self.raft.handle_transfer_leader(message).await.map_err(stopped_error)?)
    }

    type FollowStream = ResponseStream;

    async fn follow(&self, request: Request<RaftMessage>) -> Result<Response<ResponseStream>, Status> {
        self.label.decode::<()>(request.get_ref())?;
        let mut metrics = self.raft.server_metrics();
        if self.raft.metrics().borrow_watched().running_state.is_err() {
            return Err(stopped_error("it was shut down"));
        }
        let end = async move {
            while metrics.changed().await.is_ok() {}
            Err(stopped_error("it was shut down"))
        };
        Ok(Response::new(Box::pin(futures::stream::once(end))))
    }

    async fn gone(&self, request: Request<RaftMessage>) -> Result<Response<RaftMessage>, Status> {
        let leader: u64 = self.label.decode(request.get_ref())?;
        self.respond(&self.vigil.agrees(leader).await)
    }

    async fn seat(&self, request: Request<SeatRequest>) -> Result<Response<SeatResponse>, Status> {
        self.membership_handler.seat(request).await
    }
}
