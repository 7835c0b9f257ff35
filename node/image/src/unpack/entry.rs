//! Extracts the entries of a layer into its directory, in order.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cluster_archive::{Entry, FileMetadata};
use cluster_paths::{DirectoryCache, create_file, lstat, open_directory};
use rustix::fs::{AtFlags, FileType, Mode, Stat, Timestamps};
use tar::EntryType;

use super::directories::place_dir;
use super::lower::{LowerEntry, LowerLayers};
use super::name::{self, EntryKind, EntryPath, sanitize};
use super::overlay::{self, POLICY};
use super::{UnpackError, read_error};
use crate::limits::{MAX_COMPRESSION_RATIO, MAX_PATH_BYTES};

/// In files of at least this size, runs of zeros become holes. `useradd` with a large UID creates
/// such files.
const MIN_SPARSE_FILE_BYTES: u64 = 8 << 20;
/// The size of the chunks in which files are copied and checked for zeros.
const CHUNK_BYTES: usize = 64 << 10;
/// The number of bytes charged for each entry, so that the number of empty files is limited too.
const ENTRY_OVERHEAD_BYTES: u64 = 512;

/// The state of a layer that is being unpacked.
pub(super) struct Unpacker {
    pub(super) root: DirectoryCache,
    pub(super) lowers: LowerLayers,
    /// Directory timestamps, which are set at the end because creating entries changes them.
    pub(super) directory_times: Vec<(PathBuf, Timestamps)>,
    room: UnpackBudget,
    pub(super) done: UnpackStats,
}

/// The number of bytes that a layer may still use. Limiting the stream length is not enough,
/// because the stream contains neither the holes of sparse files nor copies of lower-layer files.
pub(super) struct UnpackBudget {
    /// The budget for file sizes, including holes.
    pub(super) apparent: u64,
    /// The budget for bytes written to disk.
    pub(super) written: u64,
    /// The budget for bytes copied from lower layers.
    pub(super) copies: u64,
}

impl UnpackBudget {
    fn charge_apparent(&mut self, bytes: u64, raw: &[u8]) -> Result<(), UnpackError> {
        let left = self.apparent.checked_sub(bytes);
        self.apparent =
            left.ok_or_else(|| UnpackError::Invalid(format!("it exceeds the layer size limit at the entry {}", sanitize(raw))))?;
        Ok(())
    }

    fn charge_written(&mut self, bytes: u64, raw: &[u8]) -> Result<(), UnpackError> {
        let refusal = || {
            format!(
                "the archive unpacks to more than {MAX_COMPRESSION_RATIO} times its size and would fill more than half of the free \
                 disk space; unpacking stopped at the entry {}",
                sanitize(raw)
            )
        };
        self.written = self.written.checked_sub(bytes).ok_or_else(|| UnpackError::Invalid(refusal()))?;
        Ok(())
    }

    fn charge_copied(&mut self, bytes: u64, raw: &[u8]) -> Result<(), UnpackError> {
        let left = self.copies.checked_sub(bytes);
        self.copies =
            left.ok_or_else(|| UnpackError::Invalid(format!("its hard link to {} copies too much data from lower layers", sanitize(raw))))?;
        Ok(())
    }
}

/// Statistics about an unpacked layer.
#[derive(Default)]
pub(super) struct UnpackStats {
    pub(super) size: u64,
    pub(super) copied: u64,
    pub(super) uses_lower: bool,
    pub(super) skipped: BTreeMap<&'static str, u64>,
}

/// An entry with its raw name (for messages) and its validated name.
struct EntryContext<'a> {
    raw: &'a [u8],
    name: &'a EntryPath,
    entry: &'a Entry,
}

impl Unpacker {
    pub(super) fn new(into: &Path, lowers: &[PathBuf], room: UnpackBudget) -> Result<Self, UnpackError> {
        let disk = |error| UnpackError::Disk(format!("failed to open layer directory {}", into.display()), error);
        // This mode applies unless the layer has a root entry.
        let root = rustix::fs::chmod(into, Mode::from_raw_mode(0o755)).and_then(|()| DirectoryCache::new(into, POLICY));
        let root = root.map_err(io::Error::from).map_err(disk)?;
        let lowers = LowerLayers::open(lowers).map_err(disk)?;
        Ok(Self { root, lowers, directory_times: Vec::new(), room, done: UnpackStats::default() })
    }

