//! Opens directories below a root, and works on their entries.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd as _, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{AtFlags, Dir, OFlags, Stat, statat};
use rustix::io::{Errno, Result};

use crate::{Policy, open};

/// Opens a directory for reading.
pub fn open_directory(root: impl AsFd, path: impl AsRef<Path>, policy: Policy) -> Result<OwnedFd> {
    open(root, path, OFlags::RDONLY | OFlags::DIRECTORY, policy)
}

/// Returns the directory that contains `path`, and the name in it, which is never `.` or `..`. A
/// path that does not end with a name fails with `ENOENT`.
pub fn open_parent(root: impl AsFd, path: &Path, policy: Policy) -> Result<(OwnedFd, &OsStr)> {
    let (parent, name) = path.parent().zip(path.file_name()).ok_or(Errno::NOENT)?;
    Ok((open_directory(root, parent, policy)?, name))
}

/// Opens the directories below one root. The most recent one stays open, because the entries of a
/// directory are usually consecutive in an archive.
pub struct DirectoryCache {
    root: OwnedFd,
    policy: Policy,
    last: Option<(PathBuf, Arc<OwnedFd>)>,
}

impl DirectoryCache {
    /// Opens the root, whose own path is trusted.
    pub fn new(root: &Path, policy: Policy) -> Result<Self> {
        let root = rustix::fs::open(root, OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC, rustix::fs::Mode::empty())?;
        Ok(Self { root, policy, last: None })
    }

    /// Opens an existing directory.
    pub fn open(&mut self, path: &Path) -> Result<Arc<OwnedFd>> {
        if let Some((_, directory)) = self.last.as_ref().filter(|(known, _)| known == path) {
            return Ok(Arc::clone(directory));
        }
        let directory = Arc::new(open_directory(&self.root, path, self.policy)?);
        self.last = Some((path.to_owned(), Arc::clone(&directory)));
        Ok(directory)
    }
}

/// Creates a file. Fails if the name is taken, even by a dangling symlink.
pub fn create_file(directory: impl AsFd, name: &OsStr) -> Result<File> {
    open(directory, name, OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL, Policy::NoSymlinks).map(File::from)
}

/// Returns the status of an entry without following a symlink, or `None` if it does not exist.
/// Anything but a single name fails with `EINVAL`.
pub fn lstat(directory: impl AsFd, name: &OsStr) -> io::Result<Option<Stat>> {
    let name = Path::new(name).file_name().filter(|last| *last == name).ok_or(Errno::INVAL)?;
    match statat(directory, name, AtFlags::SYMLINK_NOFOLLOW) {
        Err(Errno::NOENT) => Ok(None),
        found => Ok(Some(found?)),
    }
}

/// Returns the sorted names in a directory, without `.` and `..`.
pub fn names(directory: impl AsFd) -> Result<Vec<OsString>> {
    let entries = Dir::new(open_directory(directory, "", Policy::NoSymlinks)?)?;
    let mut names = entries.map(|entry| Ok(OsStr::from_bytes(entry?.file_name().to_bytes()).to_owned())).collect::<Result<Vec<_>>>()?;
    names.retain(|name| name != "." && name != "..");
    names.sort_unstable();
    Ok(names)
}

/// Returns a path that leads to an open file on Linux, even if another file has taken its name.
pub fn descriptor_path(file: impl AsFd) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_fd().as_raw_fd()).into()
}
