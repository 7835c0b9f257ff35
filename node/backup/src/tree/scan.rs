//! Lists and opens the files of a volume while containers may be changing them.
//!
//! A container can replace any path with a symlink or a device at any time. Paths are therefore
//! resolved without following symlinks, and a file is opened only after its type has been checked.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::{Duration, SystemTime};

use cluster_archive::attributes;
use cluster_paths::{Policy, descriptor_path};
use rustix::fs::{FileType, OFlags, fstatfs, llistxattr_query};
use rustix::io::Errno;

use super::{Entry, Stamp, quote};
use crate::limits::in_parallel;

/// How long after a change a further one may still get the same timestamp.
pub(crate) const SETTLE_TIME: Duration = Duration::from_secs(1);
/// The number of files above which flushing the whole file system is faster than flushing each.
const MAX_SINGLE_FLUSHES: usize = 64;
/// The number of entries in a directory for which a further thread is worth starting.
const ENTRIES_PER_THREAD: usize = 512;
/// The longest path that a backup contains.
const MAX_PATH_BYTES: usize = 4_093;
const TMPFS_MAGIC: u32 = 0x0102_1994;

/// The root of a tree that is being read.
#[derive(Debug)]
pub(crate) struct Source {
    root: File,
    path: PathBuf,
    device: u64,
    /// On tmpfs, writes through a memory mapping never change a timestamp.
    has_reliable_stamps: bool,
}