    /// Extracts one entry.
    pub(super) fn add(&mut self, entry: &Entry, content: &mut impl Read) -> Result<(), UnpackError> {
        let raw = entry.path.as_os_str().as_bytes();
        self.room.charge_written(ENTRY_OVERHEAD_BYTES, raw)?;
        match name::parse(raw).map_err(UnpackError::Invalid)? {
            EntryKind::Root => self.root(entry, raw),
            EntryKind::AufsMetadata => Ok(()),
            EntryKind::Opaque(path) => {
                let directory = self.ensure_dir(&path, raw)?;
                overlay::make_opaque(&*directory).map_err(|error| disk_error(raw, error))
            }
            EntryKind::Whiteout(name) => self.whiteout(&EntryContext { raw, name: &name, entry }),
            EntryKind::Entry(name) => self.entry(content, &EntryContext { raw, name: &name, entry }),
        }
    }

    /// Sets the directory timestamps, in reverse order of creation, and returns the statistics.
    pub(super) fn finish(mut self) -> Result<UnpackStats, UnpackError> {
        for (path, times) in self.directory_times.iter().rev() {
            let set = self.root.open(path).and_then(|directory| rustix::fs::futimens(directory, times));
            set.map_err(|error| disk_error(path.as_os_str().as_bytes(), error))?;
        }
        Ok(self.done)
    }

    fn root(&mut self, entry: &Entry, raw: &[u8]) -> Result<(), UnpackError> {
        if entry.kind != EntryType::Directory {
            return Err(UnpackError::Invalid(format!("the root entry {} is not a directory", sanitize(raw))));
        }
        let file_metadata = metadata(entry)?;
        let root = self.root.open(Path::new("")).map_err(|error| disk_error(raw, error))?;
        self.directory_times.extend(file_metadata.times().map(|times| (PathBuf::new(), times)));
        file_metadata.apply(root).map_err(|error| disk_error(raw, error))
    }

    fn entry(&mut self, content: &mut impl Read, at: &EntryContext<'_>) -> Result<(), UnpackError> {
        match at.entry.kind {
            EntryType::Directory => self.create_dir(at),
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => self.create_file(content, at),
            EntryType::Symlink => self.create_symlink(at),
            EntryType::Link => self.create_hard_link(at),
            EntryType::Fifo => self.create_fifo(at),
            EntryType::Char => self.skip("character device", at),
            EntryType::Block => self.skip("block device", at),
            other => Err(UnpackError::Invalid(format!("{} has the unknown type {:?}", sanitize(at.raw), char::from(other.as_byte())))),
        }
    }

    /// Skips a device node, which could give access to the host's devices. Containers get their own
    /// `/dev`.
    fn skip(&mut self, kind: &'static str, at: &EntryContext<'_>) -> Result<(), UnpackError> {
        tracing::debug!(entry = %sanitize(at.raw), kind, "skipped a device node in the layer");
        *self.done.skipped.entry(kind).or_default() += 1;
        Ok(())
    }

    fn create_dir(&mut self, at: &EntryContext<'_>) -> Result<(), UnpackError> {
        let file_metadata = metadata(at.entry)?;
        let parent = self.ensure_dir(&at.name.parent, at.raw)?;
        let placed =
            lstat(&*parent, &at.name.last).and_then(|existing| place_dir(&parent, &at.name.last, existing.as_ref(), &file_metadata));
        placed.map_err(|error| disk_error(at.raw, error))?;
        self.directory_times.extend(file_metadata.times().map(|times| (at.name.parent.join(&at.name.last), times)));
        Ok(())
    }

    fn create_file(&mut self, content: &mut impl Read, at: &EntryContext<'_>) -> Result<(), UnpackError> {
        let file_metadata = metadata(at.entry)?;
        self.room.charge_apparent(at.entry.size, at.raw)?;
        let parent = self.clear(at)?;
        let file = create_file(&*parent, &at.name.last).map_err(|error| disk_error(at.raw, error))?;
        let written = copy(content, &file, &mut self.room, at)?;
        self.done.size = self.done.size.saturating_add(written);
        file_metadata.apply(&file).map_err(|error| disk_error(at.raw, error))
    }

