//! Tracks the files that were added to the store since the last sync. A small number of files is
//! synced individually, because `syncfs` also waits for the writes of other processes.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::Disk;
use crate::error::ImageError;

/// The maximum number of files that are synced individually.
const MAX_INDIVIDUAL_SYNCS: usize = 64;

/// The paths that have not been synced, or `None` if they are unknown, as after startup.
#[derive(Debug, Default)]
pub(super) struct UnsyncedPaths(Mutex<Option<Vec<PathBuf>>>);

impl UnsyncedPaths {
    /// Adds a file, or a directory with all its contents.
    pub(super) fn add(&self, path: PathBuf) {
        self.lock().iter_mut().for_each(|paths| paths.push(path.clone()));
    }

    pub(super) fn add_unknown(&self) {
        *self.lock() = None;
    }

    /// Syncs the tracked paths to disk.
    pub(super) fn flush(&self, disk: &Disk) -> Result<(), ImageError> {
        let fresh = self.lock().replace(Vec::new());
        let flushed = match fresh {
            Some(paths) if paths.is_empty() => Ok(()),
            Some(paths) => match list_if_few(paths) {
                Some(paths) => disk.flush_each(&paths),
                None => disk.flush(),
            },
            None => disk.flush(),
        };
        flushed.inspect_err(|_| self.add_unknown())
    }

    fn lock(&self) -> MutexGuard<'_, Option<Vec<PathBuf>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Lists `paths` recursively. Returns `None` if there are too many entries or they cannot be
/// listed.
fn list_if_few(mut paths: Vec<PathBuf>) -> Option<Vec<PathBuf>> {
    let mut next = 0;
    while let Some(path) = paths.get(next) {
        let inside = if path.is_dir() { children(path).ok()? } else { Vec::new() };
        paths.extend(inside);
        if paths.len() > MAX_INDIVIDUAL_SYNCS {
            return None;
        }
        next += 1;
    }
    Some(paths)
}

/// Lists the files and subdirectories of a directory. Symlinks, FIFOs and the like are synced with
/// their directory.
fn children(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(directory)?.take(MAX_INDIVIDUAL_SYNCS + 1) {
        let entry = entry?;
        let kind = entry.file_type()?;
        paths.extend((kind.is_dir() || kind.is_file()).then(|| entry.path()));
    }
    Ok(paths)
}

/// Syncs one file or directory. A path that no longer exists is ignored.
pub(super) fn flush(path: &Path) -> io::Result<()> {
    match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        file => file?.sync_all(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_listed_for_individual_sync_only_up_to_a_limit() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        fs::create_dir(path("d")).unwrap();
        std::os::unix::fs::symlink("/", path("link")).unwrap();
        fs::write(path("d/f"), "").unwrap();
        assert_eq!(list_if_few(vec![directory.path().to_owned()]), Some(vec![directory.path().to_owned(), path("d"), path("d/f")]));
        for number in 0..MAX_INDIVIDUAL_SYNCS {
            fs::write(path(&number.to_string()), "").unwrap();
        }
        assert_eq!(list_if_few(vec![directory.path().to_owned()]), None);
    }
}
