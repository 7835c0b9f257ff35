//! The embedded runtime, which runs real containers without a separate daemon.
//!
//! This module is the agent's side. It tracks each container, recovers them from disk after a
//! restart, and implements [`Runtime`]. Everything that must outlive the agent or cannot run in a
//! multi-threaded process is in [`crate::shim`]. Nothing is polled: the exit of a container monitor
//! is detected through its pidfd.

mod adopt;
mod attach;
mod bundle;
mod config;
mod connect;
mod container;
mod disk_usage;
mod etc_files;
mod exec;
mod executable;
mod freeze;
mod hooks;
mod images;
mod inherit;
mod listening;
mod log_archive;
mod orphans;
mod prepare;
mod probe;
mod release;
mod remove;
mod secrets;
mod shutdown;
mod sleep;
mod spawner;
mod standalone;
mod start;
mod stop;
mod streams;
mod twins;
mod uploads;
mod usage;
mod volume_plugins;
mod volumes;
mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use async_trait::async_trait;
use cluster_async::compile_once;
use cluster_types::activity::Activity;
use cluster_types::volume::Deletion;
use cluster_types::{CheckKind, Generation, ObservedContainer, Payload, TaskId};
use rustix::fs::{IFlags, ioctl_getflags, ioctl_setflags};
use tokio::net::TcpStream;
use tokio::sync::{OwnedMutexGuard, broadcast};

pub use crate::cgroup::has_cgroup_v2;
pub use config::{EmbeddedConfig, ImageSource, LocalImage, ShimCommand};
pub use freeze::FrozenContainer;
pub use orphans::kill_orphans;
pub use probe::HealthProbe;
pub use uploads::{UPLOAD_RECORD, mark_upload_record_as_restored};
pub use volumes::{EXTERNAL_DIRECTORY, VolumeDirectories, VolumeWriters, export_directory, forget_generation, volume_names};

use crate::cgroup::{Layout, scope};
use crate::log::archive::LogSearch;
use crate::log::reader;
use crate::record::{ContainerDir, boot_id, private_dir};
use crate::{
    ContainerConfig, ContainerEvent, Exec, Execution, ImageLease, LogOptions, LogStream, OutputMask, ProbeOutcome, Runtime, RuntimeError,
    SearchResults, Usage, VolumeSize,
};
use cluster_archive::CopyOperation;
use container::Container;
use spawner::Spawner;

/// The number of events that a subscriber can fall behind before it gets a lag error.
const EVENT_CHANNEL_CAPACITY: usize = 4096;

/// Runs containers on this host. Clones share the same state.
#[derive(Clone)]
pub struct EmbeddedRuntime {
    shared: Arc<Shared>,
}

struct Shared {
    config: EmbeddedConfig,
    layout: Layout,
    boot: String,
    spawner: Spawner,
    containers: Mutex<BTreeMap<TaskId, Arc<Container>>>,
    /// Serializes the operations on each container.
    verbs: Mutex<BTreeMap<TaskId, Arc<tokio::sync::Mutex<()>>>>,
    events: broadcast::Sender<ContainerEvent>,
    health_probes: broadcast::Sender<HealthProbe>,
    is_shutting_down: std::sync::atomic::AtomicBool,
    /// Held for reading by each start that is in progress.
    launches: tokio::sync::RwLock<()>,
    /// Held while the entries of the directory of volumes are listed, renamed or replaced.
    volume_entries: tokio::sync::Mutex<()>,
}

impl EmbeddedRuntime {
    /// Opens the state in the data directory, adopts the containers that a previous agent left, and
    /// removes orphaned resources.
    ///
    /// # Errors
    /// Fails if the process is not root, cgroups are unavailable, or the state cannot be used.
    #[compile_once]
    pub async fn open(config: EmbeddedConfig) -> Result<Self, RuntimeError> {
        if !rustix::process::geteuid().is_root() {
            return Err(RuntimeError::Failed("running containers requires root: run the daemon as root".to_owned()));
        }
        create_dirs(&config.data_dir).map_err(failed("create the runtime directory"))?;
        private_dir(&config.volumes_dir)
            .and_then(|()| volumes::remove_leftovers(&config.volumes_dir))
            .map_err(failed("open the volumes directory"))?;
        let layout = Layout::detect().map_err(failed("read /sys/fs/cgroup"))?;
        let boot = boot_id().map_err(failed("read the boot ID"))?;
        let spawner = Spawner::new(&config.shim).map_err(failed("copy the shim binary"))?;
        let shared = Shared {
            config,
            layout,
            boot,
            spawner,
            containers: Mutex::default(),
            verbs: Mutex::default(),
            events: broadcast::channel(EVENT_CHANNEL_CAPACITY).0,
            health_probes: broadcast::channel(probe::CHANNEL_CAPACITY).0,
            is_shutting_down: false.into(),
            launches: tokio::sync::RwLock::default(),
            volume_entries: tokio::sync::Mutex::default(),
        };
        let runtime = Self { shared: Arc::new(shared) };
        adopt::adopt(&runtime.shared).await?;
        // The first container would otherwise wait for this.
        cluster_async::spawn(crate::confinement::host_support(false));
        cluster_async::spawn(log_archive::maintain(Arc::downgrade(&runtime.shared)));
        Ok(runtime)
    }