    /// Creates a symlink. The target is stored unchanged, because it is only ever followed inside a
    /// container's root.
    fn create_symlink(&mut self, at: &EntryContext<'_>) -> Result<(), UnpackError> {
        let file_metadata = metadata(at.entry)?;
        let target = link_target(at)?;
        let parent = self.clear(at)?;
        symlink(&parent, &at.name.last, target, &file_metadata).map_err(|error| disk_error(at.raw, error))
    }

    fn create_fifo(&mut self, at: &EntryContext<'_>) -> Result<(), UnpackError> {
        let file_metadata = metadata(at.entry)?;
        let parent = self.clear(at)?;
        let place = || -> io::Result<()> {
            rustix::fs::mknodat(&*parent, &at.name.last, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0)?;
            file_metadata.apply_at(&*parent, &at.name.last, FileType::Fifo)
        };
        place().map_err(|error| disk_error(at.raw, error))
    }

    fn create_hard_link(&mut self, at: &EntryContext<'_>) -> Result<(), UnpackError> {
        let target = link_target(at)?;
        let hostile = |reason: String| UnpackError::Invalid(format!("invalid hard link {}: {reason}", sanitize(at.raw)));
        let Some(source) = name::split(target).map_err(hostile)? else {
            return Err(hostile("its target is the root directory".to_owned()));
        };
        let path = source.parent.join(&source.last);
        if path == at.name.parent.join(&at.name.last) {
            return Err(hostile("it points to itself".to_owned()));
        }
        let parent = self.clear(at)?;
        if let Some(directory) = self.existing_dir(&source.parent, target)?
            && let Some(stat) = lstat(&*directory, &source.last).map_err(|error| disk_error(target, error))?
        {
            if !matches!(overlay::file_type(&stat), FileType::RegularFile | FileType::Symlink | FileType::Fifo) {
                return Err(hostile(format!("its target {} is not a file", sanitize(target))));
            }
            let link = rustix::fs::linkat(&*directory, &source.last, &*parent, &at.name.last, AtFlags::empty());
            return link.map_err(|error| disk_error(at.raw, error));
        }
        let below = self.lowers.find(&path).map_err(|error| disk_error(target, error))?;
        let found = below.ok_or_else(|| hostile(format!("its target {} is not in the image", sanitize(target))))?;
        self.done.uses_lower = true;
        self.copy_up(&found, &source, target)?;
        let directory = self.ensure_dir(&source.parent, target)?;
        rustix::fs::linkat(&*directory, &source.last, &*parent, &at.name.last, AtFlags::empty()).map_err(|error| disk_error(at.raw, error))
    }

    /// Copies the target of a hard link up from a lower layer, as overlayfs does, so that both
    /// names refer to the same file.
    fn copy_up(&mut self, found: &LowerEntry, name: &EntryPath, raw: &[u8]) -> Result<(), UnpackError> {
        self.room.charge_copied(found.size(), raw)?;
        let parent = self.ensure_dir(&name.parent, raw)?;
        let place = || -> io::Result<u64> {
            match found.kind() {
                FileType::RegularFile => {
                    let mut from = found.open()?;
                    let mut to = create_file(&*parent, &name.last)?;
                    let size = io::copy(&mut from, &mut to)?;
                    found.metadata(Some(&from))?.apply(&to)?;
                    Ok(size)
                }
                FileType::Symlink => symlink(&parent, &name.last, &found.read_link()?, &found.metadata(None)?).map(|()| 0),
                _ => Err(io::Error::new(io::ErrorKind::InvalidInput, "only files and symlinks can be hard-linked")),
            }
        };
        let size = place().map_err(|error| disk_error(raw, error))?;
        self.done.size = self.done.size.saturating_add(size);
        self.done.copied = self.done.copied.saturating_add(size);
        Ok(())
    }

