//! The [`Runtime`] trait, through which the agent controls containers, and its configuration, event
//! and error types.
//!
//! All operations are idempotent, so the agent can repeat them after a crash.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::sync::Arc;

use async_trait::async_trait;
use cluster_types::activity::Activity;
use cluster_types::volume::Deletion;
use cluster_types::{
    Cause, CheckKind, Generation, GenericGrant, MountOptions, ObservedContainer, Payload, PublishedPort, ServiceId, TaskAddress, TaskId,
    TaskSpec,
};
use futures::stream::BoxStream;
use serde::{Deserialize, Serialize};
use tokio::net::TcpStream;

use crate::exec::{Exec, Execution};
use crate::log::archive::{FoundLine, LogSearch};
use crate::usage::{Usage, VolumeSize};
use crate::{OutputMask, StandaloneOptions};
use cluster_archive::CopyOperation;

/// The configuration of a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerConfig {
    /// The task ID, which is also the container's ID.
    pub task: TaskId,
    /// The ID of the task's service.
    pub service: ServiceId,
    /// The display name, such as `web.3`. It is also the default hostname.
    pub name: String,
    /// The task spec.
    pub spec: Arc<TaskSpec>,
    /// The host-mode ports to publish.
    pub ports: Vec<PublishedPort>,
    /// The container's address in each of its networks.
    #[serde(default)]
    pub addresses: Vec<TaskAddress>,
    /// The generic resources assigned to the container.
    #[serde(default)]
    pub generic: GenericGrant,
    /// The network parent: the task whose network namespace this container shares.
    #[serde(rename = "beside", default)]
    pub network_parent: Option<TaskId>,
    /// Whether to report [`ObservedContainer::open_ports`] until the checks pass, even if they have a start
    /// interval of their own. This is not stored.
    #[serde(skip)]
    pub counts_ports: bool,
    /// The options of a standalone container, or `None` for a task's container. A standalone
    /// container uses a task ID as its ID but belongs to no task.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standalone: Option<StandaloneOptions>,
}

impl ContainerConfig {
    /// Returns the settings beyond the spec's limits, which only standalone containers and
    /// containers from Compose files have.
    pub(crate) fn tuning(&self) -> StandaloneOptions {
        let Some(options) = &self.spec.container.compose else { return self.standalone.clone().unwrap_or_default() };
        StandaloneOptions {
            cpu_shares: options.cpu_shares,
            cpus: options.cpuset.clone(),
            memory_and_swap: options.memory_and_swap,
            memory_reservation: self.spec.reservation.memory,
            oom_score: options.oom_score,
            cgroup: options.cgroup.clone(),
            ..StandaloneOptions::default()
        }
    }

    /// Returns the PID and IPC namespaces of another container that this one joins, if any.
    pub(crate) fn joins(&self) -> Option<&cluster_types::JoinedNamespaces> {
        self.spec.joins().or_else(|| self.standalone.as_ref()?.joins.as_ref())
    }

    /// Returns whether the container gets Docker's behavior where that differs from a service's.
    pub(crate) fn follows_docker(&self) -> bool {
        self.spec.container.compose.is_some() || self.standalone.is_some()
    }

    /// Returns the options of the tmpfs at `target` other than its size and mode.
    pub(crate) fn tmpfs_options(&self, target: &str) -> &[String] {
        let standalone = self.standalone.as_ref().and_then(|options| options.tmpfs.get(target));
        standalone.or(self.mount_options(target).map(|options| &options.tmpfs)).map_or(&[], Vec::as_slice)
    }

    /// Returns the options that a Compose file sets for the mount at `target`.
    pub(crate) fn mount_options(&self, target: &str) -> Option<&MountOptions> {
        self.spec.container.compose.as_ref()?.mounts.get(target)
    }

    /// Returns whether the container's writable layer must survive a power loss.
    pub(crate) fn is_durable(&self) -> bool {
        self.standalone.as_ref().is_some_and(|standalone| standalone.is_lasting)
    }
}

/// Protects an image from removal until it is dropped.
pub type ImageLease = Box<dyn Any + Send + Sync>;

/// A notification that a container's state has changed. The subscriber should call
/// [`Runtime::observe`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ContainerEvent {
    /// The container's ID.
    pub task: TaskId,
}

/// Selects the lines of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LogOptions {
    /// Whether to keep streaming new lines until the container exits or is removed.
    pub follow: bool,
    /// The number of lines from the end, or `None` for all.
    pub tail: Option<u64>,
    /// Only include lines at or after this time, in nanoseconds since the epoch.
    pub since_ns: Option<u64>,
}

