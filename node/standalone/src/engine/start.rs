//! Starts a container: allocates its addresses, DNS names and ports, launches its process and
//! starts supervising it.

use std::net::Ipv4Addr;
use std::sync::Arc;

use cluster_network::NetworkError;
use cluster_runtime::record::Record;
use cluster_runtime::{ContainerConfig, Runtime as _};
use cluster_types::{NetworkMode, ObservedContainer, PublishedPort, ServiceId, TaskId, TaskSpec};

use super::StandaloneEngine;
use super::entry::Entry;
use crate::{Container, Health, Phase, StandaloneError, State, now_ns};

impl StandaloneEngine {
    /// Starts a container. Returns false if it is already running.
    ///
    /// # Errors
    /// Fails if the command cannot be run. That counts as an exit for waiting and attached clients.
    pub async fn start(self: &Arc<Self>, container: &Container) -> Result<bool, StandaloneError> {
        let entry = self.entry(container)?;
        let mut turn = entry.lock_operations().await?;
        turn.comes_back = false;
        match entry.current().state.phase {
            Phase::Created | Phase::Exited => {}
            Phase::Running | Phase::Restarting => return Ok(false),
            Phase::Paused => return Err(StandaloneError::Conflict("cannot start a paused container, try unpause instead".to_owned())),
            Phase::Removing | Phase::Removed => {
                return Err(StandaloneError::Conflict("container is marked for removal and cannot be started".to_owned()));
            }
        }
        entry.change(|now| now.state = State { is_stopped: false, restarts: 0, delay: Default::default(), ..now.state.clone() });
        let outcome = self.launch(&entry).await;
        if outcome.is_err() && entry.current().desired.auto_remove {
            self.remove_locked(&entry, true).await?;
        }
        outcome.map(|()| true)
    }

    /// Starts a container. The caller must hold its operation lock.
    pub(super) async fn launch(self: &Arc<Self>, entry: &Arc<Entry>) -> Result<(), StandaloneError> {
        let outcome = self.run(entry).await.map_err(|error| with_port_phrase(error, &entry.current().desired.ports));
        match &outcome {
            Ok(()) => {
                let now = entry.current();
                self.emit_endpoint_events(&now, "connect");
                self.emit(&now, "start", &[]);
                cluster_async::spawn(Arc::clone(self).supervise(Arc::clone(entry)));
            }
            Err(error) => self.handle_start_failure(entry, error).await,
        }
        self.save_best_effort(entry).await;
        outcome
    }

    async fn run(&self, entry: &Entry) -> Result<(), StandaloneError> {
        let network_parent = self.network_parent(&entry.current()).await?;
        let now = self.allocate_addresses(entry).await?;
        now.desired.spec.container.mounts.iter().try_for_each(|mount| self.check_volume(mount))?;
        let mut config = now.config(network_parent);
        // The container's own variables come last, so that they take precedence.
        Arc::make_mut(&mut config.spec).container.env.splice(..0, self.link_variables(&now));
        self.runtime().prepare_again(&config).await?;
        // Read the clock before starting the container. Clients request the logs since the start
        // time, and a later timestamp could make them miss the first line.
        let started_ns = now_ns();
        let mut callers = entry.take_pending_clients();
        match callers.next() {
            Some(first) => drop(first.send(self.runtime().start_attached(now.task, now.desired.input_once).await?)),
            None => self.runtime().start(now.task, &[]).await?,
        }
        for caller in callers {
            // Ignore attach errors, because the container may have exited already.
            drop(self.runtime().attach(now.task).await.map(|execution| caller.send(execution)));
        }
        let (record, observed) = (self.runtime().record(now.task)?, self.runtime().observe(now.task).await?);
        entry.change(|now| now.state.record_start(&record, &observed, started_ns));
        Ok(())
    }

