//! Migrates the data of a container's private volume to the node-level anonymous volume that
//! replaces it.
//!
//! A stack's service may have been started before its anonymous volumes were assigned generated
//! names. The containers of such a service store the volume data in their own state directories.
//! The first container that uses the generated name takes over the data from the previous container
//! of the same replica, which has exited by then.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cluster_types::{ContainerPhase, MountKind};

use super::container::Container;
use super::{Shared, failed};
use crate::record::private_dir;
use crate::shim::copy_volume;
use crate::{RuntimeError, spec};

/// Fills each empty anonymous volume of `container` with the data from the previous container of
/// the same replica.
pub(super) async fn volumes(shared: &Shared, container: &Container) -> Result<(), RuntimeError> {
    for mount in &container.record.config.spec.container.mounts {
        let MountKind::Volume(volume) = &mount.kind else { continue };
        let directory = shared.config.volumes_dir.join(&volume.name);
        if !volume.is_anonymous() || !spec::is_volume_name(&volume.name) || directory.join("data").is_dir() {
            continue;
        }
        let Some(old) = predecessor(shared, container) else { continue };
        let Some(data) = own_data(&old, &mount.target) else { continue };
        if old.phase() == ContainerPhase::Running {
            return Err(RuntimeError::Failed(format!(
                "the previous container is still running and holds the data for volume {}",
                volume.name
            )));
        }
        tracing::info!(volume = volume.name, "moving the previous container's data into the volume");
        let moved = cluster_async::spawn_blocking(move || take_over(&data, &directory)).await.unwrap_or_else(|error| Err(error.into()));
        moved.map_err(failed("move the previous container's data into the volume"))?;
    }
    Ok(())
}

/// Returns the most recently run container of the same replica.
fn predecessor(shared: &Shared, container: &Container) -> Option<Arc<Container>> {
    let config = &container.record.config;
    let containers = shared.map();
    let siblings =
        containers.values().filter(|other| (other.record.config.service, &other.record.config.name) == (config.service, &config.name));
    siblings.filter(|other| other.phase() != ContainerPhase::Prepared).max_by_key(|other| other.observed().at).cloned()
}

/// Returns the data directory of the private volume that `container` had mounted at `target`.
fn own_data(container: &Container, target: &str) -> Option<PathBuf> {
    let mounts = spec::wanted_mounts(&container.record);
    let mut volumes = mounts.iter().filter(|mount| matches!(mount.kind, MountKind::Volume(_)));
    let place = volumes.position(|mount| Path::new(&mount.target) == Path::new(target))?;
    Some(container.directory.own_volumes().join(place.to_string()).join("data")).filter(|data| data.is_dir())
}

/// Moves `data` into a volume's directory atomically, even across a power loss.
fn take_over(data: &Path, directory: &Path) -> io::Result<()> {
    private_dir(directory)?;
    let (whole, next) = (directory.join("data"), directory.join("next"));
    match fs::rename(data, &whole) {
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {
            if next.exists() {
                fs::remove_dir_all(&next)?;
            }
            fs::create_dir(&next)?;
            copy_volume(data, &next)?;
            rustix::fs::syncfs(File::open(&next)?)?;
            fs::rename(&next, &whole)?;
        }
        renamed => renamed?,
    }
    File::open(directory)?.sync_all()
}
