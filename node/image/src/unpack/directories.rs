//! Opens the parent directories of entries, and creates any that have no entry of their own in the
//! archive.

use std::ffi::OsStr;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cluster_archive::FileMetadata;
use cluster_paths::{lstat, open_directory};
use rustix::fs::{FileType, Mode, Stat, Timespec};
use rustix::io::Errno;

use super::UnpackError;
use super::entry::{Unpacker, disk_error, remove};
use super::name::sanitize;
use super::overlay::{self, POLICY};

impl Unpacker {
    /// Opens a directory of this layer, if it exists.
    pub(super) fn existing_dir(&mut self, path: &Path, raw: &[u8]) -> Result<Option<Arc<OwnedFd>>, UnpackError> {
        match self.root.open(path) {
            Ok(directory) => Ok(Some(directory)),
            Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => Ok(None),
            Err(error) => Err(disk_error(raw, error)),
        }
    }

    /// Opens a directory of this layer, creating it and its parents if necessary.
    pub(super) fn ensure_dir(&mut self, path: &Path, raw: &[u8]) -> Result<Arc<OwnedFd>, UnpackError> {
        if let Some(directory) = self.existing_dir(path, raw)? {
            return Ok(directory);
        }
        let mut made = PathBuf::new();
        for part in path {
            self.create_implicit_dir(&made, part, raw)?;
            made.push(part);
        }
        self.root.open(path).map_err(|error| disk_error(raw, error))
    }

    /// Creates one directory that has no entry in the archive. If the directory exists in a lower
    /// layer, its metadata is copied, so that its owner and mode do not change in the merged file
    /// system.
    fn create_implicit_dir(&mut self, parent: &Path, name: &OsStr, raw: &[u8]) -> Result<(), UnpackError> {
        let directory = self.root.open(parent).map_err(|error| disk_error(raw, error))?;
        let existing = lstat(&*directory, name).map_err(|error| disk_error(raw, error))?;
        let hides = match &existing {
            Some(stat) if overlay::file_type(stat) == FileType::Directory => return Ok(()),
            Some(stat) if overlay::is_whiteout(stat) => true,
            Some(_) => {
                let through = sanitize(parent.join(name).as_os_str().as_bytes());
                return Err(UnpackError::Invalid(format!("the path {} passes through {through}, which is not a directory", sanitize(raw))));
            }
            None => false,
        };
        let path = parent.join(name);
        let below = if hides { None } else { self.lower_dir_metadata(&path).map_err(|error| disk_error(raw, error))? };
        self.done.uses_lower |= !hides;
        let default = FileMetadata { owner: Some((0, 0)), mode: 0o755, time: Some(Timespec::default()), attributes: Vec::new() };
        let file_metadata = below.unwrap_or(default);
        place_dir(&directory, name, existing.as_ref(), &file_metadata).map_err(|error| disk_error(raw, error))?;
        self.directory_times.extend(file_metadata.times().map(|times| (path, times)));
        Ok(())
    }

    fn lower_dir_metadata(&self, path: &Path) -> io::Result<Option<FileMetadata>> {
        match self.lowers.find(path)? {
            Some(found) if found.kind() == FileType::Directory => found.metadata(Some(&found.open()?)).map(Some),
            Some(_) | None => Ok(None),
        }
    }
}

/// Makes `name` a directory with this metadata. If it replaces a whiteout, it hides the lower
/// layers.
pub(super) fn place_dir(parent: &OwnedFd, name: &OsStr, existing: Option<&Stat>, file_metadata: &FileMetadata) -> io::Result<()> {
    if existing.is_none_or(|stat| overlay::file_type(stat) != FileType::Directory) {
        remove(parent, name, existing)?;
        rustix::fs::mkdirat(parent, name, Mode::RWXU)?;
    }
    let directory = open_directory(parent, name, POLICY)?;
    if existing.is_some_and(overlay::is_whiteout) {
        overlay::make_opaque(&directory)?;
    }
    file_metadata.apply(&directory)
}