impl Source {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let root = File::open(path)?;
        let has_reliable_stamps = u32::try_from(fstatfs(&root)?.f_type) != Ok(TMPFS_MAGIC);
        Ok(Self { device: root.metadata()?.dev(), root, path: path.to_owned(), has_reliable_stamps })
    }

    /// Lists the tree by name, with each directory before its contents. Entries that disappear during
    /// the scan are left out, and any other error fails it. `now` must not be later than the scan.
    pub(crate) fn scan(&self, now: SystemTime) -> io::Result<Vec<Entry>> {
        self.scan_from(self.describe(Path::new(""), now)?, now)
    }

    /// Lists `top` and everything below it, in the same way.
    pub(crate) fn scan_from(&self, top: Option<Entry>, now: SystemTime) -> io::Result<Vec<Entry>> {
        let (mut entries, mut pending) = (Vec::new(), Vec::from_iter(top));
        while let Some(entry) = pending.pop() {
            if entry.kind() == FileType::Directory {
                pending.extend(self.children(&entry.path, now)?.into_iter().rev());
            }
            entries.push(entry);
        }
        self.check_in_place().map(|()| entries)
    }

    /// Fails if another directory has taken the root's place. The old one is then being deleted, so a file that it lacks
    /// may still be in the volume.
    fn check_in_place(&self) -> io::Result<()> {
        let own = self.root.metadata()?;
        if fs::metadata(&self.path).is_ok_and(|found| (found.dev(), found.ino()) == (own.dev(), own.ino())) {
            return Ok(());
        }
        Err(io::Error::other("the volume was converted for a standby, moved, restored or removed while it was being read; try again"))
    }

    /// Returns the entry at a path, if there is one.
    pub(crate) fn describe(&self, path: &Path, now: SystemTime) -> io::Result<Option<Entry>> {
        let describe = || {
            let Some(parent) = self.resolve(path.parent().unwrap_or(path), OFlags::PATH | OFlags::DIRECTORY)? else { return Ok(None) };
            let location = descriptor_path(&parent).join(path.file_name().unwrap_or(".".as_ref()));
            unless_gone(fs::symlink_metadata(&location).and_then(|metadata| self.entry(path.to_owned(), &location, &metadata, now)))
        };
        describe().map(Option::flatten).map_err(|error| unreadable(path, &error))
    }

    /// Returns the stamp of the directory at a path, which changes with its names and its metadata.
    pub(crate) fn directory_stamp(&self, path: &Path) -> io::Result<Option<Stamp>> {
        self.resolve(path, OFlags::PATH | OFlags::DIRECTORY)?.map(|handle| Ok(self.stamp(&handle.metadata()?))).transpose()
    }

    /// Returns the entries of a directory, by name.
    pub(crate) fn children(&self, path: &Path, now: SystemTime) -> io::Result<Vec<Entry>> {
        self.list(path, now).map_err(|error| unreadable(path, &error))
    }

    fn list(&self, path: &Path, now: SystemTime) -> io::Result<Vec<Entry>> {
        let Some(directory) = self.resolve(path, OFlags::RDONLY | OFlags::DIRECTORY)? else { return Ok(Vec::new()) };
        let location = descriptor_path(&directory);
        let Some(listing) = unless_gone(fs::read_dir(&location))? else { return Ok(Vec::new()) };
        let mut slots = listing.map(|found| Ok((found?, OnceLock::new()))).collect::<io::Result<Vec<_>>>()?;
        slots.sort_by_cached_key(|(found, _)| found.file_name());
        let describe = |(found, slot): &(fs::DirEntry, OnceLock<Option<Entry>>)| {
            let entry = found.metadata().and_then(|metadata| self.entry(path.join(found.file_name()), &found.path(), &metadata, now));
            unless_gone(entry).map(|entry| drop(slot.set(entry.flatten())))
        };
        in_parallel(&Vec::from_iter(slots.chunks(ENTRIES_PER_THREAD)), |slots| slots.iter().try_for_each(describe))?;
        Ok(slots.into_iter().filter_map(|(_, slot)| slot.into_inner().flatten()).collect())
    }

    /// Describes the entry at `location`, whose parent directory is pinned by a descriptor.
    fn entry(&self, path: PathBuf, location: &Path, found: &fs::Metadata, now: SystemTime) -> io::Result<Option<Entry>> {
        let (mode, user, group, links) = (found.mode(), found.uid(), found.gid(), found.nlink());
        let mut entry = Entry { path, stamp: self.stamp(found), mode, user, group, links, ..Entry::default() };
        entry.is_settled = self.has_reliable_stamps && !entry.has_changed_since(now - SETTLE_TIME);
        match entry.kind() {
            FileType::Symlink => entry.link_target = fs::read_link(location)?,
            FileType::Fifo => {}
            FileType::RegularFile | FileType::Directory => {
                let has_attributes = llistxattr_query(location) != Ok(0);
                if let Some(file) = has_attributes.then(|| self.open_file(&entry)).transpose()?.flatten() {
                    entry.attributes = attributes::read(file)?;
                    entry.attributes.sort();
                }
            }
            _ => return Ok(None),
        }
        Ok(Some(entry))
    }

    pub(crate) fn stamp(&self, found: &fs::Metadata) -> Stamp {
        // The inode numbers of a nested file system can collide with those of the volume's own.
        let inode = found.ino() ^ (found.dev() ^ self.device).rotate_right(24);
        let time = |seconds, nanoseconds: i64| (seconds, u32::try_from(nanoseconds).unwrap_or(0));
        let size = if found.is_file() { found.len() } else { 0 };
        Stamp { inode, size, modified: time(found.mtime(), found.mtime_nsec()), changed: time(found.ctime(), found.ctime_nsec()) }
    }

    /// Opens a file or directory for reading. Returns `None` if its path now leads to something else.
    pub(crate) fn open_file(&self, entry: &Entry) -> io::Result<Option<File>> {
        let open = || {
            let Some(handle) = self.resolve(&entry.path, OFlags::PATH)? else { return Ok(None) };
            let found = handle.metadata()?;
            let is_same = FileType::from_raw_mode(found.mode()) == entry.kind() && self.stamp(&found).inode == entry.stamp.inode;
            is_same.then(|| File::open(descriptor_path(&handle))).transpose()
        };
        match open().map_err(|error| unreadable(&entry.path, &error))? {
            None => self.check_in_place().map(|()| None),
            file => Ok(file),
        }
    }

    fn resolve(&self, path: &Path, flags: OFlags) -> io::Result<Option<File>> {
        if path.as_os_str().len() > MAX_PATH_BYTES {
            return Err(Errno::NAMETOOLONG.into());
        }
        Ok(cluster_paths::find(&self.root, path, flags, Policy::NoSymlinks)?)
    }

    /// Writes the files' dirty pages to disk. A further write to a dirty page through a memory mapping
    /// changes no timestamp, so a stamp vouches only for content that was read after a flush.
    pub(crate) fn flush(&self, files: &[&Entry]) -> io::Result<()> {
        if files.len() > MAX_SINGLE_FLUSHES {
            return Ok(rustix::fs::syncfs(&self.root)?);
        }
        files.iter().try_for_each(|entry| self.open_file(entry)?.map_or(Ok(()), |file| file.sync_data()))
    }
}

/// Treats an entry that was removed or replaced during the scan as absent.
fn unless_gone<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    let is_gone = |error: &io::Error| matches!(Errno::from_io_error(error), Some(Errno::NOENT | Errno::INVAL));
    result.map(Some).or_else(|error| if is_gone(&error) { Ok(None) } else { Err(error) })
}

fn unreadable(path: &Path, error: &io::Error) -> io::Error {
    let reason = match Errno::from_io_error(error) {
        Some(Errno::NAMETOOLONG) => format!("its path has more than {MAX_PATH_BYTES} bytes; move or rename it"),
        _ => error.to_string(),
    };
    io::Error::other(format!("cannot read {} in the volume: {reason}", quote(&Path::new("/").join(path))))
}