    /// Returns the container's overlay upper directory, which holds its writes outside of mounts.
    /// It can be committed as a layer after the container exits.
    #[must_use]
    pub fn upper_dir(&self, task: TaskId) -> PathBuf {
        self.shared.container_dir(task).upper()
    }

    /// Returns the runtime's data directory.
    pub fn data_dir(&self) -> &Path {
        &self.shared.config.data_dir
    }
}

fn create_dirs(data_dir: &Path) -> std::io::Result<()> {
    let containers = data_dir.join("containers");
    private_dir(&containers)?;
    // With `TOPDIR`, ext4 puts each container in a separate block group. Within a single group,
    // every inode allocation may have to scan past all recently deleted inodes. Other file systems
    // reject the flag.
    let containers = std::fs::File::open(containers)?;
    let _ = ioctl_getflags(&containers).and_then(|flags| ioctl_setflags(&containers, flags | IFlags::TOPDIR));
    if let Err(error) = crate::base_layer::create(data_dir) {
        // A full disk must not prevent the agent from managing running containers.
        tracing::warn!(%error, "failed to create the base layer; containers will start slightly more slowly");
    }
    Ok(())
}

/// Returns a function that wraps an error with the action that failed.
fn failed<E: std::fmt::Display>(what: &'static str) -> impl FnOnce(E) -> RuntimeError {
    move |error| RuntimeError::Failed(format!("cannot {what}: {error}"))
}

impl Shared {
    fn container_dir(&self, task: TaskId) -> ContainerDir {
        ContainerDir(self.containers_dir().join(task.to_string()))
    }

    fn containers_dir(&self) -> PathBuf {
        self.config.data_dir.join("containers")
    }

    /// The parent cgroup of new containers.
    fn cgroup_parent(&self) -> String {
        let [outside_scope, in_scope] = self.cgroup_parents();
        if scope::is_used(&self.layout) { in_scope } else { outside_scope }
    }

    /// Returns both possible parent cgroups. Containers started by an earlier version are outside
    /// the scope.
    fn cgroup_parents(&self) -> [String; 2] {
        ["", scope::CGROUP].map(|base| format!("{base}/cluster-{}", self.config.tag))
    }

    fn map(&self) -> MutexGuard<'_, BTreeMap<TaskId, Arc<Container>>> {
        // No code panics while holding the lock, so the map is consistent even if it is poisoned.
        self.containers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn find(&self, task: TaskId) -> Result<Arc<Container>, RuntimeError> {
        self.map().get(&task).cloned().ok_or(RuntimeError::Missing(task))
    }

    async fn lock(&self, task: TaskId) -> OwnedMutexGuard<()> {
        let lock = self.verbs.lock().unwrap_or_else(PoisonError::into_inner).entry(task).or_default().clone();
        lock.lock_owned().await
    }

    fn notify(&self, task: TaskId) {
        // Sending fails only if there are no subscribers.
        let _ = self.events.send(ContainerEvent { task });
    }
}

#[async_trait]
impl Runtime for EmbeddedRuntime {
    async fn fetch(&self, config: &ContainerConfig) -> Result<ImageLease, RuntimeError> {
        if self.shared.map().contains_key(&config.task) {
            return Ok(Box::new(()));
        }
        let container = &config.spec.container;
        Ok(Box::new((self.prefetch(&container.image).await?, uploads::pull(&self.shared, container).await?.leases)))
    }

    async fn prefetch(&self, image: &str) -> Result<ImageLease, RuntimeError> {
        self.shared.config.images.ensure(image).await.map(|(_, hold)| hold)
    }

    async fn prepare(&self, config: &ContainerConfig) -> Result<(), RuntimeError> {
        let _one = self.shared.lock(config.task).await;
        prepare::prepare(&self.shared, config).await
    }

    async fn create_volumes(&self, task: TaskId, names: &[String], values: &[Payload]) -> Result<(), RuntimeError> {
        let _one = self.shared.lock(task).await;
        start::create_volumes(&self.shared, task, names, values).await
    }

    fn check_generation(&self, name: &str, expected: Generation) -> Result<(), RuntimeError> {
        volumes::check_generation(&self.shared.config.volumes_dir, name, expected)
    }