    /// Returns the container whose network, PID or IPC namespace this one shares.
    async fn network_parent(&self, container: &Container) -> Result<Option<TaskId>, StandaloneError> {
        let network = container.desired.spec.sidecar_of().map(|reference| (reference, "network"));
        let joins = container.desired.standalone.joins.as_ref().map(|it| (it.service.as_str(), if it.ipc { "IPC" } else { "PID" }));
        let Some((reference, namespace)) = network.or(joins) else { return Ok(None) };
        let other = self.find(reference).await?;
        match other.state.phase.has_process() {
            true => Ok(Some(other.task)),
            false => Err(StandaloneError::Conflict(format!("cannot join {namespace} of a non running container: {}", other.id))),
        }
    }

    async fn handle_start_failure(&self, entry: &Entry, error: &StandaloneError) {
        drop(entry.take_pending_clients());
        let now = entry.current();
        // Wait for PID 1, which exits by itself after it fails to execute the command. Then prepare
        // the container again to release its network.
        self.runtime().wait_for_exit(now.task).await;
        drop(self.runtime().prepare_again(&now.stopped_config()).await);
        entry.change(|Container { state, .. }| {
            (state.code, state.error, state.ends) = (start_failure_exit_code(&error.to_string()), error.to_string(), state.ends + 1);
            state.addresses.clear();
        });
        self.sync_data_path_best_effort().await;
    }
}

/// Puts Docker's phrase before the error for a host port that is in use. The runtime reports that
/// error only as text, so the text is compared with the error that each port would cause.
fn with_port_phrase(error: StandaloneError, ports: &[PublishedPort]) -> StandaloneError {
    let message = error.to_string();
    let is_taken =
        |port: &&PublishedPort| message.contains(&NetworkError::PortTaken { port: port.published, protocol: port.protocol }.to_string());
    let Some(port) = ports.iter().find(is_taken) else { return error };
    let address = port.address.unwrap_or(Ipv4Addr::UNSPECIFIED);
    StandaloneError::Failed(format!(
        "driver failed programming external connectivity: Bind for {address}:{} failed: port is already allocated: {message}",
        port.published
    ))
}

/// Returns the exit code for a start error. Docker and its CLI also derive it from these words.
#[must_use]
pub fn start_failure_exit_code(error: &str) -> i32 {
    let codes =
        [("executable file not found", 127), ("no such file or directory", 127), ("permission denied", 126), ("is a directory", 126)];
    codes.into_iter().find(|(words, _)| error.contains(words)).map_or(128, |(_, code)| code)
}

impl State {
    /// Updates the state for a newly started process.
    pub(super) fn record_start(&mut self, record: &Record, observed: &ObservedContainer, started_ns: u64) {
        (self.phase, self.pid, self.started_ns) = (Phase::Running, observed.container.pid.unwrap_or_default(), started_ns);
        (self.error, self.is_out_of_memory) = (String::new(), false);
        self.health = record.checks.health.as_ref().map(|_| Health::default());
        self.ports.clone_from(&record.ports);
    }
}

impl Container {
    /// Returns the runtime configuration for starting the container.
    fn config(&self, network_parent: Option<TaskId>) -> ContainerConfig {
        let is_cut_off = self.desired.spec.network == NetworkMode::Default && self.state.addresses.is_empty();
        let network = if is_cut_off { NetworkMode::None } else { self.desired.spec.network.clone() };
        let spec = Arc::new(TaskSpec { network, ..self.desired.spec.clone() });
        ContainerConfig {
            spec,
            ports: self.desired.ports.clone(),
            addresses: self.state.addresses.clone(),
            network_parent,
            counts_ports: false,
            standalone: Some(self.desired.standalone.clone()),
            ..self.stopped_config()
        }
    }

    /// Returns the runtime configuration for a stopped container, which uses no network or devices.
    pub(super) fn stopped_config(&self) -> ContainerConfig {
        let mut spec = TaskSpec { network: NetworkMode::None, ..self.desired.spec.clone() };
        spec.container.isolation = Default::default();
        ContainerConfig {
            task: self.task,
            service: ServiceId::from_bits(0),
            name: self.desired.name.clone(),
            spec: Arc::new(spec),
            ports: Vec::new(),
            addresses: Vec::new(),
            generic: Default::default(),
            network_parent: None,
            counts_ports: false,
            standalone: Some(cluster_runtime::StandaloneOptions { joins: None, ..self.desired.standalone.clone() }),
        }
    }
}
