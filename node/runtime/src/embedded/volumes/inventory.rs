//! Creates and lists the node's volume directories for the leader, and gives each new one a generation.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use cluster_types::volume::{VolumeDirectory, VolumeInventory};
use cluster_types::{ContainerPhase, Generation};
use rustix::fs::{FlockOperation, flock};

use super::super::EmbeddedRuntime;
use super::generation;
use crate::fence::PoolPath;
use crate::record::private_dir;
use crate::spec;

impl EmbeddedRuntime {
    /// Returns the directories that have data, by name. This blocks on the disk.
    ///
    /// # Errors
    /// The directories cannot be listed, or there are too many.
    pub fn volume_inventory(&self) -> io::Result<BTreeMap<String, VolumeDirectory>> {
        let mut directories = list(&self.shared.config.volumes_dir)?;
        for container in self.shared.map().values().filter(|it| it.is_standalone() && it.phase() == ContainerPhase::Running) {
            let config = &container.record.config;
            for volume in config.spec.container.volumes() {
                directories.get_mut(&volume.name).into_iter().for_each(|directory| directory.containers.push(config.name.clone()));
            }
        }
        Ok(directories)
    }
}

/// Returns the names of the volumes that have data in a node's directory of volumes. This blocks on the disk.
///
/// # Errors
/// The directory cannot be listed.
pub fn volume_names(volumes: &Path) -> io::Result<Vec<String>> {
    let entries = match fs::read_dir(volumes) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?.collect::<io::Result<Vec<_>>>()?,
    };
    let has_data =
        |name: &String| spec::is_volume_name(name) && VolumeInventory::may_list(name) && volumes.join(name).join("data").is_dir();
    Ok(entries.iter().filter_map(|entry| entry.file_name().into_string().ok()).filter(has_data).collect())
}

/// Creates the directories that do not exist yet. Fails if an inventory would not have their generations,
/// because a task waits for those.
pub(crate) fn create(volumes: &Path, names: &[String]) -> io::Result<()> {
    for name in names {
        let directory = volumes.join(super::validate_name(name).map_err(io::Error::other)?);
        create_data(&directory)?;
        generation::ensure(&directory, Generation::from_bits(rand::random()))?;
    }
    File::open(volumes)?.sync_all()?;
    reportable_names(volumes).map(drop)
}

fn create_data(directory: &Path) -> io::Result<()> {
    private_dir(directory)?;
    // The launcher and imports take the same lock.
    let (lock, data, next) = (File::open(directory)?, directory.join("data"), directory.join("empty"));
    flock(&lock, FlockOperation::LockExclusive)?;
    if !data.is_dir() {
        // With another mode, the launcher would not give it the owner of the image's directory.
        fs::create_dir_all(&next)?;
        fs::set_permissions(&next, Permissions::from_mode(0o755))?;
        fs::rename(&next, &data)?;
    }
    lock.sync_all()
}

fn reportable_names(volumes: &Path) -> io::Result<Vec<String>> {
    let names = volume_names(volumes)?;
    if names.len() > VolumeInventory::MAX_DIRECTORIES {
        let (limit, path) = (VolumeInventory::MAX_DIRECTORIES, volumes.display());
        return Err(io::Error::other(format!("the node has more than {limit} volumes in {path}; remove some")));
    }
    Ok(names)
}

fn list(volumes: &Path) -> io::Result<BTreeMap<String, VolumeDirectory>> {
    let names = reportable_names(volumes)?;
    let describe = |name: String| {
        let generation = generation::ensure(&volumes.join(&name), Generation::from_bits(rand::random()));
        let generation = generation.inspect_err(|error| tracing::warn!(%error, volume = name, "cannot identify a volume's directory")).ok();
        let is_replicated = PoolPath::of_link(&volumes.join(&name)).is_some_and(|place| place.is_live());
        (name, VolumeDirectory { generation, is_replicated, ..VolumeDirectory::default() })
    };
    Ok(names.into_iter().map(describe).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_named_directories_with_data_are_listed_and_a_rename_keeps_the_generation() {
        let volumes = tempfile::tempdir().unwrap();
        for path in ["db/data", "unused", ".comes-db-1/data", &format!("{}/data", "a".repeat(64))] {
            fs::create_dir_all(volumes.path().join(path)).unwrap();
        }
        let before = list(volumes.path()).unwrap();
        assert_eq!(Vec::from_iter(before.keys()), ["db"]);
        fs::rename(volumes.path().join("db"), volumes.path().join("other")).unwrap();
        assert_eq!(list(volumes.path()).unwrap()["other"].generation.unwrap(), before["db"].generation.unwrap());
    }
}