    fn check_replicated(&self, name: &str) -> Result<(), RuntimeError> {
        volumes::check_replicated(&self.shared.config.volumes_dir, name)
    }

    async fn start(&self, task: TaskId, values: &[Payload]) -> Result<(), RuntimeError> {
        let _one = self.shared.lock(task).await;
        start::start(&self.shared, task, values).await
    }

    async fn stop(&self, task: TaskId) -> Result<(), RuntimeError> {
        let _one = self.shared.lock(task).await;
        stop::stop(&self.shared, task)
    }

    async fn stop_for_shutdown(&self) {
        shutdown::stop_all(&self.shared).await;
    }

    async fn remove(&self, task: TaskId) -> Result<(), RuntimeError> {
        let one = self.shared.lock(task).await;
        remove::remove(&self.shared, task).await?;
        self.shared.verbs.lock().unwrap_or_else(PoisonError::into_inner).remove(&task);
        drop(one);
        Ok(())
    }

    async fn probe(&self, task: TaskId, check: CheckKind) -> Result<ProbeOutcome, RuntimeError> {
        probe::probe(&self.shared, task, check).await
    }

    async fn exec(&self, task: TaskId, exec: Exec) -> Result<Execution, RuntimeError> {
        exec::exec(&self.shared, task, exec)
    }

    async fn attach(&self, task: TaskId) -> Result<Execution, RuntimeError> {
        attach::attach(&self.shared, task)
    }

    async fn copy(&self, task: TaskId, copy: CopyOperation) -> Result<Execution, RuntimeError> {
        exec::copy(&self.shared, task, copy)
    }

    async fn connect(&self, task: TaskId, port: u16) -> Result<TcpStream, RuntimeError> {
        connect::connect(&self.shared, task, port).await
    }

    async fn observe(&self, task: TaskId) -> Result<ObservedContainer, RuntimeError> {
        Ok(self.shared.map().get(&task).map(|container| container.observed()).unwrap_or_default())
    }

    async fn list(&self) -> Result<Vec<TaskId>, RuntimeError> {
        Ok(self.shared.map().iter().filter(|(_, container)| !container.is_standalone()).map(|(task, _)| *task).collect())
    }

    fn events(&self) -> broadcast::Receiver<ContainerEvent> {
        self.shared.events.subscribe()
    }

    async fn usage(&self, of: Option<&BTreeSet<TaskId>>) -> Usage {
        usage::read(&self.shared, of).await
    }

    async fn activity(&self, task: TaskId) -> Option<Activity> {
        listening::activity(&*self.shared.find(task).ok()?).await
    }

    async fn have_changed(&self, volumes: &[String], paths: &[String], since: cluster_types::Timestamp) -> bool {
        volumes::have_changed(&self.shared, volumes, paths, since).await
    }

    async fn is_disk_full(&self, task: TaskId) -> bool {
        volumes::is_disk_full(&self.shared, task).await
    }

    async fn volume_sizes(&self, names: &[String]) -> BTreeMap<String, VolumeSize> {
        volumes::sizes(&self.shared, names).await
    }

    async fn remove_volume(&self, name: &str, deletion: Deletion) -> Result<(), RuntimeError> {
        volumes::remove(&self.shared, name, deletion).await
    }

    async fn rename_volume(&self, from: &str, to: &str, is_replaced: bool) -> Result<(), RuntimeError> {
        let (shared, from, to) = (Arc::clone(&self.shared), from.to_owned(), to.to_owned());
        cluster_async::spawn_blocking(move || volumes::rename(&shared, &from, &to, is_replaced))
            .await
            .map_err(failed("rename the volume"))?
    }

    async fn export_volume(&self, name: &str) -> Result<Execution, RuntimeError> {
        volumes::export(&self.shared, name)
    }

    async fn import_volume(&self, name: &str, tar: Box<dyn Read + Send>, replace: bool) -> Result<(), RuntimeError> {
        volumes::import(&self.shared, name, tar, replace).await
    }

    fn output_mask(&self, task: TaskId) -> Arc<OutputMask> {
        self.shared.find(task).map_or_else(|_| Arc::new(OutputMask::for_unknown_secrets()), |container| container.output_mask())
    }

    fn hook_output(&self, task: TaskId) -> Option<String> {
        self.shared.find(task).ok()?.hook_output()
    }

    async fn logs(&self, task: TaskId, options: LogOptions) -> Result<LogStream, RuntimeError> {
        let container = self.shared.find(task)?;
        reader::read(&container.directory.0, container.directory.exit(), options)
    }

    async fn search_logs(&self, search: LogSearch) -> Result<Option<SearchResults>, RuntimeError> {
        log_archive::search(&self.shared, search).await.map(Some)
    }

    async fn clear_log_archive(&self) -> Result<(), RuntimeError> {
        log_archive::clear(&self.shared).await
    }
}
