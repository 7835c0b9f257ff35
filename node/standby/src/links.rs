//! The links through which the volumes in a set's subvolume have their names on the node.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use cluster_replicator::ReplicatorError;
use cluster_runtime::fence::PoolPath;
use cluster_runtime::forget_generation;
use cluster_snapshots::VolumeSet;
use cluster_types::NamedId;

use crate::host::{Host, replace_link, set_name};

/// How long containers may take to stop when their set ends. The rest of a lease is longer.
const STOP_GRACE: Duration = Duration::from_secs(7);

/// What becomes of the live data when a node gives up a set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Disposal {
    /// It is still the volumes' data, and needs no permit any more.
    Keep,
    /// It is not the volumes' data, and the leader lists it as found.
    SetAside,
    /// Another node has all of it.
    Delete,
}

/// Returns the volumes whose directories are in the pool, each with its place.
pub(crate) fn all(volumes: &Path) -> io::Result<Vec<(String, PoolPath)>> {
    let place = |name: String| Some((PoolPath::of_link(&volumes.join(&name))?, name)).map(|(place, name)| (name, place));
    Ok(visible_names(volumes)?.into_iter().filter_map(place).collect())
}

/// Returns the volumes in the live subvolume of a set.
pub(crate) fn live(volumes: &Path, id: NamedId) -> io::Result<Vec<(String, PoolPath)>> {
    let set = set_name(id);
    Ok(all(volumes)?.into_iter().filter(|(_, place)| place.set == set && place.is_live()).collect())
}

/// Returns whether a volume's name leads to the live subvolume of a set.
pub(crate) fn is_live(host: &Host, id: NamedId, name: &str) -> bool {
    PoolPath::of_link(&host.volumes().join(name)) == Some(PoolPath::live(&set_name(id), name))
}

fn visible_names(directory: &Path) -> io::Result<Vec<String>> {
    let entries = fs::read_dir(directory)?.collect::<io::Result<Vec<_>>>()?;
    Ok(entries.iter().filter_map(|entry| entry.file_name().into_string().ok()).filter(|name| !name.starts_with('.')).collect())
}

/// Gives a new owner's volumes their names. A directory that has such a name is kept under another one.
pub(crate) async fn publish<'n>(host: &Host, id: NamedId, names: impl Iterator<Item = &'n String>) -> io::Result<()> {
    let _entries = host.runtime.lock_volume_entries().await;
    for name in names {
        let (link, place) = (host.volumes().join(name), PoolPath::live(&set_name(id), name));
        if PoolPath::of_link(&link).as_ref() == Some(&place) {
            continue;
        }
        if link.symlink_metadata().is_ok() {
            if let Some(container) = host.runtime.remaining_volume_user(name) {
                return Err(io::Error::other(format!("the container {container} uses another volume with the name {name}; stop it")));
            }
            fs::rename(&link, unused_name(host.volumes(), name))?;
        }
        symlink(place.relative(), link)?;
    }
    File::open(host.volumes())?.sync_all()
}

/// Ends the containers on a set's live data, and disposes of that data. No container may be able to start on it. After
/// a crash, this can be repeated until the live subvolume is gone.
pub(crate) async fn vacate(host: &Host, id: NamedId, set: &mut VolumeSet, disposal: Disposal) -> Result<(), ReplicatorError> {
    let links = || live(host.volumes(), id).map_err(ReplicatorError::Volumes);
    let names = Vec::from_iter(links()?.into_iter().map(|(name, _)| name));
    if !host.runtime.evict_from_volumes(&names, STOP_GRACE).await {
        return Err(ReplicatorError::Volumes(io::Error::other("a container on the volume does not exit")));
    }
    // A restore renames the links at about this time.
    let (_entries, linked) = (host.runtime.lock_volume_entries().await, links()?);
    if disposal == Disposal::Delete {
        let removed = linked.iter().try_for_each(|(name, _)| fs::remove_file(host.volumes().join(name)));
        removed.and_then(|()| File::open(host.volumes())?.sync_all()).map_err(ReplicatorError::Volumes)?;
        return Ok(set.delete_live().await?);
    }
    let directories = visible_names(&set.live()).map_err(ReplicatorError::Volumes)?;
    if disposal == Disposal::SetAside {
        // With the volume's generation, the outdated copy could pass for its data.
        directories.iter().try_for_each(|name| forget_generation(&set.live().join(name))).map_err(ReplicatorError::Volumes)?;
        set.sync().await?;
    }
    let subvolume = set.next_replaced()?;
    let replaced = directories.into_iter().map(|name| PoolPath { set: set_name(id), subvolume: subvolume.clone(), name });
    redirect(host.volumes(), &linked, replaced).map_err(ReplicatorError::Volumes)?;
    let directory = set.set_aside().await?;
    tracing::info!(?disposal, directory = %directory.display(), "this node no longer replicates some volumes, and keeps their data");
    Ok(())
}

/// Makes links lead to the places that their directories are about to get, and gives each of those places a link.
fn redirect(volumes: &Path, linked: &[(String, PoolPath)], places: impl Iterator<Item = PoolPath>) -> io::Result<()> {
    let known = all(volumes)?;
    for place in places.filter(|place| known.iter().all(|(_, other)| other != place)) {
        let own = linked.iter().find(|(_, old)| old.name == place.name).map(|(name, _)| volumes.join(name));
        replace_link(&place.relative(), &own.unwrap_or_else(|| unused_name(volumes, &place.name)))?;
    }
    File::open(volumes)?.sync_all()
}

/// Returns the path for a directory that the leader will list as found.
fn unused_name(volumes: &Path, name: &str) -> PathBuf {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let others = (now..u64::MAX).map(|time| format!("{}-found-{time}", &name[..name.floor_char_boundary(40)]));
    [name.to_owned()]
        .into_iter()
        .chain(others)
        .map(|name| volumes.join(name))
        .find(|path| path.symlink_metadata().is_err())
        .unwrap_or_default()
}
