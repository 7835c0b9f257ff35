//! Finds out whether a container lacks disk space.

use std::path::PathBuf;
use std::time::Duration;

use cluster_types::host_use::is_system_path;
use cluster_types::{Mount, MountKind, TaskId};

use super::directories::VolumeDirectories;
use crate::embedded::Shared;
use crate::usage::is_full;

/// How long a file system may take to answer. A network share that has lost its server never does.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Returns whether the node's own disk is full, or one on which a task's container stores data.
pub(in crate::embedded) async fn is_disk_full(shared: &Shared, task: TaskId) -> bool {
    if [&shared.config.data_dir, &shared.config.volumes_dir].into_iter().any(|directory| is_full(directory)) {
        return true;
    }
    let Ok(container) = shared.find(task) else { return false };
    let mounts = container.record.config.spec.container.mounts.iter().filter(|mount| !mount.read_only);
    let directories = Vec::from_iter(mounts.filter_map(|mount| host_directory(shared, mount)));
    let search = cluster_async::spawn_blocking(move || directories.iter().any(|directory| is_full(directory)));
    matches!(tokio::time::timeout(TIMEOUT, search).await, Ok(Ok(true)))
}

fn host_directory(shared: &Shared, mount: &Mount) -> Option<PathBuf> {
    match &mount.kind {
        MountKind::Bind { source } if !is_system_path(source) => Some(source.into()),
        MountKind::Volume(volume) => match volume.options.get("device").filter(|device| device.starts_with('/')) {
            Some(directory) => Some(directory.into()),
            None => VolumeDirectories(shared.config.volumes_dir.clone()).data(&volume.name).ok(),
        },
        MountKind::Bind { .. } | MountKind::Tmpfs { .. } => None,
    }
}
