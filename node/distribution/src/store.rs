//! Handles remote requests for this host's images, backups and disk usage.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use cluster_api::{ApiError, pb};
use cluster_backup_host::BackupHost;
use cluster_build::{Builder, CommitRequest};
use cluster_image::{DiskUsage, DiskUsageItem};
use cluster_network::HostNetwork;
use cluster_runtime::{EmbeddedRuntime, Execution};
use cluster_types::volume::VolumeInventory;
use cluster_types::{ImageRef, TaskId};
use tokio::net::UnixStream;
use tonic::async_trait;

use crate::build;
use crate::registry::NodeRegistry;
use crate::sandboxed_builder::SandboxedBuilder;

/// The [`cluster_agent::HostStore`] of a host that runs real containers.
pub struct HostImageStore {
    /// Builds and commits images.
    pub builder: Builder,
    /// Runs the containers.
    pub runtime: EmbeddedRuntime,
    /// This node's registry.
    pub registry: Arc<NodeRegistry>,
    /// The container network, for builds without host access.
    pub network: HostNetwork,
    /// The path of the daemon's socket.
    pub socket: PathBuf,
    /// Runs the backup processes.
    pub backups: BackupHost,
    /// Replicates the volumes that have a standby.
    pub standbys: cluster_standby::Standbys,
    /// Returns the names of the volumes that were created for standalone containers.
    pub standalone_volumes: Box<dyn Fn() -> BTreeSet<String> + Send + Sync>,
    /// Tells the engine of the standalone containers which volumes are the cluster's.
    pub claim_volumes: Box<dyn Fn(BTreeMap<String, bool>) + Send + Sync>,
}

#[async_trait]
impl cluster_agent::HostStore for HostImageStore {
    async fn commit(&self, task: TaskId, wanted: pb::Commit) -> Result<pb::Committed, String> {
        let given = |text: String| Some(text).filter(|text| !text.is_empty());
        let name = given(wanted.name).map(|name| name.parse::<ImageRef>()).transpose().map_err(|error| error.to_string())?;
        let order = CommitRequest {
            names: name.iter().map(ToString::to_string).collect(),
            author: given(wanted.author),
            message: given(wanted.message),
            changes: wanted.changes,
            goes_on: wanted.goes_on,
        };
        let made = self.builder.commit(&self.runtime, task, order).await;
        let image = made.map_err(|error| ApiError::from(&build::to_status(error)).message)?;
        if let Some(name) = name {
            self.registry.publish_untagged(&image, &[name]).await.map_err(|status| ApiError::from(&status).message)?;
        }
        Ok(pb::Committed { id: image.id, digest: image.digest })
    }

    async fn connect_daemon(&self) -> Result<UnixStream, String> {
        UnixStream::connect(&self.socket).await.map_err(|error| format!("{}: {error}", self.socket.display()))
    }

    async fn connect_builder(&self, limits: pb::Build) -> Result<UnixStream, String> {
        let service =
            SandboxedBuilder { builder: self.builder.clone(), registry: Arc::clone(&self.registry), network: self.network.clone(), limits };
        service.connect().await.map_err(|error| format!("cannot connect to the builder: {error}"))
    }

    fn start_backup_process(&self) -> Result<UnixStream, String> {
        self.backups.start().map_err(|error| format!("cannot start the backup process: {error}"))
    }

    async fn export_busy_volume(&self, name: &str, max_pause_ms: u64) -> Result<Option<Execution>, String> {
        if self.runtime.has_writers(name) { self.backups.export(name, max_pause_ms).await.map(Some) } else { Ok(None) }
    }

    async fn wake_standbys(&self) -> Result<(), String> {
        self.standbys.wake().await
    }

    async fn volume_inventory(&self, claims: BTreeMap<String, bool>) -> Option<VolumeInventory> {
        (self.claim_volumes)(claims);
        // A volume can be created or removed during the listing.
        let (runtime, before) = (self.runtime.clone(), (self.standalone_volumes)());
        let list = move || {
            // A restore uses or deletes what interrupted ones have left.
            let spare = cluster_backup_host::spare_bytes(runtime.volumes_dir()).unwrap_or(0) + runtime.volume_directories().partial_bytes();
            Ok((runtime.volume_inventory()?, spare))
        };
        let entries = self.runtime.lock_volume_entries().await;
        let listed: std::io::Result<_> = cluster_async::spawn_blocking(list).await.ok()?;
        drop(entries);
        let (mut directories, spare_bytes) = listed.inspect_err(|error| tracing::warn!(%error, "cannot list the volumes")).ok()?;
        for name in before.union(&(self.standalone_volumes)()) {
            directories.get_mut(name).into_iter().for_each(|directory| directory.is_standalone = true);
        }
        Some(VolumeInventory { directories, spare_bytes })
    }

    async fn usage(&self) -> Result<pb::DiskUsage, String> {
        let failed = |error: &dyn std::fmt::Display| error.to_string();
        let images = &self.builder.images;
        let (containers, volumes) = self.runtime.disk_usage().await.map_err(|error| failed(&error))?;
        let mounts = self.builder.cache_mounts().await.map_err(|error| failed(&error))?;
        let steps = images.build_cache_usage();
        let (size, unused) = (steps.size + mounts.size, steps.unused + mounts.unused);
        let builds = DiskUsage { size, unused, things: [steps.things, mounts.things].concat() };
        let parts = [
            ("Images", images.image_usage()),
            ("Containers", containers),
            ("Local Volumes", volumes),
            ("Build Cache", builds),
            ("Registry", self.registry.disk_usage().await?),
        ];
        Ok(pb::DiskUsage { parts: parts.into_iter().map(|(name, holdings)| part(name, holdings)).collect() })
    }
}

fn part(name: &str, DiskUsage { size, unused, things }: DiskUsage) -> pb::DiskPart {
    let thing = |DiskUsageItem { id, name, size, is_used }| pb::DiskThing { id, name, size, active: is_used };
    pb::DiskPart { name: name.to_owned(), size, reclaimable: unused, things: things.into_iter().map(thing).collect() }
}
