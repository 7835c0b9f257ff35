//! The handle to this manager's Raft instance.
//!
//! This file covers startup and shutdown. The operations are in the submodules [`propose`],
//! [`membership`], [`leadership`] and [`status`].

mod batch;
pub mod config;
pub mod error;
pub mod force_new_cluster;
pub mod identity;
pub mod leader_watch;
pub mod leadership;
mod maintenance;
pub mod membership;
pub mod propose;
mod quiet;
mod read_index;
pub mod status;
pub mod upgrade;
mod write_queue;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use cluster_api::pb::raft_server::RaftServer;
use cluster_async::compile_once;
use cluster_state::View;
use futures::future::BoxFuture;
use openraft::BasicNode;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::disk::Directory;
use crate::log::store::LogStore;
use crate::machine::StateMachine;
use crate::machine::publisher::Publisher;
use crate::machine::snapshot_store::SnapshotStore;
use crate::machine::subscription::Subscription;
use crate::network::client::NetworkFactory;
use crate::network::service::{MembershipHandler, RaftService};
use crate::network::wire::Recipient;
use crate::types::TypeConfig;
use config::RaftConfig;
use error::StartError;
use identity::Identity;
use leader_watch::LeaderWatch;
use leadership::Leadership;

/// A handle to this manager's member of the Raft group. Clones are cheap and refer to the same
/// instance.
#[derive(Clone)]
pub struct Raft {
    inner: Arc<Inner>,
}

struct Inner {
    raft: openraft::Raft<TypeConfig, StateMachine>,
    log: LogStore,
    publisher: Arc<Publisher>,
    /// A subscription that starts at the state loaded from disk. The first call to
    /// [`Raft::subscribe_from_start`] takes it.
    first: Mutex<Option<(Arc<View>, Subscription)>>,
    snapshots: Arc<SnapshotStore>,
    config: RaftConfig,
    leadership: watch::Receiver<Leadership>,
    vigil: Arc<LeaderWatch>,
    read_index: read_index::ReadIndex,
    writes: write_queue::WriteQueue,
    tasks: Vec<JoinHandle<()>>,
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

impl Raft {
    /// Starts the first manager of a new cluster as the only member of the group. It is safe to
    /// repeat after a crash: on a directory that already belongs to a group, it is the same as
    /// [`Raft::start`].
    ///
    /// # Errors
    /// Fails if the directory cannot be used, belongs to another manager, or is corrupt.
    #[compile_once]
    pub async fn bootstrap(config: RaftConfig) -> Result<Self, StartError> {
        let (id, address) = (config.raft_id, config.address);
        let raft = Self::start(config).await?;
        let stopped = |error: &dyn std::fmt::Display| StartError::Stopped(error.to_string());
        if !raft.inner.raft.is_initialized().await.map_err(|error| stopped(&error))? {
            let members = BTreeMap::from([(id, BasicNode::new(address.to_string()))]);
            raft.inner.raft.initialize(members).await.map_err(|error| stopped(&error))?;
        }
        Ok(raft)
    }

    /// Restarts a manager, or starts a new one that waits for the leader to add it.
    ///
    /// # Errors
    /// Fails if the directory cannot be used, belongs to another manager, or is corrupt.
    #[inline(never)]
    pub fn start(config: RaftConfig) -> BoxFuture<'static, Result<Self, StartError>> {
        // The body of an async function is compiled in the crate that awaits it. The box keeps openraft
        // in this crate, which is optimized for speed.
        Box::pin(Self::open(config))
    }

