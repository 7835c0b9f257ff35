//! One manager: the real openraft with the real log, state machine and snapshots, on a simulated
//! disk and network.

use std::sync::Arc;

use cluster_raft::Leadership;
use cluster_raft::log::store::LogStore;
use cluster_raft::log::writer::{Writer, WriterJob};
use cluster_raft::machine::StateMachine;
use cluster_raft::machine::publisher::Publisher;
use cluster_raft::machine::snapshot_store::SnapshotStore;
use cluster_raft::types::TypeConfig;
use futures::future::select;
use openraft::async_runtime::WatchReceiver;
use openraft::storage::RaftLogReader;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use crate::disk::SimDisk;
use crate::machine::ObservedMachine;
use crate::members;
use crate::network::Network;
use crate::platform::{SimPlatform, sleep, spawn};
use crate::world::World;

/// The size of a log segment. It is small, so that the log starts a new segment every few writes.
const SEGMENT_BYTES: u64 = 2 << 10;

/// The handle to an openraft instance.
pub(crate) type Raft = openraft::Raft<TypeConfig<SimPlatform>, ObservedMachine>;

/// One process of a manager, from its start until it crashes.
#[derive(Clone)]
pub(crate) struct Process {
    pub(crate) id: u64,
    pub(crate) disk: SimDisk,
    pub(crate) snapshots: Arc<SnapshotStore>,
    pub(crate) publisher: Arc<Publisher>,
}

impl Process {
    pub(crate) fn is_alive(&self) -> bool {
        self.disk.is_alive()
    }
}

/// The reason that a manager failed to start.
enum StartError {
    /// The process crashed during startup.
    Crashed,
    /// The manager cannot start from the data on its disk.
    Broken(String),
}

/// Starts a manager from the data on its disk.
pub(crate) async fn start(world: Arc<World>, id: u64, disk: SimDisk) {
    match open(&world, id, &disk).await {
        Ok((raft, process)) => {
            spawn(watch_leadership(world.clone(), process.clone(), raft.clone()));
            world.started(id, raft, process);
        }
        Err(StartError::Broken(why)) if disk.is_alive() => world.violated("durability", format!("manager {id} does not start: {why}")),
        Err(StartError::Broken(_) | StartError::Crashed) => world.log(&format!("manager {id} ended while it started")),
    }
}

async fn open(world: &Arc<World>, id: u64, disk: &SimDisk) -> Result<(Raft, Process), StartError> {
    let broken = |error: &dyn std::fmt::Display| StartError::Broken(error.to_string());
    let (jobs, queue) = unbounded_channel();
    let ask = Box::new(move |job| jobs.send(job).is_ok());
    let (disk_of_log, seals) = (Arc::new(disk.clone()), disk.keys());
    let opened = LogStore::open_without_threads(disk_of_log, seals.clone(), SEGMENT_BYTES, ask);
    let (log, writer) = opened.map_err(|error| broken(&error))?;
    if crate::durable::has_torn_end(disk) {
        return Err(broken(&"recovery left a torn write in the log"));
    }
    world.check_stored_vote(id, log.clone().read_vote().await.map_err(|error| broken(&error))?);
    let snapshots = Arc::new(SnapshotStore::open(Arc::new(disk.clone()), seals).map_err(|error| broken(&error))?);
    let publisher = Arc::<Publisher>::default();
    let machine = StateMachine::open(publisher.clone(), snapshots.clone()).map_err(|error| broken(&error))?;
    let process = Process { id, disk: disk.clone(), snapshots: snapshots.clone(), publisher: publisher.clone() };
    spawn(run_writer(world.clone(), process.clone(), writer, queue));
    let applied = snapshots.current().and_then(|(meta, _)| meta.last_log_id);
    world.restored(id, applied, machine.state().hash());
    let (_, feed) = publisher.subscribe();
    let machine = ObservedMachine { machine, feed, world: world.clone(), process: process.clone() };
    let network = Network { world: world.clone(), process: process.clone() };
    spawn(reencrypt(log.clone(), snapshots.clone()));
    let raft = Raft::new(id, world.settings(), network, log, machine).await.map_err(|error| broken(&error))?;
    if process.is_alive() { Ok((raft, process)) } else { Err(StartError::Crashed) }
}

/// Re-encrypts older data with the newest key, as a real manager does in the background.
async fn reencrypt(log: LogStore<SimPlatform>, snapshots: Arc<SnapshotStore>) {
    // An error means that the process has crashed.
    if snapshots.reencrypt().is_ok() {
        drop(log.reencrypt().await);
    }
}

/// Runs the log writer like the real writer thread, with the disk's sync time between gathering a
/// batch and writing it.
async fn run_writer(
    world: Arc<World>,
    process: Process,
    mut writer: Writer<SimPlatform>,
    mut queue: UnboundedReceiver<WriterJob<SimPlatform>>,
) {
    while let Some(first) = queue.recv().await {
        let mut batch = vec![first];
        while let Ok(job) = queue.try_recv() {
            batch.push(job);
        }
        let stop = writer.collect_batch(batch);
        sleep(world.sync_time(process.id)).await;
        if !process.is_alive() {
            return;
        }
        writer.finish();
        if stop {
            return;
        }
    }
}

/// Initializes a new Raft group.
pub(crate) async fn initialize(raft: &Raft, managers: u64) {
    // An error means that the process crashed meanwhile. The caller then retries.
    let _ = raft.initialize(members::initial_members(managers)).await;
}

/// Reports this manager's view of leadership to the checks, until it crashes.
async fn watch_leadership(world: Arc<World>, process: Process, raft: Raft) {
    let mut server = raft.server_metrics();
    let mut data = raft.data_metrics();
    let mut told = None;
    while process.is_alive() {
        let now = Leadership::of(&server.borrow_and_update(), &data.borrow_and_update());
        let elected = raft.is_leader();
        if told.replace((now, elected)) != Some((now, elected)) {
            world.leads(process.id, now, elected);
        }
        let (server, data) = (Box::pin(server.changed()), Box::pin(data.changed()));
        let ended = match select(server, data).await {
            futures::future::Either::Left((changed, _)) | futures::future::Either::Right((changed, _)) => changed.is_err(),
        };
        if ended {
            return;
        }
    }
}
