//! Opens the parent directories of entries, and creates any that have no entry of their own in the
//! archive.

use std::ffi::OsStr;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use rustix::fs::FileType;

use super::UnpackError;
use super::entry::{Unpacker, disk_error, remove};
use super::jail::{self, FileMetadata};
use super::name::sanitize;

impl Unpacker {
    /// Opens a directory of this layer, if it exists.
    pub(super) fn existing_dir(&mut self, path: &Path, raw: &[u8]) -> Result<Option<Rc<OwnedFd>>, UnpackError> {
        match self.jail.open_dir(path) {
            Ok(directory) => Ok(Some(directory)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) if is_not_a_directory(&error) => Ok(None),
            Err(error) => Err(disk_error(raw, error)),
        }
    }

    /// Opens a directory of this layer, creating it and its parents if necessary.
    pub(super) fn ensure_dir(&mut self, path: &Path, raw: &[u8]) -> Result<Rc<OwnedFd>, UnpackError> {
        match self.jail.open_dir(path) {
            Ok(directory) => return Ok(directory),
            Err(error) if error.kind() == io::ErrorKind::NotFound || is_not_a_directory(&error) => {}
            Err(error) => return Err(disk_error(raw, error)),
        }
        let mut made = PathBuf::new();
        for part in path {
            self.create_implicit_dir(&made, part, raw)?;
            made.push(part);
        }
        self.jail.open_dir(path).map_err(|error| disk_error(raw, error))
    }

    /// Creates one directory that has no entry in the archive. If the directory exists in a lower
    /// layer, its metadata is copied, so that its owner and mode do not change in the merged file
    /// system.
    fn create_implicit_dir(&mut self, parent: &Path, name: &OsStr, raw: &[u8]) -> Result<(), UnpackError> {
        let directory = self.jail.open_dir(parent).map_err(|error| disk_error(raw, error))?;
        let existing = jail::lstat(&*directory, name).map_err(|error| disk_error(raw, error))?;
        let hides = match &existing {
            Some(stat) if jail::file_type(stat) == FileType::Directory => return Ok(()),
            Some(stat) if jail::is_whiteout(stat) => true,
            Some(_) => {
                let through = sanitize(parent.join(name).as_os_str().as_bytes());
                return Err(UnpackError::Invalid(format!("the path {} passes through {through}, which is not a directory", sanitize(raw))));
            }
            None => false,
        };
        let path = parent.join(name);
        let below = if hides { None } else { self.lower_dir_metadata(&path).map_err(|error| disk_error(raw, error))? };
        self.done.uses_lower |= !hides;
        let file_metadata = below.unwrap_or(FileMetadata { mode: 0o755, ..FileMetadata::default() });
        let place = || -> io::Result<()> {
            remove(&directory, name, existing.as_ref())?;
            let made = jail::create_dir(&*directory, name)?;
            if hides {
                jail::make_opaque(&made)?;
            }
            jail::set_metadata(&made, &file_metadata)
        };
        place().map_err(|error| disk_error(raw, error))?;
        self.directory_times.push((path, file_metadata.mtime));
        Ok(())
    }

    fn lower_dir_metadata(&self, path: &Path) -> io::Result<Option<FileMetadata>> {
        match self.lowers.find(path)? {
            Some(found) if found.kind() == FileType::Directory => found.metadata(Some(&found.open()?)).map(Some),
            Some(_) | None => Ok(None),
        }
    }
}

fn is_not_a_directory(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::NotADirectory || error.raw_os_error() == Some(rustix::io::Errno::LOOP.raw_os_error())
}
