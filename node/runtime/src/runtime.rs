//! The runtime trait: what an agent may ask of a container runtime, and what it hears from it.
//!
//! All verbs are idempotent: after a crash the agent simply asks again.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::sync::Arc;

use async_trait::async_trait;
use cluster_types::{Check, GenericGrant, Observed, Payload, PublishedPort, ServiceId, TaskAddress, TaskId, TaskSpec};
use futures::stream::BoxStream;
use serde::{Deserialize, Serialize};
use tokio::net::TcpStream;

use crate::Standalone;
use crate::exec::{Exec, Execution};
use crate::usage::{Usage, VolumeSize};
use cluster_archive::Copy;

/// What a container is made from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerConfig {
    /// Its task; also the container's id.
    pub task: TaskId,
    /// Its service.
    pub service: ServiceId,
    /// `web.3`: its name for people, and its host name where the spec gives none.
    pub name: String,
    /// What to run.
    pub spec: Arc<TaskSpec>,
    /// Host-mode ports to open.
    pub ports: Vec<PublishedPort>,
    /// Its address in each of its networks.
    #[serde(default)]
    pub addresses: Vec<TaskAddress>,
    /// The generic resources that it is given.
    #[serde(default)]
    pub generic: GenericGrant,
    /// The task whose network it shares.
    #[serde(default)]
    pub beside: Option<TaskId>,
    /// It belongs to no task, though it has the id of one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standalone: Option<Standalone>,
}

impl ContainerConfig {
    /// Whether what it writes outside its mounts is to outlive a loss of power.
    pub(crate) fn is_lasting(&self) -> bool {
        self.standalone.as_ref().is_some_and(|standalone| standalone.is_lasting)
    }
}

/// While it lives, an image stays on the host.
pub type ImageHold = Box<dyn Any + Send + Sync>;

/// A container changed by itself or at last did what it was asked: look at it again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ContainerEvent {
    /// Which.
    pub task: TaskId,
}

/// Which lines of a log are wanted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LogOptions {
    /// Whether the stream goes on with new lines until the container is gone.
    pub follow: bool,
    /// Lines from the end; none is all.
    pub tail: Option<u64>,
    /// Only lines at or after this moment, in nanoseconds since the epoch.
    pub since_ns: Option<u64>,
}

/// One line that a container wrote.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogLine {
    /// When the runtime read it, in nanoseconds since the epoch.
    pub at_ns: u64,
    /// Whether it came from stderr.
    pub stderr: bool,
    /// Without its line end.
    pub text: Vec<u8>,
    /// The line was longer than 16 KiB and goes on in the next one.
    pub partial: bool,
}

/// How a probe went. Its output is what it wrote to stdout and stderr, at most `limits::PROBE_BYTES`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProbeOutcome {
    /// It ended by itself.
    Exited {
        /// 0 is a pass; 128 + signal when a signal ended it.
        code: i32,
        /// What it wrote.
        output: String,
    },
    /// It took longer than its check allows, and was killed with everything that it had started.
    TimedOut {
        /// What it wrote until then.
        output: String,
    },
    /// It could not be run, as the text says: the container has ended, or the host could not. This says nothing of the container.
    NotRun(String),
}

/// Lines as they come.
pub type LogStream = BoxStream<'static, Result<LogLine, RuntimeError>>;

/// Why a runtime could not do what it was asked. The texts end up in `service ps`.
#[derive(Debug, thiserror::Error)]
pub enum RuntimeError {
    /// The image is not here and could not be fetched; the text is the true cause.
    #[error("image {image}: {reason}")]
    Image {
        /// As the spec names it.
        image: String,
        /// Why.
        reason: String,
    },
    /// The spec cannot be run on this host: it would fail again.
    #[error("{0}")]
    Rejected(String),
    /// Something on the host failed: it may go better on a retry or elsewhere.
    #[error("{0}")]
    Failed(String),
    /// There is no such container.
    #[error("there is no container {0}")]
    Missing(TaskId),
}

