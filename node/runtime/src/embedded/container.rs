//! The agent's in-memory state of one container.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use cluster_types::{Cause, ContainerPhase, ContainerStatus, ObservedContainer, PortBinding, Timestamp};
use tokio::sync::watch;

use crate::record::{ContainerDir, ExitRecord, Record, StartRecord};
use crate::{ImageLease, OutputMask};

/// A container that was prepared by this agent or a previous one.
pub(super) struct Container {
    pub(super) directory: ContainerDir,
    pub(super) record: Record,
    /// The current status. Tasks that wait for the exit subscribe to this channel.
    observed: watch::Sender<ObservedContainer>,
    life: Mutex<RunState>,
    pub(super) sleep: super::sleep::SleepState,
    pub(super) listeners: super::listening::ListenerCache,
    /// Held while a probe runs, and while the container is frozen.
    pub(super) probing: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Default)]
struct RunState {
    /// The image lease. It is released on exit, because the container never starts again.
    image: Option<ImageLease>,
    started: Option<StartRecord>,
    exit_error: Option<(Cause, String)>,
    hook_output: Option<String>,
    output_mask: Arc<OutputMask>,
    stopping: bool,
}

impl Container {
    /// Creates a container in the `Prepared` phase.
    pub(super) fn prepared(directory: ContainerDir, record: Record, image: Option<ImageLease>) -> Self {
        let container = ContainerStatus {
            address: record.address.clone(),
            ports: record.ports.iter().map(|port| PortBinding { port: *port }).collect(),
            ..ContainerStatus::default()
        };
        let checks = Arc::new(record.checks.clone());
        let has_hooks = record.config.spec.container.compose.as_ref().is_some_and(|options| !options.post_start.is_empty());
        let awaits_hooks = has_hooks && !directory.hooks_done().exists();
        let observed =
            ObservedContainer { phase: ContainerPhase::Prepared, container, checks, awaits_hooks, ..ObservedContainer::default() };
        let life = Mutex::new(RunState { image, output_mask: Arc::new(super::secrets::without_values(&record)), ..RunState::default() });
        Self {
            directory,
            record,
            observed: watch::channel(observed).0,
            life,
            sleep: Default::default(),
            listeners: Default::default(),
            probing: Arc::default(),
        }
    }

    pub(super) fn observed(&self) -> ObservedContainer {
        self.observed.borrow().clone()
    }

    pub(super) fn phase(&self) -> ContainerPhase {
        self.observed.borrow().phase
    }

    pub(super) fn is_standalone(&self) -> bool {
        self.record.config.standalone.is_some()
    }

    pub(super) fn started(&self) -> Option<StartRecord> {
        self.run_state().started.clone()
    }

    /// Marks the container as running. Also called when a new monitor has adopted it.
    pub(super) fn set_running(&self, started: &StartRecord) {
        self.run_state().started = Some(started.clone());
        self.observed.send_modify(|observed| {
            observed.phase = ContainerPhase::Running;
            observed.container.pid = u32::try_from(started.init.pid).ok();
            observed.at = Timestamp(started.at);
        });
    }

    /// Records the traffic ports on which the container listens, and returns whether they have changed.
    pub(super) fn set_listening(&self, ports: &BTreeSet<u16>) -> bool {
        self.observed.send_if_modified(|observed| {
            observed.container.is_listening = !ports.is_empty();
            std::mem::replace(&mut observed.container.listening_ports, ports.clone()) != *ports
        })
    }

    /// Records that the container's command could not be executed.
    pub(super) fn set_never_started(&self) {
        self.observed.send_modify(|observed| observed.container.never_started = true);
    }

    /// Records the number of open ports, and returns whether it has changed.
    pub(super) fn set_open_ports(&self, count: usize) -> bool {
        self.observed.send_if_modified(|observed| std::mem::replace(&mut observed.open_ports, count) != count)
    }

    /// Records that the `post_start` hooks have succeeded.
    pub(super) fn set_hooks_done(&self) {
        self.observed.send_modify(|observed| observed.awaits_hooks = false);
    }

    /// Records the local edits that were not applied to the container's volumes.
    pub(super) fn set_skipped_edits(&self, paths: Vec<String>) {
        self.observed.send_modify(|observed| observed.container.skipped_edits = paths);
    }

    /// Records that a container has changed the uploaded file in a volume.
    pub(super) fn add_changed_volume(&self, name: &str) {
        self.observed.send_modify(|observed| {
            let names = &mut observed.container.changed_volumes;
            if names.iter().all(|known| known != name) {
                names.push(name.to_owned());
            }
        });
    }

    /// Marks the container as exited.
    pub(super) fn set_exited(&self, exit: &ExitRecord) {
        let image = self.run_state().image.take();
        drop(image);
        let exit_error = self.run_state().exit_error.clone();
        let oom = exit.oom.then(|| (Cause::OutOfMemory, "OOMKilled: the container reached its memory limit".to_owned()));
        let (cause, error) = exit_error.or(oom).unzip();
        self.observed.send_modify(|observed| {
            observed.phase = ContainerPhase::Exited;
            observed.container.pid = None;
            observed.container.exit_code = Some(exit.code);
            observed.container.oom_killed = exit.oom;
            observed.at = Timestamp(exit.at);
            (observed.cause, observed.error) = (cause, error.or_else(|| exit.error.clone()));
        });
    }

    /// Records why the command failed to start, or why the node ends it. The error is reported with the container's exit.
    pub(super) fn set_exit_error(&self, cause: Cause, reason: &str) {
        self.run_state().exit_error = Some((cause, reason.to_owned()));
    }

    pub(super) fn hook_output(&self) -> Option<String> {
        self.run_state().hook_output.clone()
    }

    pub(super) fn set_hook_output(&self, output: String) {
        self.run_state().hook_output = Some(output).filter(|output| !output.is_empty());
    }

    pub(super) fn output_mask(&self) -> Arc<OutputMask> {
        Arc::clone(&self.run_state().output_mask)
    }

    pub(super) fn set_output_mask(&self, mask: OutputMask) {
        self.run_state().output_mask = Arc::new(mask);
    }

    /// Reports an error without changing the container's phase.
    pub(super) fn set_error(&self, error: String) {
        self.observed.send_modify(|observed| observed.error = Some(error));
    }

    /// Marks the container as stopping. Returns true only on the first call, so that only one stop
    /// runs.
    pub(super) fn begin_stop(&self) -> bool {
        !std::mem::replace(&mut self.run_state().stopping, true)
    }

    /// Waits until the container has exited.
    pub(super) async fn wait_for_exit(&self) {
        // `self` owns the sender, so the wait cannot fail.
        let _ = self.observed.subscribe().wait_for(|observed| observed.phase == ContainerPhase::Exited).await;
    }

    fn run_state(&self) -> std::sync::MutexGuard<'_, RunState> {
        self.life.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
