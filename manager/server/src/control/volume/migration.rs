//! Moves volumes to another node. The data is streamed between the nodes through the leader while
//! the tasks keep running. They are stopped for the last changes, the volumes are reassigned, and the
//! tasks restart on the new node. A move only continues while its client is waiting for it
//! (docs/decisions/0026-atomic-volume-moves.md).
//!
//! The state records only that a volume is moving, with the id and target of the move. If no client
//! is waiting for a move, because the client disconnected or the leader changed, [`cleanup`] rolls
//! the move back. The tasks therefore restart no matter which process is killed, or when.
//! [`cleanup`] also deletes stale copies.

mod cleanup;
mod precopy;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cluster_api::{ApiError, pb};
use cluster_decide::planning::influence::Target;
use cluster_decide::queries::job_work::job_needing;
use cluster_decide::queries::volumes::{node_of, step};
use cluster_decide::storage::backup::DataVersion;
use cluster_decide::storage::volume::moves::find_blocker;
use cluster_state::View;
use cluster_types::bytes::format_bytes;
use cluster_types::{Named, NamedContent, NamedId, Node, NodeId, NodeState, RequestId, VolumeMove, VolumeStep};
use futures::StreamExt as _;
use futures::stream::BoxStream;
use tokio::sync::{RwLock, mpsc};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use self::precopy::Precopy;
use super::super::caller::Requester;
use super::super::{ControlService, reference};
use super::inventory;
use super::standby::requests::{hand_over, set_to_move};
use crate::core::{Core, LeaderTerm};
use crate::request::IdempotencyKey;
use crate::usage;

pub(crate) use cleanup::run_cleanup;

/// The interval for polling the state during a move.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long the target node may take to delete a stale copy from an earlier move.
const STALE_COPY_TIMEOUT: Duration = Duration::from_secs(20);
/// The number of bytes copied between progress messages.
const PROGRESS_INTERVAL_BYTES: u64 = 8 << 20;
/// The number of progress messages buffered for a slow client.
const PROGRESS_BUFFER: usize = 4;

/// The stream of progress messages for the client.
pub(crate) type ProgressStream = BoxStream<'static, Result<pb::MoveVolumesResponse, Status>>;

/// The moves and restores in progress on the leader.
#[derive(Default)]
pub(crate) struct ActiveMoves {
    /// The ids of the moves that a client is waiting for.
    awaited: Mutex<BTreeSet<RequestId>>,
    /// Prevents a move from starting during a volume removal. Each removal holds a read lock, and
    /// the start of a move takes the write lock. A removal deletes the data before it updates the
    /// state, so a move that started in between would copy incomplete data.
    pub(crate) removals: RwLock<()>,
}

