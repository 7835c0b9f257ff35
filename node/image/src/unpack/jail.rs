//! File system operations that are confined to a layer's directory. Every operation is relative to
//! an open directory and never follows symlinks. The kernel enforces this (`openat2` with
//! `RESOLVE_BENEATH` and `RESOLVE_NO_SYMLINKS`).
//!
//! This module creates files and sets their metadata. It does not interpret tar entries.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use rustix::fs::{AtFlags, FileType, Gid, Mode, OFlags, ResolveFlags, Stat, Timespec, Timestamps, Uid, XattrFlags};
use rustix::io::Errno;

/// The extended attribute that marks an overlayfs directory as opaque, hiding its content in lower
/// layers.
pub(super) const OPAQUE_XATTR: &str = "trusted.overlay.opaque";

/// The owner, mode, modification time and extended attributes of an entry.
#[derive(Debug, Clone, Default)]
pub(super) struct FileMetadata {
    pub(super) uid: u32,
    pub(super) gid: u32,
    /// The permission bits, including setuid, setgid and sticky.
    pub(super) mode: u32,
    /// Seconds since the epoch.
    pub(super) mtime: i64,
    pub(super) xattrs: Vec<(OsString, Vec<u8>)>,
}

/// An open directory that no path can escape from.
pub(super) struct Jail {
    root: OwnedFd,
    /// The most recently opened directory, cached because its entries are usually consecutive.
    /// Directories are never replaced, so it cannot become stale.
    last: Option<(PathBuf, Rc<OwnedFd>)>,
}

impl Jail {
    /// Opens the trusted directory at `path` and sets its mode to 0755, which applies unless the
    /// layer has a root entry.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let root = rustix::fs::open(path, OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?;
        rustix::fs::fchmod(&root, Mode::from_raw_mode(0o755))?;
        Ok(Self { root, last: None })
    }

    /// Opens an existing directory. An empty path means the root.
    pub(super) fn open_dir(&mut self, path: &Path) -> io::Result<Rc<OwnedFd>> {
        if let Some((known, directory)) = &self.last
            && known == path
        {
            return Ok(Rc::clone(directory));
        }
        let directory = Rc::new(open_below(self.root.as_fd(), path)?);
        self.last = Some((path.to_owned(), Rc::clone(&directory)));
        Ok(directory)
    }
}

/// Opens a directory beneath `root` without following symlinks. An empty path means `root` itself.
pub(super) fn open_below(root: BorrowedFd<'_>, path: &Path) -> io::Result<OwnedFd> {
    let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS | ResolveFlags::NO_MAGICLINKS | ResolveFlags::NO_XDEV;
    Ok(rustix::fs::openat2(root, path, flags, Mode::empty(), resolve)?)
}

/// Returns the status of a directory entry without following symlinks, or `None` if it does not
/// exist.
pub(super) fn lstat(directory: impl AsFd, name: &OsStr) -> io::Result<Option<Stat>> {
    match rustix::fs::statat(directory, name, AtFlags::SYMLINK_NOFOLLOW) {
        Ok(stat) => Ok(Some(stat)),
        Err(Errno::NOENT) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

pub(super) fn file_type(stat: &Stat) -> FileType {
    FileType::from_raw_mode(stat.st_mode)
}

/// Returns whether the file is an overlayfs whiteout.
pub(super) fn is_whiteout(stat: &Stat) -> bool {
    file_type(stat) == FileType::CharacterDevice && stat.st_rdev == 0
}

/// Creates an overlayfs whiteout.
pub(super) fn make_whiteout(directory: impl AsFd, name: &OsStr) -> io::Result<()> {
    Ok(rustix::fs::mknodat(directory, name, FileType::CharacterDevice, Mode::empty(), 0)?)
}

/// Creates a directory and opens it.
pub(super) fn create_dir(parent: impl AsFd, name: &OsStr) -> io::Result<OwnedFd> {
    rustix::fs::mkdirat(&parent, name, Mode::RWXU)?;
    open_below(parent.as_fd(), Path::new(name))
}

/// Creates a new file and opens it for writing.
pub(super) fn create_file(parent: impl AsFd, name: &OsStr) -> io::Result<std::fs::File> {
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    Ok(rustix::fs::openat(parent, name, flags, Mode::RUSR | Mode::WUSR)?.into())
}

/// Marks a directory as opaque, which hides its content in lower layers.
pub(super) fn make_opaque(directory: impl AsFd) -> io::Result<()> {
    Ok(rustix::fs::fsetxattr(directory, OPAQUE_XATTR, b"y", XattrFlags::empty())?)
}

/// Returns whether a directory is marked as opaque.
pub(super) fn is_opaque(directory: impl AsFd) -> io::Result<bool> {
    let mut value = [0; 1];
    match rustix::fs::fgetxattr(directory, OPAQUE_XATTR, &mut value) {
        Ok(_) => Ok(value == *b"y"),
        Err(Errno::NODATA | Errno::NOTSUP | Errno::RANGE) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Sets the metadata of an open file or directory. The owner is set first, because changing it
/// clears setuid bits and capabilities.
pub(super) fn set_metadata(target: impl AsFd, file_metadata: &FileMetadata) -> io::Result<()> {
    rustix::fs::fchown(&target, Some(Uid::from_raw(file_metadata.uid)), Some(Gid::from_raw(file_metadata.gid)))?;
    rustix::fs::fchmod(&target, Mode::from_raw_mode(file_metadata.mode))?;
    for (name, value) in &file_metadata.xattrs {
        match rustix::fs::fsetxattr(&target, name, value, XattrFlags::empty()) {
            // As in Docker, skip extended attributes if the file system does not support them.
            Ok(()) | Err(Errno::NOTSUP) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(rustix::fs::futimens(&target, &times(file_metadata.mtime))?)
}

/// Sets the metadata of a symlink, which has no mode, or of a FIFO if `mode` is true.
pub(super) fn set_metadata_at(directory: impl AsFd, name: &OsStr, file_metadata: &FileMetadata, mode: bool) -> io::Result<()> {
    rustix::fs::chownat(
        &directory,
        name,
        Some(Uid::from_raw(file_metadata.uid)),
        Some(Gid::from_raw(file_metadata.gid)),
        AtFlags::SYMLINK_NOFOLLOW,
    )?;
    if mode {
        rustix::fs::chmodat(&directory, name, Mode::from_raw_mode(file_metadata.mode), AtFlags::empty())?;
    }
    Ok(rustix::fs::utimensat(&directory, name, &times(file_metadata.mtime), AtFlags::SYMLINK_NOFOLLOW)?)
}

/// Returns equal access and modification times, so that unpacking a layer is reproducible.
pub(super) fn times(seconds: i64) -> Timestamps {
    let time = Timespec { tv_sec: seconds, tv_nsec: 0 };
    Timestamps { last_access: time, last_modification: time }
}
