//! Manages a host's standalone containers, networks and volumes. They are indexed in memory by ID
//! and name, and saved to disk on every change. The operations are in the submodules.

mod create;
mod entry;
mod leases;
mod links;
mod networks;
mod open;
mod remove;
mod start;
mod stop;
mod streams;
mod supervise;
mod task_events;
mod tasks;
mod usage;
mod volumes;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cluster_async::compile_once;
use cluster_image::{Image, ImageStore};
use cluster_network::HostNetwork;
use cluster_runtime::EmbeddedRuntime;
use cluster_types::{NetworkId, Subnet};

pub use leases::find_network;
pub use start::start_failure_exit_code;
pub use stop::StopOptions;
pub use streams::{PendingAttach, WaitCondition};

use crate::json_store::JsonStore;
use crate::{BlockLeaseClient, Container, EventLog, Network, StandaloneError, Volume};
use entry::Entry;

/// The dependencies that the daemon passes to the engine.
pub struct StandaloneConfig {
    /// The directory for the engine's state.
    pub dir: PathBuf,
    /// The container runtime.
    pub runtime: EmbeddedRuntime,
    /// The host's network data path.
    pub network: HostNetwork,
    /// The image store.
    pub images: ImageStore,
    /// Returns the subnets that the host itself uses or routes to. No network may overlap them.
    pub host_subnets: fn() -> Vec<Subnet>,
}

/// The engine that manages all standalone containers of a host.
pub struct StandaloneEngine {
    config: StandaloneConfig,
    containers: JsonStore,
    networks: JsonStore,
    volumes: JsonStore,
    /// Persists [`Index::ending`].
    endings: JsonStore,
    index: Mutex<Index>,
    /// The address block lease client. `None` until the daemon has determined whether it is in a
    /// cluster.
    lease_client: tokio::sync::watch::Sender<Option<Arc<dyn BlockLeaseClient>>>,
    /// Held from choosing a leased address until it is assigned, and while choosing leases to
    /// release.
    lending: tokio::sync::Mutex<()>,
    journal: EventLog,
    /// Held while a network is created or removed, or the data path is updated.
    networking: tokio::sync::Mutex<()>,
    /// Held while a volume is created or removed, and while a container acquires its volumes.
    storing: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct Index {
    /// The containers by ID.
    containers: BTreeMap<String, Arc<Entry>>,
    /// The container IDs by name.
    names: BTreeMap<String, String>,
    networks: BTreeMap<NetworkId, Network>,
    volumes: BTreeMap<String, Volume>,
    /// The volumes that the leader last expected on this host, each with the time at which it reported
    /// the data as missing.
    claims: BTreeMap<String, Option<std::time::Instant>>,
    /// The networks that containers have used, which are the only ones installed in the data path.
    /// A host without standalone containers therefore has no network rules for them.
    used: BTreeSet<NetworkId>,
    /// The most recently allocated address of each network.
    last: BTreeMap<NetworkId, Ipv4Addr>,
    /// The leases for which a release request may already have been sent. No more addresses are
    /// allocated from their blocks, even while the network view still lists the blocks.
    ending: BTreeSet<u64>,
    /// The health of the containers of tasks. A container that an earlier daemon has started has none
    /// until its next probe, because a proxy would stop using a container whose health is starting.
    task_health: BTreeMap<cluster_types::TaskId, crate::Health>,
    /// When this daemon started, in nanoseconds since the epoch.
    opened_ns: u64,
}

impl Index {
    fn all(&self) -> impl Iterator<Item = Arc<Container>> + '_ {
        self.containers.values().map(|entry| entry.current())
    }
}

impl StandaloneEngine {
    /// Returns all containers on the host, including those of tasks, newest first.
    #[compile_once]
    pub async fn list(&self) -> Vec<Arc<Container>> {
        let mut all = self.tasks().await;
        all.extend(self.containers());
        all.sort_by_key(|container| std::cmp::Reverse(container.created_ns));
        all
    }

