//! Looks up paths in the lower layers, with overlayfs semantics.
//!
//! This is only needed for a hard link to a file in a lower layer, and for a parent directory that
//! has no entry in the current layer.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Component, Path, PathBuf};

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;

use rustix::fs::{FileType, Mode, OFlags, Stat};

use super::jail::{self, FileMetadata};

/// The unpacked lower layers.
pub(super) struct LowerLayers {
    /// The root directories, highest layer first.
    roots: Vec<OwnedFd>,
}

/// An entry in a lower layer.
pub(super) struct LowerEntry {
    directory: OwnedFd,
    name: OsString,
    stat: Stat,
}

enum Lookup {
    Found(LowerEntry),
    /// This layer deletes or hides the path.
    Hidden,
    Absent,
}

impl LowerLayers {
    /// Opens the layers, given lowest first.
    pub(super) fn open(layers: &[PathBuf]) -> io::Result<Self> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let open = |path: &PathBuf| Ok(rustix::fs::open(path, flags, Mode::empty())?);
        Ok(Self { roots: layers.iter().rev().map(open).collect::<io::Result<_>>()? })
    }

    /// Returns the entry that a container on these layers would see at a validated path.
    pub(super) fn find(&self, path: &Path) -> io::Result<Option<LowerEntry>> {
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

fn walk(root: &OwnedFd, path: &Path) -> io::Result<Lookup> {
    let mut directory = jail::open_below(root.as_fd(), Path::new(""))?;
    let mut hides = jail::is_opaque(&directory)?;
    let mut parts = path.components().peekable();
    while let Some(part) = parts.next() {
        let Component::Normal(name) = part else { return Ok(Lookup::Hidden) };
        let Some(stat) = jail::lstat(&directory, name)? else {
            return Ok(if hides { Lookup::Hidden } else { Lookup::Absent });
        };
        if jail::is_whiteout(&stat) {
            return Ok(Lookup::Hidden);
        }
        if parts.peek().is_none() {
            return Ok(Lookup::Found(LowerEntry { directory, name: name.to_owned(), stat }));
        }
        if jail::file_type(&stat) != FileType::Directory {
            return Ok(Lookup::Hidden);
        }
        directory = jail::open_below(directory.as_fd(), Path::new(name))?;
        hides |= jail::is_opaque(&directory)?;
    }
    Ok(Lookup::Hidden)
}

impl LowerEntry {
    /// Returns the entry's file type.
    pub(super) fn kind(&self) -> FileType {
        jail::file_type(&self.stat)
    }

    /// Returns the number of bytes that a copy of the entry needs.
    pub(super) fn size(&self) -> u64 {
        if self.kind() == FileType::RegularFile { self.stat.st_size.unsigned_abs() } else { 0 }
    }

    /// Opens a file or directory for reading.
    pub(super) fn open(&self) -> io::Result<std::fs::File> {
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        Ok(rustix::fs::openat(&self.directory, &self.name, flags, Mode::empty())?.into())
    }

    /// Returns the target of a symlink.
    pub(super) fn read_link(&self) -> io::Result<Vec<u8>> {
        Ok(rustix::fs::readlinkat(&self.directory, &self.name, Vec::new())?.into_bytes())
    }

    /// Returns the entry's metadata. Extended attributes are included if `opened` is the open file
    /// or directory.
    pub(super) fn metadata(&self, opened: Option<&std::fs::File>) -> io::Result<FileMetadata> {
        let xattrs = opened.map_or(Ok(Vec::new()), attributes)?;
        let mode = self.stat.st_mode & 0o7777;
        Ok(FileMetadata { uid: self.stat.st_uid, gid: self.stat.st_gid, mode, mtime: self.stat.st_mtime, xattrs })
    }
}

/// Returns a file's extended attributes, keeping only the ones that an image may set (see
/// [`is_allowed_xattr`]).
fn attributes(file: &std::fs::File) -> io::Result<Vec<(OsString, Vec<u8>)>> {
    let mut names = vec![0; 64 << 10];
    let length = match rustix::fs::flistxattr(file, names.as_mut_slice()) {
        Ok(length) => length,
        Err(rustix::io::Errno::NOTSUP) => return Ok(Vec::new()),
        Err(error) => return Err(error.into()),
    };
    let names = names.get(..length).unwrap_or_default();
    let mut found = Vec::new();
    for name in names.split(|byte| *byte == 0).filter(|name| is_allowed_xattr(name)) {
        let name = OsStr::from_bytes(name);
        let mut value = vec![0; 64 << 10];
        let length = rustix::fs::fgetxattr(file, name, value.as_mut_slice())?;
        value.truncate(length);
        found.push((name.to_owned(), value));
    }
    Ok(found)
}

/// Returns whether an image may set this extended attribute. overlayfs attributes could forge
/// whiteouts and redirects, and security labels are managed by the host.
pub(super) fn is_allowed_xattr(name: &[u8]) -> bool {
    let user = name.starts_with(b"user.") && !name.starts_with(b"user.overlay.");
    user || name == b"security.capability" || name.starts_with(b"system.posix_acl_")
}
