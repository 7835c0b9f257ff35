//! The part of an adoption that each daemon performs on its own host, at the request of a manager's daemon.

mod directories;
mod docker;
mod holds;
mod images;
mod network;
mod processes;
mod volumes;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Result, ensure};
use base64::Engine as _;
use cluster_api::pb;
use cluster_client::Client;
use cluster_distribution::ImageService;
use cluster_network::HostNetwork;
use cluster_network::hold::Ports;
use cluster_runtime::EmbeddedRuntime;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::{OwnedRwLockReadGuard, RwLock};
use tonic::Status;

pub(crate) use self::docker::DockerResponse;
pub(crate) use self::network::NetworkReport;
pub(crate) use self::volumes::{Placement, VolumeOperation, VolumePaths};
use crate::names::{PROJECT_LABEL, stack_name};

/// Orders the states of an adoption's record by its creation and its version. Another cluster counts its versions from
/// the start.
pub(crate) type Version = (cluster_types::Timestamp, u64);

/// A request from the daemon that performs an adoption.
#[derive(Serialize, Deserialize)]
pub(crate) struct Request {
    /// The adoption, and the version of its record that the sender acts on. A host refuses changes that are older
    /// than one it has seen, because they come from a former leader or a step that was given up.
    pub(crate) adoption: (String, Version),
    pub(crate) operation: Operation,
}

/// What a host can do. Each operation can be repeated.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Operation {
    /// Returns whether Docker is installed.
    HasDocker,
    /// Sends a request to Docker, and returns a [`DockerResponse`].
    Docker { method: String, path: String, body: Value },
    /// Waits for some time, and returns the attributes of Docker's containers that have exited with an error meanwhile, or up
    /// to `earlier` before.
    WatchCrashes { earlier: Duration, period: Duration },
    /// Returns the ports that are bound in the network namespace of a process, or else in that of the host.
    BoundPorts(Option<u64>),
    /// Returns a [`NetworkReport`].
    ExamineNetwork,
    /// Returns the published ports that the cluster forwards.
    ServedPorts,
    /// Lets the cluster open ports that Docker has closed.
    AcceptPorts(Ports),
    /// Returns a file of a running container in base64, or `null` if it does not exist.
    ReadFile { pid: u64, path: String },
    /// Writes secrets into a container of Docker as Compose does. Each has its path, and its content in base64.
    WriteSecrets { container: String, files: BTreeMap<String, String> },
    /// Returns the names of the cluster's active containers of some stacks.
    Containers(Vec<String>),
    /// Stores an image of Docker in the cluster, in the repository of `name`, and returns its digest.
    ImportImage { id: String, name: String },
    /// Loads an image of the cluster into Docker.
    ExportImage(String),
    /// Starts or extends the hold of some ports.
    Hold(Ports),
    /// Returns the number of open connections to some ports.
    OpenConnections(Ports),
    /// Ends the hold.
    Release(Ports),
    /// Returns the names of the cluster's running standalone containers that mount a volume.
    StandaloneUsers(String),
    /// Returns the names of those that Docker Compose runs for some stacks on the cluster's socket.
    StandaloneMembers(Vec<String>),
    /// Returns those of some paths that do not exist.
    MissingPaths(Vec<String>),
    /// Returns how many bytes root can still write to the file system of a directory.
    FreeBytes(PathBuf),
    /// Returns the [`Placement`] of the directory of a Docker volume.
    InspectVolume(PathBuf),
    /// Returns whether Docker can use the data of an adopted volume.
    IsInDocker(VolumePaths),
    /// Changes who has a volume.
    Volume(VolumeOperation, VolumePaths),
}

/// This daemon's host.
pub struct LocalHost {
    runtime: EmbeddedRuntime,
    network: HostNetwork,
    images: ImageService,
    /// A client of this daemon.
    client: Client,
    holds: holds::Holds,
    /// The newest version of each adoption. A change holds the lock for reading, so that it ends before one of a
    /// newer version begins.
    versions: Mutex<BTreeMap<String, Arc<RwLock<Version>>>>,
}

impl LocalHost {
    /// Creates the host's side of adoptions. `client` is connected to this daemon.
    #[must_use]
    pub fn new(runtime: EmbeddedRuntime, network: HostNetwork, images: ImageService, client: Client) -> Self {
        Self { holds: holds::Holds::new(network.tag()), runtime, network, images, client, versions: Mutex::default() }
    }

