//! The layout of the directory that holds a node's volumes, for the processes that work on it.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::{IMPORTING_PREFIX, transfer, validate_name};

/// The name prefix of the directories for the temporary files of a backup process.
const WORK_PREFIX: &str = ".work-";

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
        let entries = fs::read_dir(&self.0).into_iter().flatten().flatten();
        entries.filter(|entry| entry.file_name().to_str().is_some_and(is_wanted)).map(|entry| entry.path()).collect()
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
