//! The layout of the directory that holds a node's volumes, for the processes that work on it.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Instant;

use serde::{Deserialize, Serialize};

use super::{IMPORTING_PREFIX, transfer, validate_name};

/// The name prefix of the directories for the temporary files of a backup process.
const WORK_PREFIX: &str = ".work-";
/// The name prefix of the directory with the files of an unfinished restore, which the snapshot's ID follows.
const PARTIAL_PREFIX: &str = ".partial-";

/// The directory that holds a node's volumes.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct VolumeDirectories(pub(in crate::embedded) PathBuf);

impl VolumeDirectories {
    /// Returns the directory with a volume's data.
    ///
    /// # Errors
    /// The name is not valid.
    pub fn data(&self, name: &str) -> io::Result<PathBuf> {
        Ok(self.0.join(validate_name(name).map_err(io::Error::other)?).join("data"))
    }

    /// Returns the directory in which the process `id` builds a new volume. Removing the volume also
    /// removes this directory, so the process cannot bring the volume back afterwards.
    ///
    /// # Errors
    /// The name is not valid.
    pub fn incoming(&self, name: &str, id: u64) -> io::Result<PathBuf> {
        Ok(self.0.join(format!("{IMPORTING_PREFIX}{}-{id}", validate_name(name).map_err(io::Error::other)?)))
    }

    /// Returns the directory for the temporary files of the process `id`.
    #[must_use]
    pub fn work(&self, id: u64) -> PathBuf {
        self.0.join(format!("{WORK_PREFIX}{id}"))
    }

    /// Returns the existing temporary directories of the process `id`, or the work directories of all.
    #[must_use]
    pub fn temporary(&self, id: Option<u64>) -> Vec<PathBuf> {
        let is_wanted = |name: &str| match id {
            Some(id) => [WORK_PREFIX, IMPORTING_PREFIX].iter().any(|prefix| name.starts_with(prefix)) && name.ends_with(&format!("-{id}")),
            None => name.starts_with(WORK_PREFIX),
        };
        matching(&self.0, is_wanted)
    }

    /// Returns the name under which a process restores a snapshot in its work directory.
    #[must_use]
    pub fn restore_name(snapshot: &str) -> String {
        format!("{PARTIAL_PREFIX}{}", snapshot.replace('/', ""))
    }

    /// Moves an unfinished restore out of a work directory, and returns its new place.
    #[must_use]
    pub fn keep_partial_restore(&self, work: &Path) -> Option<PathBuf> {
        let found = matching(work, |name| name.starts_with(PARTIAL_PREFIX)).pop()?;
        let kept = self.0.join(format!("{}{}", found.file_name()?.to_str()?, work.file_name()?.to_str()?));
        fs::rename(found, &kept).ok().map(|()| kept)
    }

    /// Returns the kept directories of the unfinished restores of a snapshot, or of all.
    #[must_use]
    pub fn partial_restores(&self, snapshot: Option<&str>) -> Vec<PathBuf> {
        let start = Self::restore_name(snapshot.unwrap_or_default());
        matching(&self.0, |name| name.starts_with(&start))
    }

    /// Returns the size of those directories, as far as it can be measured in a short time.
    #[must_use]
    pub fn partial_bytes(&self) -> u64 {
        let until = Instant::now() + super::MEASURE_TIMEOUT / 4;
        self.partial_restores(None).iter().map(|directory| crate::disk::size(directory, until).bytes).sum()
    }

    /// Returns the inode of a volume's data directory, if it exists.
    ///
    /// # Errors
    /// An import is in progress, which is about to replace the directory.
    pub fn stable_inode(&self, name: &str) -> io::Result<Option<u64>> {
        if !transfer::imports_in_progress(&self.0, name)?.is_empty() {
            return Err(io::Error::other("an import into the volume is in progress: try again when it has finished"));
        }
        Ok(fs::metadata(self.data(name)?).ok().map(|data| data.ino()))
    }
}

fn matching(directory: &Path, is_wanted: impl Fn(&str) -> bool) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter(|entry| entry.file_name().to_str().is_some_and(&is_wanted)).map(|entry| entry.path()).collect()
}