    /// Applies a whiteout, which only affects lower layers. If this layer has a file with the same
    /// name, the file is kept. If it has a directory with that name, the directory becomes opaque.
    fn whiteout(&mut self, at: &EntryContext<'_>) -> Result<(), UnpackError> {
        let parent = self.ensure_dir(&at.name.parent, at.raw)?;
        let place = || -> io::Result<()> {
            match lstat(&*parent, &at.name.last)? {
                None => overlay::make_whiteout(&*parent, &at.name.last),
                Some(stat) if overlay::file_type(&stat) == FileType::Directory => {
                    overlay::make_opaque(open_directory(&*parent, &at.name.last, POLICY)?)
                }
                Some(_) => Ok(()),
            }
        };
        place().map_err(|error| disk_error(at.raw, error))
    }

    /// Opens an entry's parent directory and removes any earlier entry of this layer with the same
    /// name.
    fn clear(&mut self, at: &EntryContext<'_>) -> Result<Arc<OwnedFd>, UnpackError> {
        let parent = self.ensure_dir(&at.name.parent, at.raw)?;
        let existing = lstat(&*parent, &at.name.last).map_err(|error| disk_error(at.raw, error))?;
        if existing.as_ref().is_some_and(|stat| overlay::file_type(stat) == FileType::Directory) {
            return Err(UnpackError::Invalid(format!("{} appears twice, once as a directory", sanitize(at.raw))));
        }
        remove(&parent, &at.name.last, existing.as_ref()).map_err(|error| disk_error(at.raw, error))?;
        Ok(parent)
    }
}

fn metadata(entry: &Entry) -> Result<FileMetadata, UnpackError> {
    entry.metadata().map_err(|error| UnpackError::Invalid(format!("{}: {error}", sanitize(entry.path.as_os_str().as_bytes()))))
}

fn link_target<'a>(at: &EntryContext<'a>) -> Result<&'a [u8], UnpackError> {
    let target = at.entry.link.as_os_str().as_bytes();
    if target.is_empty() || target.len() > MAX_PATH_BYTES || target.contains(&0) {
        return Err(UnpackError::Invalid(format!("the link {} has an invalid target", sanitize(at.raw))));
    }
    Ok(target)
}

fn symlink(parent: &OwnedFd, name: &OsStr, target: &[u8], file_metadata: &FileMetadata) -> io::Result<()> {
    rustix::fs::symlinkat(target, parent, name)?;
    file_metadata.apply_at(parent, name, FileType::Symlink)
}

/// Removes a file, symlink or whiteout, if it exists.
pub(super) fn remove(parent: &OwnedFd, name: &OsStr, existing: Option<&Stat>) -> io::Result<()> {
    if existing.is_some() {
        rustix::fs::unlinkat(parent, name, AtFlags::empty())?;
    }
    Ok(())
}

pub(super) fn disk_error(raw: &[u8], error: impl Into<io::Error>) -> UnpackError {
    UnpackError::Disk(format!("failed to unpack {}", sanitize(raw)), error.into())
}

/// Copies the content of an entry. Returns the number of bytes written, excluding holes.
fn copy(from: &mut impl Read, to: &File, room: &mut UnpackBudget, at: &EntryContext<'_>) -> Result<u64, UnpackError> {
    static ZEROS: [u8; CHUNK_BYTES] = [0; CHUNK_BYTES];
    let (raw, size) = (at.raw, at.entry.size);
    let (mut chunk, mut written) = (Vec::with_capacity(CHUNK_BYTES), 0);
    for (mut offset, end) in at.entry.parts.iter().map(|(begin, length)| (*begin, begin + length)) {
        while offset < end {
            chunk.clear();
            let length = from.by_ref().take((end - offset).min(CHUNK_BYTES as u64)).read_to_end(&mut chunk).map_err(read_error)? as u64;
            if length == 0 {
                return Err(UnpackError::Invalid(format!("{} is truncated: got {offset} of {size} bytes", sanitize(raw))));
            }
            if size < MIN_SPARSE_FILE_BYTES || !ZEROS.starts_with(&chunk) {
                room.charge_written(length, raw)?;
                to.write_all_at(&chunk, offset).map_err(|error| disk_error(raw, error))?;
                written += length;
            }
            offset += length;
        }
    }
    if written < size {
        to.set_len(size).map_err(|error| disk_error(raw, error))?;
    }
    Ok(written)
}
