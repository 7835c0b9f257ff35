//! File access on Linux, which stays below its root directory even while a container changes the
//! files.

use std::ffi::{OsStr, OsString};
use std::fs::{File, Metadata};
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::ffi::OsStringExt as _;
use std::path::Path;

use cluster_paths::{Policy, descriptor_path};
use rustix::fs::{CWD, FileType, Mode, OFlags, mknodat, openat, readlinkat};

/// An `O_PATH` handle to a file that has not been opened for I/O yet. The handle keeps referring to
/// the same file even if another file takes over its name.
pub(crate) struct Handle(File);

impl Handle {
    pub(crate) fn new(path: &Path, follow: bool) -> io::Result<Self> {
        let link = if follow { OFlags::empty() } else { OFlags::NOFOLLOW };
        Ok(Self(openat(CWD, path, OFlags::PATH | OFlags::CLOEXEC | link, Mode::empty())?.into()))
    }

    /// Returns the file at `path` below this directory. Returns `None` if it is gone, if one of its
    /// parents is no longer a directory, or if `same_mount` is set and it is on another mount.
    pub(crate) fn find(&self, path: &Path, same_mount: bool) -> io::Result<Option<Self>> {
        if path.as_os_str().is_empty() {
            return Ok(Some(Self(self.0.try_clone()?)));
        }
        let policy = if same_mount { Policy::NoMounts } else { Policy::NoSymlinks };
        Ok(cluster_paths::find(&self.0, path, OFlags::PATH | OFlags::NOFOLLOW, policy)?.map(Self))
    }

    pub(crate) fn metadata(&self) -> io::Result<Metadata> {
        self.0.metadata()
    }

    pub(crate) fn open_directory(&self) -> io::Result<File> {
        Ok(cluster_paths::open_directory(&self.0, "", Policy::NoSymlinks)?.into())
    }

    /// Opens a regular file for reading, through `/proc/self/fd`. A caller that has entered a
    /// container passes that directory in `descriptors`, having opened it before entering.
    pub(crate) fn open_file(&self, descriptors: Option<&File>) -> io::Result<File> {
        let number = self.0.as_raw_fd().to_string();
        match descriptors {
            Some(descriptors) => Ok(openat(descriptors, number, OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty())?.into()),
            None => File::open(descriptor_path(&self.0)),
        }
    }

    pub(crate) fn read_link(&self) -> io::Result<OsString> {
        Ok(OsString::from_vec(readlinkat(&self.0, "", Vec::new())?.into_bytes()))
    }
}

pub(crate) fn create_fifo(directory: &OwnedFd, name: &OsStr, mode: Mode) -> rustix::io::Result<()> {
    mknodat(directory, name, FileType::Fifo, mode, 0)
}
