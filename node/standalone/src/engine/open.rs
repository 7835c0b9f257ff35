//! Opens the engine: loads its state from disk and resumes each container where the previous daemon
//! left off. The runtime is authoritative for which containers are running.

use std::sync::{Arc, Mutex};

use cluster_async::compile_once;
use cluster_runtime::Runtime as _;
use cluster_types::ContainerPhase;

use super::entry::Entry;
use super::{Index, StandaloneConfig, StandaloneEngine};
use crate::json_store::JsonStore;
use crate::{BRIDGE, Container, Network, Phase, RestartPolicy, StandaloneError, Volume};

impl StandaloneEngine {
    /// Loads the saved containers, networks and volumes, and resumes the containers.
    ///
    /// # Errors
    /// Fails if the state directory cannot be used.
    #[compile_once]
    pub async fn open(config: StandaloneConfig) -> Result<Arc<Self>, StandaloneError> {
        let shelf = |name: &str| JsonStore::open(config.dir.join(name));
        let (containers, networks, volumes) = (shelf("containers")?, shelf("networks")?, shelf("volumes")?);
        let endings = shelf("endings")?;
        let index = Mutex::new(Index {
            ending: endings.load()?.into_iter().collect(),
            networks: networks.load::<Network>()?.into_iter().map(|network| (network.key, network)).collect(),
            volumes: volumes.load::<Volume>()?.into_iter().map(|volume| (volume.name.clone(), volume)).collect(),
            opened_ns: crate::now_ns(),
            ..Index::default()
        });
        let plain = Arc::new(Self {
            config,
            containers,
            networks,
            volumes,
            endings,
            index,
            lease_client: Default::default(),
            lending: Default::default(),
            journal: Default::default(),
            networking: Default::default(),
            storing: Default::default(),
        });
        for container in plain.containers.load()? {
            plain.adopt(container).await;
        }
        plain.clean_up().await;
        let entries: Vec<_> = plain.index().containers.values().cloned().collect();
        for entry in entries {
            cluster_async::spawn(Arc::clone(&plain).resume(entry));
        }
        cluster_async::spawn(super::task_events::follow(Arc::downgrade(&plain)));
        cluster_async::spawn(super::task_events::follow_health(Arc::downgrade(&plain)));
        Ok(plain)
    }

    async fn adopt(&self, mut container: Container) {
        let observed = self.runtime().observe(container.task).await.unwrap_or_default();
        if let (ContainerPhase::Running, false, Ok(record)) =
            (observed.phase, container.state.phase.has_process(), self.runtime().record(container.task))
        {
            // The previous daemon exited after starting the container but before saving its state.
            container.state.addresses = record.config.addresses.clone();
            container.state.record_start(&record, &observed, observed.at.0.saturating_mul(1_000_000));
        }
        if !container.state.phase.has_process() {
            container.state.addresses.clear();
        }
        let image = self.config.images.lease(&container.desired.spec.container.image).ok();
        let mut index = self.index();
        index.used.extend(container.state.addresses.iter().map(|has| has.network));
        index.names.insert(container.desired.name.clone(), container.id.clone());
        index.containers.insert(container.id.clone(), Entry::new(container, image));
    }

    /// Removes orphaned containers, creates the default network and updates the data path. Errors
    /// are only logged, so that the daemon can still run tasks.
    async fn clean_up(&self) {
        let mut outcomes = Vec::new();
        for task in self.runtime().standalone_containers().into_iter().filter(|task| !self.containers.has(&task.to_string())) {
            outcomes.push(self.runtime().remove(task).await.map_err(StandaloneError::from));
        }
        if self.network(BRIDGE).is_err() {
            outcomes.push(self.add_network(Network::named(BRIDGE)).await.map(drop));
        }
        outcomes.push(self.sync_data_path().await);
        outcomes
            .into_iter()
            .filter_map(Result::err)
            .for_each(|error| tracing::warn!(%error, "a startup step for standalone containers failed"));
    }

    async fn resume(self: Arc<Self>, entry: Arc<Entry>) {
        let now = entry.current();
        let outcome = match now.state.phase {
            Phase::Running => return self.supervise(entry).await,
            Phase::Paused => {
                // The runtime thawed the container at startup, so pause it again.
                let now = entry.change(|now| now.state.phase = Phase::Running);
                drop(self.pause(&now).await);
                return self.supervise(entry).await;
            }
            Phase::Restarting => return self.restart_after_delay(entry).await,
            Phase::Exited if now.desired.restart == RestartPolicy::Always => self.start(&now).await.map(drop),
            Phase::Exited if now.desired.auto_remove => self.remove(&now, true, true).await,
            Phase::Removing | Phase::Removed => self.remove(&now, true, now.desired.auto_remove).await,
            Phase::Created | Phase::Exited => Ok(()),
        };
        if let Err(error) = outcome {
            tracing::warn!(%error, container = now.desired.name, "failed to resume a container after the daemon restarted");
        }
    }
}
