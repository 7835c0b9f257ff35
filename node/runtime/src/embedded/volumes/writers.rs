//! Finds the containers that can write to volumes, so that a backup can pause them.

use std::sync::Arc;

use cluster_async::compile_once;
use cluster_types::{ContainerPhase, Mount, MountKind, TaskId};
use tokio::sync::OwnedMutexGuard;

use super::super::EmbeddedRuntime;
use super::super::container::Container;
use super::VolumeDirectories;
use crate::RuntimeError;
use crate::cgroup::Freezer;

/// The running containers that can write to some volumes.
#[derive(Debug)]
pub struct VolumeWriters {
    /// The freezer of each container.
    pub freezers: Vec<Freezer>,
    volumes: Vec<String>,
    tasks: Vec<TaskId>,
    /// Blocks probes, which could time out in a frozen container.
    _no_checks: Vec<OwnedMutexGuard<()>>,
}

impl VolumeWriters {
    /// Returns whether no other writer has started since these were found.
    #[must_use]
    pub fn are_all(&self, runtime: &EmbeddedRuntime) -> bool {
        runtime.running_writers(&self.volumes).iter().all(|container| self.tasks.contains(&container.record.config.task))
    }
}

impl EmbeddedRuntime {
    /// Returns the directory that holds the volumes.
    #[must_use]
    pub fn volume_directories(&self) -> VolumeDirectories {
        VolumeDirectories(self.shared.config.volumes_dir.clone())
    }

    /// Returns whether a running container can write to a volume.
    #[must_use]
    pub fn has_writers(&self, volume: &str) -> bool {
        !self.running_writers(&[volume.to_owned()]).is_empty()
    }

    /// Returns the writers of `volumes`. With `delays_probes`, none of their probes runs until the
    /// result is dropped.
    ///
    /// # Errors
    /// The host cannot freeze containers.
    #[compile_once]
    pub async fn volume_writers(&self, volumes: Vec<String>, delays_probes: bool) -> Result<VolumeWriters, RuntimeError> {
        let containers = self.running_writers(&volumes);
        let mut no_checks = Vec::new();
        for container in containers.iter().filter(|_| delays_probes) {
            let _awake = container.sleep.keep_awake();
            no_checks.push(Arc::clone(&container.probing).lock_owned().await);
        }
        let freezers = containers.iter().map(|container| container.record.freezer()).collect::<Option<_>>();
        let freezers =
            freezers.ok_or_else(|| RuntimeError::Failed("cannot pause the containers: this host has no cgroup freezer".to_owned()))?;
        let tasks = containers.iter().map(|container| container.record.config.task).collect();
        Ok(VolumeWriters { freezers, volumes, tasks, _no_checks: no_checks })
    }

    fn running_writers(&self, volumes: &[String]) -> Vec<Arc<Container>> {
        let writes = |mount: &Mount| !mount.read_only && matches!(&mount.kind, MountKind::Volume(volume) if volumes.contains(&volume.name));
        let is_writer = |container: &&Arc<Container>| {
            container.phase() == ContainerPhase::Running && container.record.config.spec.container.mounts.iter().any(writes)
        };
        self.shared.map().values().filter(is_writer).cloned().collect()
    }
}