/// One line of a container's output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogLine {
    /// The time at which the runtime read the line, in nanoseconds since the epoch.
    pub at_ns: u64,
    /// Whether the line came from stderr.
    pub stderr: bool,
    /// The text, without the trailing newline.
    pub text: Vec<u8>,
    /// Whether the line exceeded 16 KiB and continues in the next record.
    pub partial: bool,
}

/// The result of a probe. The output combines stdout and stderr, up to
/// `limits::MAX_PROBE_OUTPUT_BYTES`, and has no secrets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProbeOutcome {
    /// The probe exited.
    Exited {
        /// The exit code, where 0 means success. It is 128 plus the signal number if a signal
        /// killed the probe.
        code: i32,
        /// The probe's output.
        output: String,
    },
    /// The probe exceeded its timeout and was killed with all its descendants.
    TimedOut {
        /// The output up to the timeout.
        output: String,
    },
    /// The probe could not be run, because the container has exited or the host failed. This does
    /// not indicate the container's health.
    NotRun(String),
}

/// A stream of log lines.
pub type LogStream = BoxStream<'static, Result<LogLine, RuntimeError>>;

/// The results of a search in the logs of services.
pub struct SearchResults {
    /// The requested services of which this host has any logs.
    pub services: BTreeSet<String>,
    /// The matching lines, in time order.
    pub lines: BoxStream<'static, FoundLine>,
}

/// An error from a runtime operation. The messages are shown in `service ps`.
#[derive(Debug, thiserror::Error)]
pub enum RuntimeError {
    /// The image is not on this host and could not be pulled.
    #[error("image {image}: {reason}")]
    Image {
        /// The image reference from the spec.
        image: String,
        /// The underlying cause.
        reason: String,
    },
    /// The spec cannot run on this host. Retrying will not help.
    #[error("{0}")]
    Rejected(String),
    /// An operation on the host failed. It may succeed on a retry or on another node.
    #[error("{0}")]
    Failed(String),
    /// The container does not exist.
    #[error("no such container: {0}")]
    Missing(TaskId),
    /// Another error, with the part of the spec that has caused it.
    #[error("{1}")]
    Caused(Cause, Box<Self>),
}

impl RuntimeError {
    /// Separates the error from its cause.
    #[must_use]
    pub fn split_cause(self) -> (Cause, Self) {
        match self {
            Self::Caused(cause, error) => (cause, error.split_cause().1),
            Self::Image { .. } => (Cause::Image, self),
            Self::Rejected(_) | Self::Failed(_) | Self::Missing(_) => (Cause::Other, self),
        }
    }
}