    async fn open(config: RaftConfig) -> Result<Self, StartError> {
        let settings = Arc::new(config.timing.settings(&config.cluster_id)?);
        let opening = config.clone();
        let opened = cluster_async::spawn_blocking(move || Storage::open(&opening));
        let Storage { log, publisher, snapshots, machine } = opened.await.map_err(|error| StartError::Stopped(error.to_string()))??;
        let first = Mutex::new(Some(publisher.subscribe()));
        let (sender, leadership) = watch::channel(Leadership::default());
        let vigil = Arc::new(LeaderWatch::new(leadership.clone()));
        let network = NetworkFactory::new(&config, vigil.clone());
        let peers = network.peers();
        let raft = openraft::Raft::new(config.raft_id, settings, network, log.clone(), machine)
            .await
            .map_err(|error| StartError::Stopped(error.to_string()))?;
        let (read_index, confirm_reads) = read_index::batched(raft.clone());
        let (writes, submit_writes) = write_queue::batched(raft.clone());
        let tasks = vec![
            cluster_async::spawn(submit_writes),
            cluster_async::spawn(confirm_reads),
            cluster_async::spawn(leadership::track(raft.clone(), sender)),
            cluster_async::spawn(quiet::run(raft.clone(), config.timing)),
            cluster_async::spawn(maintenance::run(raft.clone(), log.clone(), snapshots.clone(), config.raft_id)),
            cluster_async::spawn(leader_watch::run(vigil.clone(), raft.clone(), leadership.clone(), peers)),
        ];
        Ok(Self { inner: Arc::new(Inner { raft, log, publisher, first, snapshots, config, leadership, vigil, read_index, writes, tasks }) })
    }

    /// Returns this manager's Raft id.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.inner.config.raft_id
    }

    /// Returns the latest state that this manager has applied, without any I/O. It may be stale on
    /// a follower or on a leader that was just deposed. Call [`Raft::barrier`] first for a
    /// linearizable read.
    #[must_use]
    pub fn view(&self) -> Arc<View> {
        self.inner.publisher.view()
    }

    /// Returns the latest state and a subscription to all later entries, with no gap between them.
    #[must_use]
    pub fn subscribe(&self) -> (Arc<View>, Subscription) {
        self.inner.publisher.subscribe()
    }

    /// Like [`Raft::subscribe`], but starts at the state loaded from disk, so that it includes the
    /// entries replayed at startup. Only the first call does this; later calls behave like
    /// [`Raft::subscribe`].
    #[must_use]
    pub fn subscribe_from_start(&self) -> (Arc<View>, Subscription) {
        let first = self.inner.first.lock().unwrap_or_else(PoisonError::into_inner).take();
        first.unwrap_or_else(|| self.subscribe())
    }

    /// Returns the gRPC service that other managers call. `membership_handler` handles membership requests from
    /// new managers.
    #[must_use]
    pub fn service(&self, membership_handler: Arc<dyn MembershipHandler>) -> RaftServer<RaftService> {
        let label = Recipient { cluster: self.inner.config.cluster_id, target: self.inner.config.raft_id };
        RaftService::new(label, self.inner.raft.clone(), self.inner.snapshots.clone(), self.inner.vigil.clone(), membership_handler)
    }

    /// Stops Raft and closes the log. All acknowledged data is on disk.
    #[compile_once]
    pub async fn shutdown(&self) {
        // Cancel waits for disk space first. openraft waits for its last writes, which would
        // otherwise block indefinitely on a full disk.
        self.inner.log.cancel_waits();
        if let Err(error) = self.inner.raft.shutdown().await {
            tracing::warn!(%error, "raft did not stop cleanly");
        }
        self.inner.tasks.iter().for_each(JoinHandle::abort);
        let log = self.inner.log.clone();
        // Join the writer thread, so that the directory is unlocked afterward.
        let _ = cluster_async::spawn_blocking(move || log.stop()).await;
    }
}

/// The storage components, which are opened before Raft starts.
struct Storage {
    log: LogStore,
    publisher: Arc<Publisher>,
    snapshots: Arc<SnapshotStore>,
    machine: StateMachine,
}

impl Storage {
    /// Opens the log, the snapshots and the state machine. Blocks on disk I/O.
    fn open(config: &RaftConfig) -> Result<Self, StartError> {
        let directory = StartError::directory(&config.dir);
        let disk = Arc::new(Directory::open(&config.dir).map_err(directory)?);
        upgrade::prepare(&disk, &config.dir, &config.seals)?;
        Identity::of(config).check(&config.dir)?;
        let log = LogStore::open(disk.clone(), config.seals.clone())?;
        let snapshots = SnapshotStore::open(Arc::new(disk.without_lock()), config.seals.clone());
        let snapshots = Arc::new(snapshots.map_err(StartError::directory(&config.dir))?);
        let publisher = Arc::<Publisher>::default();
        let machine = StateMachine::open(publisher.clone(), snapshots.clone()).map_err(StartError::directory(&config.dir))?;
        Ok(Self { log, publisher, snapshots, machine })
    }
}
