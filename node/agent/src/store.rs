//! Remote access to the node's images, disk usage and daemon socket. The daemon implements these
//! operations, and the agent only forwards the requests.

use std::collections::BTreeMap;

use async_trait::async_trait;
use cluster_api::pb;
use cluster_runtime::Execution;
use cluster_types::TaskId;
use cluster_types::volume::VolumeInventory;
use tokio::net::UnixStream;

/// The daemon operations that relay requests can invoke.
#[async_trait]
pub trait HostStore: Send + Sync {
    /// Creates an image from a container on this node.
    ///
    /// # Errors
    /// Returns an error message for the client.
    async fn commit(&self, task: TaskId, wanted: pb::Commit) -> Result<pb::Committed, String>;

    /// Returns the node's disk usage.
    ///
    /// # Errors
    /// Returns an error message for the client.
    async fn usage(&self) -> Result<pb::DiskUsage, String>;

    /// Connects to the daemon's socket.
    ///
    /// # Errors
    /// Returns an error message for the client.
    async fn connect_daemon(&self) -> Result<UnixStream, String>;

    /// Connects to the `Builder` service, which builds images without host access.
    ///
    /// # Errors
    /// Returns an error message for the client.
    async fn connect_builder(&self, limits: pb::Build) -> Result<UnixStream, String>;

    /// Starts a backup process, and returns the connection for its job.
    ///
    /// # Errors
    /// Returns an error message for the leader.
    fn start_backup_process(&self) -> Result<UnixStream, String> {
        Err("this host does not run real containers, so it has no data to back up or restore".to_owned())
    }

    /// Streams a consistent copy of a volume that containers are writing to, as a tar archive. Returns
    /// `None` if nothing writes to the volume, so that it can be read directly.
    ///
    /// # Errors
    /// Returns an error message for the client.
    async fn export_busy_volume(&self, _name: &str, _max_pause_ms: u64) -> Result<Option<Execution>, String> {
        Ok(None)
    }

    /// Has the host ask the leader for the orders of its standby volumes.
    ///
    /// # Errors
    /// Describes why the host cannot store such volumes.
    async fn wake_standbys(&self) -> Result<(), String> {
        Err("this host does not run real containers, so it cannot store volumes".to_owned())
    }

    /// Returns the host's volume directories, or `None` if it cannot list them. `claims` has the volumes
    /// that the cluster expects here, each with whether it is missing.
    async fn volume_inventory(&self, _claims: BTreeMap<String, bool>) -> Option<VolumeInventory> {
        None
    }
}

/// An implementation that fails every request, for agents without a real host.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoHostStore;

#[async_trait]
impl HostStore for NoHostStore {
    async fn commit(&self, _: TaskId, _: pb::Commit) -> Result<pb::Committed, String> {
        Err("this host does not run real containers, so it has no images".to_owned())
    }

    async fn usage(&self) -> Result<pb::DiskUsage, String> {
        Err("this host does not run real containers, so it has no disk usage to report".to_owned())
    }

    async fn connect_daemon(&self) -> Result<UnixStream, String> {
        Err("this agent has no daemon".to_owned())
    }

    async fn connect_builder(&self, _: pb::Build) -> Result<UnixStream, String> {
        Err("this host does not run real containers, so it cannot build images".to_owned())
    }
}