impl ActiveMoves {
    /// Returns whether the operation with this id is still running.
    pub(crate) fn is_awaited(&self, id: RequestId) -> bool {
        self.lock().contains(&id)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<RequestId>> {
        self.awaited.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A guard that marks a move as having a waiting client. Dropping the guard removes the mark.
pub(crate) struct MoveGuard {
    moves: Arc<ActiveMoves>,
    pub(crate) id: RequestId,
}

impl MoveGuard {
    pub(crate) fn begin(moves: &Arc<ActiveMoves>) -> Self {
        let id = RequestId::from_bits(rand::random());
        moves.lock().insert(id);
        Self { moves: Arc::clone(moves), id }
    }
}

impl Drop for MoveGuard {
    fn drop(&mut self) {
        self.moves.lock().remove(&self.id);
    }
}

/// Starts a move. The stream reports the reason if the move is not possible.
pub(crate) async fn open(control: &ControlService, by: &Requester, request: pb::MoveVolumesRequest) -> Result<ProgressStream, Status> {
    let term = control.core.term().ok_or_else(|| control.core.not_leader_error())?;
    let view = control.core.read_current().await?;
    let (volumes, to) = resolve(&view, &request)?;
    by.authorize(&view, volumes.iter().map(|named| Target::Volume(&named.name)))?;
    let nodes: Vec<NodeId> = volumes.iter().filter_map(|named| node_of(named)).chain([to.id]).collect();
    let ((tell, told), control) = (mpsc::channel(PROGRESS_BUFFER), control.clone());
    cluster_async::spawn(crate::authors::inherited(async move {
        control.core.wait_for_reconnects(&nodes).await;
        match check(&control.core, &request) {
            Ok((volumes, to)) => run(MoveJob { control, volumes, to, tell, began: AtomicBool::new(false) }, term).await,
            Err(error) => drop(tell.send(Err(error.into())).await),
        }
    }));
    Ok(ReceiverStream::new(told).boxed())
}

/// Returns the volumes and the target node that a request names.
fn resolve(view: &View, request: &pb::MoveVolumesRequest) -> Result<(Vec<Arc<Named>>, Arc<Node>), ApiError> {
    let mut volumes = BTreeMap::new();
    for text in &request.references {
        let named = reference::volume(view, text)?;
        if let Some(adoption) = cluster_decide::queries::adoptions::passing(view, &named.name) {
            let error = ApiError::precondition(format!("the adoption of {adoption} is passing volume `{}` to or from Docker", named.name));
            return Err(error.hint("wait until it has ended: cluster adopt"));
        }
        volumes.insert(named.id, Arc::clone(named));
    }
    let to = Arc::clone(reference::node(view, &request.node)?);
    if volumes.is_empty() {
        return Err(ApiError::precondition("no volume was specified"));
    }
    Ok((volumes.into_values().collect(), to))
}

/// Resolves a request in the current state, and fails if the move is not possible.
fn check(core: &Core, request: &pb::MoveVolumesRequest) -> Result<(Vec<Arc<Named>>, Arc<Node>), ApiError> {
    let view = core.raft.view();
    let (volumes, to) = resolve(&view, request)?;
    match find_blocker(&view, core.clock.now(), &volumes, &to) {
        Some(found) => Err(ApiError::precondition(found.why).hint(found.fix)),
        None => Ok((volumes, to)),
    }
}

/// Runs a move to completion, or rolls it back.
async fn run(job: MoveJob, term: LeaderTerm) {
    let awaited = MoveGuard::begin(&job.control.moves);
    let outcome = tokio::select! {
        outcome = job.execute(awaited.id) => outcome,
        () = job.tell.closed() => Err(ApiError::unavailable("the client disconnected")),
        () = term.ended.cancelled() => Err(ApiError::unavailable("the leader changed")),
    };
    let outcome = if let Err(error) = outcome { job.roll_back(awaited.id, error).await } else { outcome };
    let last = outcome.map(|()| pb::MoveVolumesResponse { is_done: true, ..Default::default() }).map_err(Status::from);
    // The client may have disconnected.
    let _ = job.tell.send(last).await;
}

/// A move of volumes to a node, and the channel to its client.
struct MoveJob {
    control: ControlService,
    volumes: Vec<Arc<Named>>,
    to: Arc<Node>,
    tell: mpsc::Sender<Result<pb::MoveVolumesResponse, Status>>,
    /// Whether the move was recorded in the state, and so may need a rollback.
    began: AtomicBool,
}

impl MoveJob {
    async fn execute(&self, id: RequestId) -> Result<(), ApiError> {
        let (core, ids) = (&self.control.core, Vec::from_iter(self.volumes.iter().map(|named| named.id)));
        inventory::check_no_containers(core, &ids).await?;
        inventory::check_generations(core, &ids).await?;
        if let Some(set) = set_to_move(&core.raft.view(), &self.volumes)? {
            return hand_over(&self.control, set, &self.to, |now| drop(self.tell.try_send(Ok(progress(&now, 0, 0))))).await;
        }
        // The longer a started copy waits, the more changes are left for the stop.
        self.wait_for_jobs(&ids).await;
        self.wait_for_stale_copies().await?;
        let size = self.check_capacity().await?;
        let versions = || self.volumes.iter().map(|named| DataVersion::of(&self.control.core.raft.view(), named.id)).collect::<Vec<_>>();
        let before = versions();
        let started = self.precopy(size).await?;
        self.wait_for_jobs(&ids).await;
        self.mark_moving(id).await?;
        self.began.store(true, Ordering::Relaxed);
        if versions() != before {
            return Err(ApiError::conflict("a volume was moved or restored in the meantime").hint("run the command again"));
        }
        tokio::select! {
            copied = self.finish_copies(started, size) => copied?,
            error = self.wait_for_node_loss() => return Err(error),
        }
        let generations = inventory::confirm(core, self.to.id, &Vec::from_iter(self.volumes.iter().map(|it| it.name.as_str()))).await?;
        inventory::check_no_containers(core, &ids).await?;
        inventory::check_generations(core, &ids).await?;
        let arrive = |(volume, generation): (NamedId, Option<_>)| {
            [VolumeStep::Arrive(id)].into_iter().chain(generation.map(|_| VolumeStep::Identify(generation))).map(move |it| step(volume, it))
        };
        core.propose(IdempotencyKey::random(), ids.into_iter().zip(generations).flat_map(arrive).collect()).await.map(drop)
    }

    /// Marks the volumes as moving, which prevents new tasks from using them and prevents their
    /// removal.
    async fn mark_moving(&self, id: RequestId) -> Result<(), ApiError> {
        let busy = |_| ApiError::unavailable("a volume is currently being removed").hint("try again");
        let _alone = self.control.moves.removals.try_write().map_err(busy)?;
        self.propose_step(VolumeStep::Leave(VolumeMove { id, to: self.to.id, is_restore: false })).await
    }

    /// Applies a step to all volumes atomically.
    async fn propose_step(&self, next: VolumeStep) -> Result<(), ApiError> {
        let changes = self.volumes.iter().map(|named| step(named.id, next.clone())).collect();
        self.control.core.propose(IdempotencyKey::random(), changes).await.map(drop)
    }

    /// Waits until stopping the tasks would cut no job short.
    async fn wait_for_jobs(&self, volumes: &[NamedId]) {
        let mut known = String::new();
        while let Some(name) = job_needing(&self.control.core.raft.view(), volumes) {
            if known != name {
                self.send_progress(&format!("waiting for the job {name} to finish"), 0, 0).await;
                known = name;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until the target node has deleted the stale copies from earlier moves.
    async fn wait_for_stale_copies(&self) -> Result<(), ApiError> {
        let (until, host) = (Instant::now() + STALE_COPY_TIMEOUT, &self.to.description.hostname);
        let remains = |named: &Arc<Named>| {
            let view = self.control.core.raft.view();
            matches!(view.named(named.id).map(|named| &named.content), Some(NamedContent::Volume(volume)) if volume.remains.contains(&self.to.id))
        };
        while let Some(named) = self.volumes.iter().find(|named| remains(named)) {
            if Instant::now() > until {
                let why = format!("{host} has not yet deleted its stale copy of volume {}", named.name);
                return Err(ApiError::unavailable(why).hint(format!("check the node: cluster node inspect {host}")));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Returns the total size of the volumes. Fails if the target node lacks the space, or already
    /// has data under one of the volume names. Existing data is rejected because the cleanup after
    /// a failed move could not tell it apart from the partial copy, and would delete it.
    async fn check_capacity(&self) -> Result<u64, ApiError> {
        let names = self.volumes.iter().map(|named| named.name.clone()).collect();
        let mut wanted = BTreeMap::from([(self.to.id, pb::UsageWanted { volumes: names, ..Default::default() })]);
        let homes = self.current_nodes();
        for named in &self.volumes {
            if let Some(node) = homes.get(&named.id).filter(|node| **node != self.to.id) {
                wanted.entry(*node).or_default().volumes.push(named.name.clone());
            }
        }
        let failed = |status: Status| ApiError::unavailable(status.message().to_owned());
        let mut answers = usage::query(&self.control.core, wanted).map_err(failed)?;
        let (mut size, mut free) = (0, 0);
        while let Some(answer) = answers.next().await {
            let answer = answer.map_err(failed)?;
            if !answer.silent.is_empty() {
                return Err(ApiError::unavailable(format!("{} {}", answer.node_hostname, answer.silent)).hint("try again in a moment"));
            }
            if answer.node == self.to.id.to_string() {
                answer.volumes.first().map_or(Ok(()), |found| Err(self.existing_data_error(&found.name)))?;
                free = answer.disk_size.saturating_sub(answer.disk_used);
            } else {
                size += answer.volumes.iter().map(|volume| volume.size).sum::<u64>();
            }
        }
        // The volumes may have a disk of their own.
        let inventory = if size > free { inventory::of_node(&self.control.core, self.to.id).await? } else { None };
        let free = inventory.map_or(free, |inventory| inventory.spare_bytes.max(free));
        if size <= free {
            return Ok(size);
        }
        let (size, free, host) = (format_bytes(size), format_bytes(free), &self.to.description.hostname);
        Err(ApiError::precondition(format!("not enough disk space on {host}: the data needs {size}, but only {free} is free")))
    }

    /// Returns the error for existing data on the target. Data that the managers do not track is
    /// never replaced or deleted.
    fn existing_data_error(&self, name: &str) -> ApiError {
        let host = &self.to.description.hostname;
        ApiError::precondition(format!("{host} still has data from an earlier volume named {name}"))
            .hint(format!("see whether that data is listed: cluster status; if it belongs to standalone containers, run `docker volume rm {name}` on {host}"))
    }

    /// Copies the volumes while they are in use.
    async fn precopy(&self, size: u64) -> Result<Vec<Precopy>, ApiError> {
        let homes = self.current_nodes();
        let (mut copies, mut copied) = (Vec::new(), 0);
        for named in &self.volumes {
            let from = homes.get(&named.id).ok_or_else(|| ApiError::not_found("volume", &named.name))?;
            let now = format!("copying {}", named.name);
            self.send_progress(&now, copied, size).await;
            copies.push(Precopy::start(&self.control, &named.name, *from, self.to.id, self.counter(&now, &mut copied, size)).await?);
        }
        Ok(copies)
    }

    /// Returns a function that adds to the number of copied bytes, and reports it at intervals.
    fn counter<'a>(&'a self, now: &'a str, copied: &'a mut u64, size: u64) -> impl FnMut(u64) + 'a {
        let mut told = *copied;
        move |bytes| {
            *copied += bytes;
            if *copied - told >= PROGRESS_INTERVAL_BYTES {
                told = *copied;
                // Drop progress messages if the client is slow.
                let _ = self.tell.try_send(Ok(progress(now, *copied, size)));
            }
        }
    }

    /// Waits for the tasks to stop, and then completes the started copies.
    async fn finish_copies(&self, started: Vec<Precopy>, size: u64) -> Result<(), ApiError> {
        self.wait_for_tasks_to_stop(size).await;
        self.send_progress("copying the last changes", size, size).await;
        futures::future::try_join_all(started.into_iter().map(Precopy::finish)).await.map(drop)
    }

    async fn wait_for_tasks_to_stop(&self, size: u64) {
        let (view, mut known) = (|| self.control.core.raft.view(), String::new());
        while let Some(task) = self.volumes.iter().find_map(|named| view().volume_user(named.id).cloned()) {
            let name = view().service(task.service).map(|service| task.name(&service.spec.name)).unwrap_or_default();
            if known != name {
                self.send_progress(&format!("stopping {name}"), size, size).await;
                known = name;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn send_progress(&self, now: &str, copied: u64, size: u64) {
        let _ = self.tell.send(Ok(progress(now, copied, size))).await;
    }

    /// Waits until a source node or the target node is marked down. This detects a lost node sooner
    /// than waiting for its connection to fail.
    async fn wait_for_node_loss(&self) -> ApiError {
        let nodes: BTreeSet<NodeId> = self.current_nodes().into_values().chain([self.to.id]).collect();
        loop {
            let view = self.control.core.raft.view();
            let down = |id: &NodeId| view.node(*id).is_none_or(|node| node.status.state == NodeState::Down);
            if let Some(node) = nodes.iter().find(|id| down(id)) {
                let name = view.node(*node).map_or_else(|| node.short(), |node| node.description.hostname.clone());
                return ApiError::unavailable(format!("{name} is down"));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the current node of each volume, from the latest state. Another move may have
    /// finished since the request was checked, and the earlier node would then have only a stale
    /// copy.
    fn current_nodes(&self) -> BTreeMap<NamedId, NodeId> {
        let view = self.control.core.raft.view();
        self.volumes.iter().filter_map(|named| Some((named.id, node_of(view.named(named.id)?)?))).collect()
    }

    /// Rolls the move back and returns `error` with context. Succeeds if the move had in fact
    /// completed.
    async fn roll_back(&self, id: RequestId, error: ApiError) -> Result<(), ApiError> {
        // If this proposal fails, `cleanup` rolls the move back as soon as it can.
        let taken = self.propose_step(VolumeStep::Stay(id)).await;
        let homes = self.current_nodes();
        let has_arrived = self.volumes.iter().all(|named| homes.get(&named.id) == Some(&self.to.id));
        if has_arrived && error.code != cluster_api::status::code::TAKEN_OVER {
            return Ok(());
        }
        if !self.began.load(Ordering::Relaxed) {
            return Err(error);
        }
        let names: Vec<&str> = self.volumes.iter().map(|named| named.name.as_str()).collect();
        tracing::warn!(volumes = ?names, error = %error.message, "a volume move was rolled back");
        let when = if taken.is_ok() { "" } else { " (the rollback takes effect once the managers accept writes)" };
        let message = format!("failed to move {}, so the move was rolled back{when}: {}", names.join(" and "), error.message);
        Err(ApiError { message, ..error })
    }
}

fn progress(now: &str, copied: u64, size: u64) -> pb::MoveVolumesResponse {
    pb::MoveVolumesResponse { now: now.to_owned(), copied, size, is_done: false }
}