/// A container runtime.
#[async_trait]
pub trait Runtime: Send + Sync + 'static {
    /// Pulls a container's image, which can take a long time. The returned lease keeps the image
    /// available for [`Runtime::prepare`].
    async fn fetch(&self, _: &ContainerConfig) -> Result<ImageLease, RuntimeError> {
        Ok(Box::new(()))
    }

    /// Pulls an image for future containers. The returned lease protects it from removal.
    async fn prefetch(&self, image: &str) -> Result<ImageLease, RuntimeError>;

    /// Creates a container in the `Prepared` phase, pulling its image if necessary.
    async fn prepare(&self, config: &ContainerConfig) -> Result<(), RuntimeError>;

    /// Creates the volumes with these names for a prepared container, and gives each a generation.
    /// Existing data is kept. `values` are as for [`Runtime::start`].
    async fn create_volumes(&self, _: TaskId, _names: &[String], _values: &[Payload]) -> Result<(), RuntimeError> {
        Ok(())
    }

    /// Fails unless the directory of the volume with this name has this generation.
    fn check_generation(&self, _name: &str, _: Generation) -> Result<(), RuntimeError> {
        Ok(())
    }

    /// Fails unless the volume with this name is in the pool for standbys, and needs a permit there.
    fn check_replicated(&self, _name: &str) -> Result<(), RuntimeError> {
        Ok(())
    }

    /// Starts a prepared container. On return its phase is `Running`, or `Exited` if it was
    /// short-lived. `values` are the contents of its secrets and configs, in spec order; they are
    /// never written to disk.
    async fn start(&self, task: TaskId, values: &[Payload]) -> Result<(), RuntimeError>;

    /// Sends the stop signal, followed by SIGKILL after the spec's grace period. Returns
    /// immediately; the exit is reported as an event.
    async fn stop(&self, task: TaskId) -> Result<(), RuntimeError>;

    /// Stops all containers, standalone ones included, because the host is shutting down. Returns
    /// when they have exited; none starts afterwards.
    async fn stop_for_shutdown(&self) {}

    /// Removes a container, even a running one, with its processes, mounts, cgroup, network and
    /// logs.
    async fn remove(&self, task: TaskId) -> Result<(), RuntimeError>;

    /// Runs one of a container's checks inside it, with the same settings as its main process. All
    /// of the probe's processes have exited when this returns. Probes of one container run one at a
    /// time.
    async fn probe(&self, task: TaskId, check: CheckKind) -> Result<ProbeOutcome, RuntimeError>;

    /// Runs an additional process in a running container.
    async fn exec(&self, task: TaskId, exec: Exec) -> Result<Execution, RuntimeError>;

    /// Attaches to the streams of a container's main process. The container keeps running whether
    /// they are read or dropped. Input is connected only if the spec enables it.
    async fn attach(&self, task: TaskId) -> Result<Execution, RuntimeError>;

    /// Copies files into or out of a running container. The tar archive is transferred on the
    /// returned streams.
    async fn copy(&self, task: TaskId, copy: CopyOperation) -> Result<Execution, RuntimeError>;

    /// Connects to a port of a running container from inside its network namespace.
    async fn connect(&self, task: TaskId, port: u16) -> Result<TcpStream, RuntimeError>;

    /// Returns a container's current status. The phase is `Absent` for an unknown container.
    async fn observe(&self, task: TaskId) -> Result<ObservedContainer, RuntimeError>;

    /// Lists the containers of all tasks, including those created before the agent restarted.
    async fn list(&self) -> Result<Vec<TaskId>, RuntimeError>;

    /// Subscribes to container changes. A subscriber that gets a lag error must observe all
    /// containers again.
    fn events(&self) -> tokio::sync::broadcast::Receiver<ContainerEvent>;

    /// Returns the current resource usage of the host and of the running containers in `of`, or of
    /// all by default.
    async fn usage(&self, of: Option<&BTreeSet<TaskId>>) -> Usage;

    /// Returns what is going on inside a container, if it is running and this runtime can tell.
    async fn activity(&self, _: TaskId) -> Option<Activity> {
        None
    }

    /// Returns whether a file in these volumes or host paths has been modified after a time, or may have been.
    async fn have_changed(&self, _volumes: &[String], _paths: &[String], _since: cluster_types::Timestamp) -> bool {
        true
    }

    /// Returns whether a file system to which a task's container writes has no room left.
    async fn is_disk_full(&self, _: TaskId) -> bool {
        false
    }

    /// Returns the sizes of the named volumes, omitting those that are not on this host.
    async fn volume_sizes(&self, _: &[String]) -> BTreeMap<String, VolumeSize> {
        BTreeMap::new()
    }

    /// Deletes a volume's data. Fails if a container uses the volume, and succeeds if the volume
    /// does not exist or the deletion does not cover its directory.
    async fn remove_volume(&self, _: &str, _: Deletion) -> Result<(), RuntimeError> {
        Ok(())
    }

    /// Renames a volume to complete a restore. `is_replaced` says whether `from` holds the data that
    /// was replaced. Fails if a container uses either name.
    async fn rename_volume(&self, _from: &str, _to: &str, _is_replaced: bool) -> Result<(), RuntimeError> {
        Err(RuntimeError::Failed("this runtime does not support volumes".to_owned()))
    }

    /// Streams a volume's data as a tar archive on the returned output. Containers may keep using
    /// the volume.
    async fn export_volume(&self, name: &str) -> Result<Execution, RuntimeError> {
        Err(RuntimeError::Failed(format!("this node has no data for volume `{name}`")))
    }

    /// Imports a tar archive as a volume's data. The import is atomic, even if the future is
    /// dropped. Existing data is replaced only with `replace`, and never while a container uses the
    /// volume.
    async fn import_volume(&self, _: &str, _: Box<dyn Read + Send>, _replace: bool) -> Result<(), RuntimeError> {
        Err(RuntimeError::Failed("this runtime does not support volumes".to_owned()))
    }

    /// Returns the mask through which a container's output must pass before it is reported or stored
    /// anywhere but in its log.
    fn output_mask(&self, _: TaskId) -> Arc<OutputMask> {
        Arc::default()
    }

    /// Returns the masked output of the `post_start` hook that has failed a container.
    fn hook_output(&self, _: TaskId) -> Option<String> {
        None
    }

    /// Streams a container's log, which is available until the container is removed.
    async fn logs(&self, task: TaskId, options: LogOptions) -> Result<LogStream, RuntimeError>;

    /// Searches the logs of services, including those of removed containers. Returns `None` if this
    /// runtime has no archive.
    async fn search_logs(&self, _: LogSearch) -> Result<Option<SearchResults>, RuntimeError> {
        Ok(None)
    }

    /// Deletes the logs of removed containers.
    async fn clear_log_archive(&self) -> Result<(), RuntimeError> {
        Ok(())
    }
}
