//! Extracts tar archives. Nothing is written outside the destination, even if the archive is
//! malicious or the directory is modified concurrently: every path is resolved below
//! it, and created files are modified only through their descriptors.

use std::ffi::OsStr;
use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cluster_paths::{DirectoryCache, InvalidPath, Policy};
use rustix::fs::{AtFlags, FileType, Mode, OFlags, linkat, mkdirat, symlinkat, unlinkat};
use rustix::io::Errno;
use tar::EntryType;

use crate::reader::{Entry, Reader};
use crate::{FileMetadata, error_at, system};

/// Extracts volume data or a build context into a directory that is not in use yet. Existing files
/// are replaced.
///
/// # Errors
/// Fails if the archive is invalid or an entry would escape the directory.
pub fn unpack_volume(tar: impl Read, directory: &Path) -> io::Result<()> {
    let mut tar = Reader::new(tar);
    let first = tar.first()?;
    Unpacker::new(directory, true, |_| ())?.unpack_all(first, tar)
}

/// Extracts an archive like [`unpack_volume`], for data that replaces other data.
///
/// # Errors
/// Also fails if data follows the end marker. A header that was overwritten with zeros looks like that marker.
pub fn unpack_whole(tar: impl Read, directory: &Path) -> io::Result<()> {
    let mut tar = Reader::new(tar);
    tar.is_strict = true;
    let first = tar.first()?;
    Unpacker::new(directory, true, |_| ())?.unpack_all(first, tar)
}

/// Returns whether the input starts with a valid tar header.
#[must_use]
pub fn is_archive(what: impl Read) -> bool {
    Reader::new(what).has_valid_header()
}

/// Extracts an archive into an existing directory, resolving symlinks with that directory as the
/// root. `owner` overrides the owners in the archive.
///
/// # Errors
/// Fails if the archive is invalid, an entry would escape the directory, or the files total more
/// than `room` bytes.
pub fn unpack_into(tar: impl Read, directory: &Path, owner: Option<(u32, u32)>, mut room: u64) -> io::Result<()> {
    let mut tar = Reader::new(tar);
    let mut unpacker = Unpacker { owner, ..Unpacker::with_policy(directory, Policy::InRoot, false, |_| ())? };
    let mut next = Some(tar.first()?);
    while let Some(entry) = next {
        // Holes count toward the limit: they use no disk space, but still take time to read.
        room = room.checked_sub(entry.size).ok_or_else(|| invalid_data("the files in the archive are larger than the size limit"))?;
        unpacker.add(&entry, &mut tar).map_err(|error| error_at(&entry.path, error))?;
        next = tar.next_entry()?;
    }
    tar.finish()?;
    unpacker.finish_directories(|_| true)
}

/// Populates a new volume with files that a user uploaded.
pub fn populate_volume(tar: impl Read, directory: &Path) -> io::Result<()> {
    let mut tar = Reader::new(tar);
    let first = tar.first()?;
    Unpacker::new(directory, true, strip_privileges)?.unpack_all(first, tar)
}

/// Extracts a directory from the user's machine with its exact modes. Extended attributes other
/// than `user.*`, such as SELinux labels, are specific to that machine and are dropped.
///
/// # Errors
/// Fails if the archive is invalid or an entry would escape the directory.
pub fn unpack_upload(tar: impl Read, directory: &Path) -> io::Result<()> {
    let mut tar = Reader::new(tar);
    let first = tar.first()?;
    let limit = |metadata: &mut FileMetadata| metadata.attributes.retain(|(name, _)| name.as_bytes().starts_with(b"user."));
    Unpacker::new(directory, true, limit)?.unpack_all(first, tar)
}

/// Removes the setuid and setgid bits, and all extended attributes except `user.*`. Also drops an
/// mtime of zero, which reproducible archives use as a placeholder.
pub(crate) fn strip_privileges(file_metadata: &mut FileMetadata) {
    file_metadata.mode &= 0o1777;
    file_metadata.attributes.retain(|(name, _)| name.as_bytes().starts_with(b"user."));
    file_metadata.time = file_metadata.time.filter(|time| time.tv_sec != 0);
}

pub(crate) struct Unpacker {
    root: DirectoryCache,
    /// Whether the archive's metadata is applied to the destination directory itself.
    is_new: bool,
    /// Overrides the owners in the archive.
    owner: Option<(u32, u32)>,
    /// Removes the metadata that must not be applied.
    limit: fn(&mut FileMetadata),
    /// The parent directories of the current entry. Their metadata is applied only after their last
    /// entry, because adding files changes the mtime, the mode may deny writing, and new files
    /// would inherit the default ACL.
    directories: Vec<(PathBuf, FileMetadata)>,
}

fn invalid_data(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.to_owned())
}

impl Unpacker {
    pub(crate) fn new(directory: &Path, is_new: bool, limit: fn(&mut FileMetadata)) -> io::Result<Self> {
        // If the destination is `/`, no path can escape it, so absolute symlinks are allowed.
        Self::with_policy(directory, if directory == Path::new("/") { Policy::InRoot } else { Policy::Beneath }, is_new, limit)
    }

