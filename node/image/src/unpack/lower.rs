//! Looks up paths in the lower layers, with overlayfs semantics.
//!
//! This is only needed for a hard link to a file in a lower layer, and for a parent directory that
//! has no entry in the current layer.

use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use cluster_archive::{FileMetadata, attributes};
use cluster_paths::{lstat, open_directory};
use rustix::fs::{FileType, OFlags, Stat, Timespec};

use super::overlay::{self, POLICY};

/// The unpacked lower layers.
pub(crate) struct LowerLayers {
    /// The root directories, highest layer first.
    roots: Vec<File>,
}

/// An entry in a lower layer.
pub(crate) struct LowerEntry {
    directory: OwnedFd,
    name: OsString,
    pub(crate) stat: Stat,
}

enum Lookup {
    Found(LowerEntry),
    /// This layer deletes or hides the path.
    Hidden,
    Absent,
}

impl LowerLayers {
    /// Opens the layers, given lowest first.
    pub(crate) fn open(layers: &[PathBuf]) -> io::Result<Self> {
        Ok(Self { roots: layers.iter().rev().map(File::open).collect::<io::Result<_>>()? })
    }

    /// Returns the entry that a container on these layers would see at a validated path.
    pub(crate) fn find(&self, path: &Path) -> io::Result<Option<LowerEntry>> {
        for root in &self.roots {
            match walk(root, path)? {
                Lookup::Found(found) => return Ok(Some(found)),
                Lookup::Hidden => return Ok(None),
                Lookup::Absent => {}
            }
        }
        Ok(None)
    }
}

fn walk(root: &File, path: &Path) -> io::Result<Lookup> {
    let mut directory = open_directory(root, "", POLICY)?;
    let mut hides = overlay::is_opaque(&directory)?;
    let mut parts = path.iter().peekable();
    while let Some(name) = parts.next() {
        let Some(stat) = lstat(&directory, name)? else {
            return Ok(if hides { Lookup::Hidden } else { Lookup::Absent });
        };
        if overlay::is_whiteout(&stat) {
            return Ok(Lookup::Hidden);
        }
        if parts.peek().is_none() {
            return Ok(Lookup::Found(LowerEntry { directory, name: name.to_owned(), stat }));
        }
        if overlay::file_type(&stat) != FileType::Directory {
            return Ok(Lookup::Hidden);
        }
        directory = open_directory(&directory, name, POLICY)?;
        hides |= overlay::is_opaque(&directory)?;
    }
    Ok(Lookup::Hidden)
}

impl LowerEntry {
    /// Returns the entry's file type.
    pub(crate) fn kind(&self) -> FileType {
        overlay::file_type(&self.stat)
    }

    /// Returns the number of bytes that a copy of the entry needs.
    pub(crate) fn size(&self) -> u64 {
        if self.kind() == FileType::RegularFile { self.stat.st_size.unsigned_abs() } else { 0 }
    }

    /// Opens a file or directory for reading.
    pub(crate) fn open(&self) -> io::Result<File> {
        Ok(cluster_paths::open(&self.directory, &self.name, OFlags::RDONLY | OFlags::NONBLOCK, POLICY)?.into())
    }

    /// Returns the target of a symlink.
    pub(crate) fn read_link(&self) -> io::Result<Vec<u8>> {
        Ok(rustix::fs::readlinkat(&self.directory, &self.name, Vec::new())?.into_bytes())
    }

    /// Returns the entry's metadata. Extended attributes are included if `opened` is the open file
    /// or directory.
    pub(crate) fn metadata(&self, opened: Option<&File>) -> io::Result<FileMetadata> {
        let attributes = opened.map_or(Ok(Vec::new()), attributes::read)?;
        let time = Some(Timespec { tv_sec: self.stat.st_mtime, tv_nsec: 0 });
        Ok(FileMetadata { owner: Some((self.stat.st_uid, self.stat.st_gid)), mode: self.stat.st_mode & 0o7777, time, attributes })
    }
}
