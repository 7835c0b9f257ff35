//! Measures, exports, imports and removes the node's volumes. Every operation takes a volume name,
//! because only the managers track which volumes exist. The node removes a volume only at the
//! managers' request.

mod changes;
mod directories;
mod generation;
mod inventory;
mod rename;
mod replicated;
mod room;
mod transfer;
mod writers;

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_types::volume::Deletion;
use cluster_types::{ContainerPhase, ContainerSpec};

use super::{Shared, failed};
use crate::fence::PoolPath;
use crate::usage::now_ns;
use crate::{RuntimeError, VolumeSize, disk, spec};

pub(super) use changes::have_changed;
pub use directories::VolumeDirectories;
pub(super) use generation::check_generation;
pub use generation::forget_generation;
pub(super) use inventory::create;
pub use inventory::volume_names;
pub(super) use rename::rename;
pub(super) use replicated::{await_permit, check_replicated};
pub(super) use room::is_disk_full;
pub use transfer::export_directory;
pub(super) use transfer::{export, import};
pub use writers::VolumeWriters;

/// The time limit for measuring all requested volumes. It is short because a client is waiting for
/// the result.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(1);
/// The name prefix of directories that are being deleted. No volume name starts with it.
const DELETING_PREFIX: &str = ".gone-";
/// The name prefix of directories that are being imported.
const IMPORTING_PREFIX: &str = ".comes-";

/// The name of the directories that hold adopted volumes on other file systems. The node's directory of volumes has a
/// symbolic link for each.
pub const EXTERNAL_DIRECTORY: &str = "cluster-volumes";

/// Returns the sizes of the named volumes, omitting those that are not on this node.
pub(super) async fn sizes(shared: &Arc<Shared>, names: &[String]) -> BTreeMap<String, VolumeSize> {
    let dir = shared.config.volumes_dir.clone();
    let names: Vec<String> = names.iter().filter(|name| spec::is_volume_name(name)).cloned().collect();
    let count = move || {
        let until = Instant::now() + MEASURE_TIMEOUT;
        let size = |name: String| {
            let data = dir.join(&name).join("data");
            data.is_dir().then(|| (name, disk::size(&data, until)))
        };
        names.into_iter().filter_map(size).collect()
    };
    cluster_async::spawn_blocking(count).await.unwrap_or_default()
}

/// Removes a volume. Its name is free when this returns, and the data is deleted in the background.
/// Imports in progress are discarded too, because they could otherwise recreate a volume that the
/// managers no longer track.
pub(super) async fn remove(shared: &Arc<Shared>, name: &str, deletion: Deletion) -> Result<(), RuntimeError> {
    let (dir, _entries) = (&shared.config.volumes_dir, shared.volume_entries.lock().await);
    let own = Some(dir.join(validate_name(name)?)).filter(|own| deletion.covers(generation::of(own)));
    if let Some(user) = own.as_ref().and_then(|_| container_using(shared, name)) {
        return Err(RuntimeError::Failed(format!("the volume is in use by {user}")));
    }
    // Move the imports aside first, so that none can complete after the volume is removed.
    transfer::imports_in_progress(dir, name)
        .and_then(|imports| discard(dir, name, imports.into_iter().chain(own)))
        .map_err(failed("delete the volume"))
}

/// Fails while data is being imported into one of a container's volumes. The container would run
/// without that data, and the import could later replace what it has written.
pub(super) fn check_no_imports(dir: &Path, container: &ContainerSpec) -> Result<(), RuntimeError> {
    for name in container.volumes().map(|volume| &volume.name) {
        if !transfer::archive_imports(dir, name).map_err(failed("list the volumes"))?.is_empty() {
            let advice = "start the container when `cluster volume import` has ended";
            return Err(RuntimeError::Failed(format!("an import into volume `{name}` is in progress; {advice}")));
        }
    }
    Ok(())
}

/// Makes the imports of archives into a volume fail, by deleting what they have unpacked.
fn cancel_imports(dir: &Path, name: &str) -> io::Result<()> {
    discard(dir, name, transfer::archive_imports(dir, name)?)
}

/// Renames those of a volume's directories that exist, and deletes them in the background.
fn discard(dir: &Path, name: &str, directories: impl IntoIterator<Item = PathBuf>) -> io::Result<()> {
    let mut gone = Vec::new();
    for entry in directories {
        let aside = dir.join(format!("{DELETING_PREFIX}{name}-{}-{}", now_ns(), gone.len()));
        match fs::rename(entry, &aside) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            renamed => renamed.map(|()| gone.push(aside))?,
        }
    }
    delete_in_background(gone);
    Ok(())
}

/// Replaces a link into the pool with its directory there. That gets a hidden name at once, or it would be found as a
/// volume's data when its set ends.
fn leave_pool(link: PathBuf) -> PathBuf {
    let Some((place, (volumes, name))) = PoolPath::of_link(&link).zip(link.parent().zip(link.file_name())) else { return link };
    let target = volumes.join(place.relative());
    let hidden = target.with_file_name(name);
    if fs::rename(target, &hidden).is_ok() && fs::remove_file(&link).is_ok() { hidden } else { link }
}

/// Validates a volume name, which is used as a directory name.
fn validate_name(name: &str) -> Result<&str, RuntimeError> {
    if spec::is_volume_name(name) { Ok(name) } else { Err(RuntimeError::Rejected(format!("invalid volume name `{name}`"))) }
}

/// Returns the name of a prepared or running container that uses the volume.
fn container_using(shared: &Shared, name: &str) -> Option<String> {
    let containers = shared.map();
    let is_used = |phase| matches!(phase, ContainerPhase::Prepared | ContainerPhase::Running);
    let runs = containers.values().filter(|container| is_used(container.phase())).map(|container| &container.record.config);
    runs.into_iter().find(|config| config.spec.container.volumes().any(|volume| volume.name == name)).map(|config| config.name.clone())
}

/// Deletes the directories of removals and imports that a previous agent did not finish.
pub(super) fn remove_leftovers(dir: &Path) -> io::Result<()> {
    let entries = fs::read_dir(dir)?.collect::<Result<Vec<_>, _>>()?;
    let gone = |entry: &fs::DirEntry| {
        [DELETING_PREFIX, IMPORTING_PREFIX].iter().any(|begins| entry.file_name().to_string_lossy().starts_with(begins))
    };
    delete_in_background(entries.iter().filter(|entry| gone(entry)).map(fs::DirEntry::path).collect());
    Ok(())
}

fn delete_in_background(directories: Vec<PathBuf>) {
    let directories = Vec::from_iter(directories.into_iter().map(leave_pool));
    drop(cluster_async::spawn_blocking(move || {
        for directory in directories {
            let external = fs::read_link(&directory).ok().filter(|path| path.parent().is_some_and(|it| it.ends_with(EXTERNAL_DIRECTORY)));
            let removed = external.filter(|path| path.exists()).map_or(Ok(()), |path| crate::remove_tree(&path));
            if let Err(error) =
                removed.and_then(|()| if directory.is_symlink() { fs::remove_file(&directory) } else { crate::remove_tree(&directory) })
            {
                tracing::warn!(%error, directory = %directory.display(), "failed to delete the data of a removed volume");
            }
        }
    }));
}
