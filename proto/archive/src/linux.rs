//! File access on Linux. The kernel confines every path to its root directory with `openat2`, even
//! while a container changes the files.

use std::ffi::{OsStr, OsString};
use std::fs::{File, Metadata};
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::ffi::OsStringExt as _;
use std::path::Path;

use rustix::fs::{CWD, FileType, Mode, OFlags, ResolveFlags, mknodat, openat, openat2, readlinkat};
use rustix::io::Errno;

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
        let mounts = if same_mount { ResolveFlags::NO_XDEV } else { ResolveFlags::empty() };
        let within = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS | mounts;
        match openat2(&self.0, path, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty(), within) {
            Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP | Errno::XDEV) => Ok(None),
            found => Ok(Some(Self(found?.into()))),
        }
    }

    pub(crate) fn metadata(&self) -> io::Result<Metadata> {
        self.0.metadata()
    }

    pub(crate) fn open_directory(&self) -> io::Result<File> {
        Ok(openat(&self.0, ".", OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?.into())
    }

    /// Opens a regular file for reading, through `/proc/self/fd`. A caller that has entered a
    /// container passes that directory in `descriptors`, having opened it before entering.
    pub(crate) fn open_file(&self, descriptors: Option<&File>) -> io::Result<File> {
        let number = self.0.as_raw_fd().to_string();
        match descriptors {
            Some(descriptors) => Ok(openat(descriptors, number, OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty())?.into()),
            None => File::open(Path::new("/proc/self/fd").join(number)),
        }
    }

    pub(crate) fn read_link(&self) -> io::Result<OsString> {
        Ok(OsString::from_vec(readlinkat(&self.0, "", Vec::new())?.into_bytes()))
    }
}

/// Opens the directory at `path` below `root`. Symlinks are followed as long as they stay below it.
/// With `is_chroot`, absolute symlinks start at `root`; otherwise they fail with `EXDEV`.
pub(crate) fn open_below(root: &File, path: &Path, is_chroot: bool) -> rustix::io::Result<OwnedFd> {
    let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
    let within = if is_chroot { ResolveFlags::IN_ROOT } else { ResolveFlags::BENEATH };
    openat2(root, path, OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty(), within | ResolveFlags::NO_MAGICLINKS)
}

pub(crate) fn create_fifo(directory: &OwnedFd, name: &OsStr, mode: Mode) -> rustix::io::Result<()> {
    mknodat(directory, name, FileType::Fifo, mode, 0)
}
