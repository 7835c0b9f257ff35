//! Sets the owner, mode, extended attributes and time of an extracted file. The owner is set first,
//! because `chown` clears setuid bits and capabilities.

use std::ffi::OsStr;
use std::io;
use std::os::fd::AsFd;

use cluster_paths::Policy;
use rustix::fs::{AtFlags, FileType, Gid, Mode, OFlags, Timespec, Timestamps, Uid, chmodat, chownat, fchmod, fchown, futimens, utimensat};

use crate::attributes::{self, Attributes};

/// The metadata of a file.
#[derive(Debug, Clone)]
pub struct FileMetadata {
    /// The user and group. With `None`, the file keeps its own.
    pub owner: Option<(u32, u32)>,
    /// The permission bits, including setuid, setgid and sticky.
    pub mode: u32,
    /// The time of both the last modification and the last access. With `None`, the file keeps its
    /// own.
    pub time: Option<Timespec>,
    /// The extended attributes.
    pub attributes: Attributes,
}

impl FileMetadata {
    /// Applies the metadata to an open file or directory.
    pub fn apply(&self, file: impl AsFd) -> io::Result<()> {
        if let Some((uid, gid)) = self.owner {
            fchown(&file, Some(Uid::from_raw_unchecked(uid)), Some(Gid::from_raw_unchecked(gid)))?;
        }
        fchmod(&file, Mode::from_raw_mode((self.mode & 0o7777) as _))?;
        attributes::write(&file, &self.attributes)?;
        self.times().map_or(Ok(()), |times| Ok(futimens(&file, &times)?))
    }

    /// Applies the metadata to an entry of type `kind`. Unless that is a symlink, no other process
    /// may be able to replace the entry, because `chmod` follows symlinks.
    pub fn apply_at(&self, directory: impl AsFd, name: &OsStr, kind: FileType) -> io::Result<()> {
        if let Some((uid, gid)) = self.owner {
            chownat(&directory, name, Some(Uid::from_raw_unchecked(uid)), Some(Gid::from_raw_unchecked(gid)), AtFlags::SYMLINK_NOFOLLOW)?;
        }
        if kind != FileType::Symlink {
            chmodat(&directory, name, Mode::from_raw_mode((self.mode & 0o7777) as _), AtFlags::empty())?;
        }
        if !self.attributes.is_empty() && matches!(kind, FileType::RegularFile | FileType::Directory) {
            attributes::write(cluster_paths::open(&directory, name, OFlags::RDONLY, Policy::NoSymlinks)?, &self.attributes)?;
        }
        self.times().map_or(Ok(()), |times| Ok(utimensat(&directory, name, &times, AtFlags::SYMLINK_NOFOLLOW)?))
    }

    /// Returns the times that the file gets.
    #[must_use]
    pub fn times(&self) -> Option<Timestamps> {
        self.time.map(|time| Timestamps { last_access: time, last_modification: time })
    }
}