/// A container runtime.
#[async_trait]
pub trait Runtime: Send + Sync + 'static {
    /// Brings a container's image here, as long as a download may take. It stays while the result lives, so [`Runtime::prepare`] finds it.
    async fn fetch(&self, _: &ContainerConfig) -> Result<ImageHold, RuntimeError> {
        Ok(Box::new(()))
    }

    /// Brings an image here for containers that are to come. It stays while the result lives.
    async fn fetch_ahead(&self, image: &str) -> Result<ImageHold, RuntimeError>;

    /// Makes the root file system, and fetches the image where it is still missing: phase `Prepared`.
    async fn prepare(&self, config: &ContainerConfig) -> Result<(), RuntimeError>;

    /// Starts a prepared container: phase `Running` when it returns (or `Exited` already, for a short one). `values` are the contents of its
    /// secrets and configs, in the order of its spec; they are written to no disk.
    async fn start(&self, task: TaskId, values: &[Payload]) -> Result<(), RuntimeError>;

    /// Sends the stop signal and, after the spec's grace period, SIGKILL. Returns at once; the exit comes as an event.
    async fn stop(&self, task: TaskId) -> Result<(), RuntimeError>;

    /// Stops all containers, standalone ones included, because the host is shutting down. Returns when they have exited; none starts afterwards.
    async fn stop_for_shutdown(&self) {}

    /// Removes every trace of a container, running or not: processes, mounts, cgroup, network, logs.
    async fn remove(&self, task: TaskId) -> Result<(), RuntimeError>;

    /// Runs one of a container's checks inside of it, as the container's own process would run. Nothing of the probe is left when it returns.
    /// One probe at a time for each container: a second one waits.
    async fn probe(&self, task: TaskId, check: Check) -> Result<ProbeOutcome, RuntimeError>;

    /// Runs what a user asked for inside of a container that runs, beside its own process.
    async fn exec(&self, task: TaskId, exec: Exec) -> Result<Execution, RuntimeError>;

    /// The streams of a container's own process, from now on. It goes on when they are dropped, and whether or not they are read; it has an
    /// input where its spec says so.
    async fn attach(&self, task: TaskId) -> Result<Execution, RuntimeError>;

    /// Copies files into or out of a container that runs: a tar on the streams of what does it.
    async fn copy(&self, task: TaskId, copy: Copy) -> Result<Execution, RuntimeError>;

    /// Connects to a port of a container that runs, from inside its network.
    async fn connect(&self, task: TaskId, port: u16) -> Result<TcpStream, RuntimeError>;

    /// What a container is now; phase `Absent` when the runtime has nothing of it.
    async fn observe(&self, task: TaskId) -> Result<Observed, RuntimeError>;

    /// Every container of a task that the runtime has something of, also those of an earlier life of the agent.
    async fn list(&self) -> Result<Vec<TaskId>, RuntimeError>;

    /// Containers that changed, from now on. A reader that lags behind is told so by the channel and must observe all.
    fn events(&self) -> tokio::sync::broadcast::Receiver<ContainerEvent>;

    /// What the host uses now, and its running containers: those of these tasks, or all.
    async fn usage(&self, of: Option<&BTreeSet<TaskId>>) -> Usage;

    /// How much is in these volumes of the host; nothing of those that are not here.
    async fn volume_sizes(&self, _: &[String]) -> BTreeMap<String, VolumeSize> {
        BTreeMap::new()
    }

    /// Deletes a volume's data, unless a container uses it. One that is not here is deleted.
    async fn remove_volume(&self, _: &str) -> Result<(), RuntimeError> {
        Ok(())
    }

    /// The data of a volume as a tar, on the output of what packs it. Containers may use it meanwhile.
    async fn export_volume(&self, name: &str) -> Result<Execution, RuntimeError> {
        Err(RuntimeError::Failed(format!("it has no data of volume `{name}`")))
    }

    /// Makes a tar the data of a volume: all of it or nothing, also when this is dropped before its end. Data that is there goes only with
    /// `replace`, and none while a container uses it.
    async fn import_volume(&self, _: &str, _: Box<dyn Read + Send>, _replace: bool) -> Result<(), RuntimeError> {
        Err(RuntimeError::Failed("it keeps no volumes".to_owned()))
    }

    /// The lines of a container that is not removed.
    async fn logs(&self, task: TaskId, options: LogOptions) -> Result<LogStream, RuntimeError>;
}