    /// Returns only the standalone containers.
    #[must_use]
    pub fn containers(&self) -> Vec<Arc<Container>> {
        self.index().all().collect()
    }

    /// Finds a container by ID, name or ID prefix.
    ///
    /// # Errors
    /// Fails if no container matches or the prefix is ambiguous.
    #[compile_once]
    pub async fn find(&self, reference: &str) -> Result<Arc<Container>, StandaloneError> {
        if let Some(found) = self.find_exact(reference) {
            return Ok(found);
        }
        let all = self.list().await;
        let named = all.iter().find(|container| container.desired.name == reference);
        let begun: Vec<_> = all.iter().filter(|container| !reference.is_empty() && container.id.starts_with(reference)).collect();
        match (named, begun.as_slice()) {
            (Some(found), _) | (None, &[found]) => Ok(Arc::clone(found)),
            (None, []) => {
                // A program finds its own container by its host name, which in Docker is the start of the ID.
                let has_hostname = |it: &&Arc<Container>| it.is_task && it.desired.spec.container.hostname.as_deref() == Some(reference);
                let running = all.iter().filter(has_hostname).find(|container| container.state.phase.is_up());
                running.cloned().ok_or_else(|| StandaloneError::Missing(format!("No such container: {reference}")))
            }
            (None, _) => Err(StandaloneError::Invalid(format!("multiple IDs found with provided prefix: {reference}"))),
        }
    }

    /// Returns the container runtime.
    #[must_use]
    pub fn runtime(&self) -> &EmbeddedRuntime {
        &self.config.runtime
    }

    /// Finds an image on this host.
    #[must_use]
    pub fn image(&self, reference: &str) -> Option<Image> {
        self.config.images.resolve(reference)
    }

    /// Returns the number of images on this host.
    #[must_use]
    pub fn image_count(&self) -> usize {
        self.config.images.list().len()
    }

    /// Returns the host's event log.
    #[must_use]
    pub fn event_log(&self) -> &EventLog {
        &self.journal
    }

    /// Emits an event for a container.
    pub fn emit(&self, container: &Container, action: &str, more: &[(&str, String)]) {
        let own = [("image", container.desired.image.clone()), ("name", container.desired.name.clone())];
        let mut attributes = container.labels().clone();
        attributes.extend(own.iter().chain(more).map(|(key, value)| ((*key).to_owned(), value.clone())));
        self.journal.emit("container", action, &container.id, attributes);
    }

    fn find_exact(&self, reference: &str) -> Option<Arc<Container>> {
        let index = self.index();
        index.containers.get(reference).or_else(|| index.containers.get(index.names.get(reference)?)).map(|entry| entry.current())
    }

    /// Returns a standalone container's entry. Fails for a task's container, which its service
    /// manages.
    fn entry(&self, container: &Container) -> Result<Arc<Entry>, StandaloneError> {
        if container.is_task {
            let name = &container.desired.name;
            return Err(StandaloneError::Conflict(format!("{name} is a task that is managed by its service: use `docker service update`")));
        }
        self.index()
            .containers
            .get(&container.id)
            .cloned()
            .ok_or_else(|| StandaloneError::Missing(format!("No such container: {}", container.id)))
    }

    /// Saves a container's current state to disk.
    async fn save(&self, entry: &Entry) -> Result<(), StandaloneError> {
        let _one = entry.saving.lock().await;
        let now = entry.current();
        self.containers.save(&now.task.to_string(), &*now, now.desired.standalone.is_lasting).await
    }

    /// Like `save`, but only logs errors, for changes that have already taken effect. A restarted
    /// daemon recovers the state from the runtime.
    async fn save_best_effort(&self, entry: &Entry) {
        if let Err(error) = self.save(entry).await {
            tracing::warn!(%error, container = entry.current().desired.name, "failed to save the container's state");
        }
    }

    fn index(&self) -> MutexGuard<'_, Index> {
        // No code panics while holding the lock.
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