    fn with_policy(directory: &Path, policy: Policy, is_new: bool, limit: fn(&mut FileMetadata)) -> io::Result<Self> {
        let root = DirectoryCache::new(directory, policy).map_err(|error| error_at(directory, error))?;
        Ok(Self { root, is_new, owner: None, limit, directories: Vec::new() })
    }

    /// Extracts the whole archive.
    pub(crate) fn unpack_all(mut self, first: Entry, mut tar: Reader<impl Read>) -> io::Result<()> {
        let mut next = Some(first);
        while let Some(entry) = next {
            self.add(&entry, &mut tar).map_err(|error| error_at(&entry.path, error))?;
            next = tar.next_entry()?;
        }
        tar.finish()?;
        self.finish_directories(|_| true)
    }

    pub(crate) fn add(&mut self, entry: &Entry, tar: &mut Reader<impl Read>) -> io::Result<()> {
        let path = sanitize_path(&entry.path)?;
        self.finish_directories(|directory| !path.starts_with(directory))?;
        let mut file_metadata = entry.metadata()?;
        file_metadata.owner = self.owner.or(file_metadata.owner);
        (self.limit)(&mut file_metadata);
        if entry.kind == EntryType::Directory {
            self.ensure_directory(&path)?;
            if self.is_new || !path.as_os_str().is_empty() {
                self.directories.push((path, file_metadata));
            }
            return Ok(());
        }
        let name = path.file_name().ok_or_else(|| invalid_data("cannot replace the destination directory with a file"))?;
        let directory = &*self.ensure_directory(path.parent().unwrap_or(Path::new("")))?;
        match entry.kind {
            // Skip device nodes, because they would give access to the host.
            EntryType::Char | EntryType::Block => Ok(()),
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                let file = create_replacing(directory, name, || cluster_paths::create_file(directory, name))?;
                tar.content(entry, &file)?;
                file_metadata.apply(&file)
            }
            EntryType::Symlink => {
                create_replacing(directory, name, || symlinkat(&entry.link, directory, name))?;
                file_metadata.apply_at(directory, name, FileType::Symlink)
            }
            EntryType::Fifo => {
                create_replacing(directory, name, || system::create_fifo(directory, name, Mode::RUSR | Mode::WUSR))?;
                file_metadata.apply(cluster_paths::open(directory, name, OFlags::RDONLY | OFlags::NONBLOCK, Policy::NoSymlinks)?)
            }
            // A hard link to an earlier file in the archive.
            EntryType::Link => {
                let first = sanitize_path(&entry.link)?;
                let there = self.ensure_directory(first.parent().unwrap_or(Path::new("")))?;
                create_replacing(directory, name, || {
                    linkat(&*there, first.file_name().unwrap_or_default(), directory, name, AtFlags::empty())
                })
            }
            other => Err(invalid_data(&format!("unknown entry type {:?}", char::from(other.as_byte())))),
        }
    }

    /// Opens a directory, creating it with mode 0755 if it does not exist.
    fn ensure_directory(&mut self, path: &Path) -> io::Result<Arc<OwnedFd>> {
        let opened = match self.root.open(path) {
            Err(Errno::NOENT) => {
                let above = self.ensure_directory(path.parent().unwrap_or(Path::new("")))?;
                mkdirat(&*above, path.file_name().unwrap_or_default(), Mode::from_raw_mode(0o755))?;
                self.root.open(path)
            }
            opened => opened,
        };
        opened.map_err(|error| match error {
            Errno::XDEV => invalid_data("the path contains a symlink that points outside the destination directory"),
            Errno::NOTDIR => invalid_data("a path component is not a directory"),
            _ => error.into(),
        })
    }

    /// Applies the metadata of pending directories, innermost first, while `is_over` returns true.
    fn finish_directories(&mut self, is_over: impl Fn(&Path) -> bool) -> io::Result<()> {
        while let Some((path, file_metadata)) = self.directories.pop_if(|(path, _)| is_over(path)) {
            file_metadata.apply(self.ensure_directory(&path)?).map_err(|error| error_at(&path, error))?;
        }
        Ok(())
    }
}

/// Calls `make`, which creates a file and fails if the name is taken. As in other tar tools, an
/// existing file is then replaced, but an existing directory is not.
fn create_replacing<T>(directory: &OwnedFd, name: &OsStr, make: impl Fn() -> rustix::io::Result<T>) -> io::Result<T> {
    match make() {
        Err(Errno::EXIST) => match unlinkat(directory, name, AtFlags::empty()) {
            Err(Errno::ISDIR) => Err(invalid_data("a directory with that name already exists")),
            Err(error) if error != Errno::NOENT => Err(error.into()),
            _ => Ok(make()?),
        },
        made => Ok(made?),
    }
}

fn sanitize_path(path: &Path) -> io::Result<PathBuf> {
    cluster_paths::normalize(path).map_err(|error| match error {
        InvalidPath::ParentDirectory => invalid_data("the path points outside the destination directory"),
        other => invalid_data(&format!("the path {}", other.reason())),
    })
}