    /// Performs an operation to its end, even if the caller disconnects.
    ///
    /// # Errors
    /// The request is invalid or outdated, or the operation fails.
    #[cluster_async::compile_once]
    pub async fn handle(self: Arc<Self>, request: pb::AdoptHostMessage) -> Result<pb::AdoptHostMessage, Status> {
        let request = serde_json::from_slice(&request.json).map_err(|error| Status::invalid_argument(error.to_string()))?;
        let done = cluster_async::spawn(async move { self.perform(request).await }).await;
        let response = done.map_err(|error| Status::internal(error.to_string()))?;
        let json = response.map_err(|error| Status::failed_precondition(format!("{error:#}")))?.to_string().into_bytes();
        Ok(pb::AdoptHostMessage { json })
    }

    async fn perform(&self, Request { adoption: (name, version), operation }: Request) -> Result<Value> {
        let is_change = matches!(&operation, Operation::Volume(..) | Operation::WriteSecrets { .. })
            || matches!(&operation, Operation::Docker { method, .. } if method != "GET");
        let _turn = if is_change { Some(self.turn(&name, version).await?) } else { None };
        let volumes = self.runtime.volumes_dir().to_owned();
        Ok(match operation {
            Operation::HasDocker => json!(docker::is_installed()),
            Operation::Docker { method, path, body } => json!(docker::call(&method, &path, &body).await?),
            Operation::WatchCrashes { earlier, period } => json!(docker::watch_crashes(earlier, period).await?),
            Operation::BoundPorts(pid) => {
                json!(cluster_network::ports_in_use(&pid.map_or("thread-self".to_owned(), |pid| pid.to_string())))
            }
            Operation::ExamineNetwork => json!(network::examine(&self.network).await?),
            Operation::ServedPorts => json!(self.network.served_ports().await),
            Operation::AcceptPorts(ports) => {
                self.network.accept_ports(&ports).await;
                Value::Null
            }
            Operation::ReadFile { pid, path } => {
                let content = blocking(move || processes::read_file(pid, &path)).await?;
                json!(content.map(|bytes| base64::engine::general_purpose::STANDARD.encode(bytes)))
            }
            Operation::WriteSecrets { container, files } => docker::write_secrets(&container, &files).await.map(|()| Value::Null)?,
            Operation::Containers(stacks) => stacks.iter().flat_map(|stack| self.runtime.containers_of_stack(stack)).collect(),
            Operation::ImportImage { id, name } => json!(images::import(&self.images, &id, &name).await?),
            Operation::ExportImage(reference) => images::export(&self.client, reference).await.map(|()| Value::Null)?,
            Operation::Hold(ports) => self.holds.extend(&name, version, ports).await.map(|()| Value::Null)?,
            Operation::OpenConnections(ports) => json!(blocking(move || Ok(cluster_network::hold::open_connections(&ports)?)).await?),
            Operation::Release(ports) => self.holds.release(&name, version, ports).await.map(|()| Value::Null)?,
            Operation::StandaloneUsers(volume) => json!(self.runtime.running_standalone(|it| it.volumes().any(|it| it.name == volume))),
            Operation::StandaloneMembers(stacks) => json!(self.runtime.running_standalone(|it| is_member(it, &stacks))),
            Operation::MissingPaths(paths) => {
                blocking(move || Ok(paths.into_iter().filter(|path| matches!(std::fs::exists(path), Ok(false))).collect())).await?
            }
            Operation::FreeBytes(path) => {
                json!(blocking(move || Ok(rustix::fs::statvfs(&path).map(|it| it.f_bfree.saturating_mul(it.f_frsize))?)).await?)
            }
            Operation::InspectVolume(data) => json!(blocking(move || volumes::inspect(&volumes, &data)).await?),
            Operation::IsInDocker(paths) => json!(blocking(move || volumes::is_in_docker(&volumes, &paths)).await?),
            Operation::Volume(operation, paths) => {
                blocking(move || volumes::perform(&volumes, operation, &paths)).await.map(|()| Value::Null)?
            }
        })
    }

    async fn turn(&self, name: &str, version: Version) -> Result<OwnedRwLockReadGuard<Version>> {
        let newest = Arc::clone(self.versions.lock().unwrap_or_else(PoisonError::into_inner).entry(name.to_owned()).or_default());
        if *newest.read().await < version {
            let mut newest = newest.write().await;
            *newest = version.max(*newest);
        }
        let turn = newest.read_owned().await;
        ensure!(*turn == version, "a later step of the adoption has begun");
        Ok(turn)
    }
}

fn is_member(container: &cluster_types::ContainerSpec, stacks: &[String]) -> bool {
    container.labels.get(PROJECT_LABEL).is_some_and(|project| stacks.contains(&stack_name(project)))
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    cluster_async::spawn_blocking(work).await?
}
