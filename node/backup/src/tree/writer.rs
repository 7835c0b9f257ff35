//! Creates a directory tree from entries that another host may have forged.
//!
//! No path is resolved through a symlink, and no entry replaces anything. No entry can therefore
//! lead outside the tree.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cluster_archive::{FileMetadata, attributes};
use cluster_paths::{DirectoryCache, Policy, descriptor_path, is_plain};
use rustix::fs::{AtFlags, FileType, Mode, Timespec, linkat, mkdir, mkdirat, mknodat, symlinkat};

use super::{Entry, quote};
use crate::context;

/// A tree under construction.
pub(crate) struct TreeWriter {
    root: PathBuf,
    /// The directories of the tree, once its root exists.
    directories: Option<DirectoryCache>,
    /// The first path of each file that has several links, by inode.
    linked: HashMap<u64, PathBuf>,
    entries: Vec<Entry>,
}

impl TreeWriter {
    /// Starts a tree at `root`, which must not exist. The first entry must be that of the root.
    pub(crate) fn new(root: PathBuf) -> Self {
        Self { root, directories: None, linked: HashMap::new(), entries: Vec::new() }
    }

    /// Creates an entry. For the first link of a file, `create_file` must create a file at the path
    /// that it is given, and fail if that path exists. A file with one link may be created in the same
    /// way later, before [`Self::finish`].
    pub(crate) fn add(&mut self, entry: Entry, create_file: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
        if matches!(entry.kind(), FileType::Directory | FileType::Symlink | FileType::Fifo | FileType::RegularFile) {
            let is_new =
                self.create(&entry, create_file).map_err(|error| context(format!("cannot create {}", quote(&entry.path)))(error))?;
            self.entries.extend(is_new.then_some(entry));
        }
        Ok(())
    }

    /// Returns whether the entry is a new file, and not a further link to one.
    fn create(&mut self, entry: &Entry, create_file: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<bool> {
        if entry.path.as_os_str().is_empty() && entry.is_directory() {
            mkdir(&self.root, Mode::RWXU)?;
            self.directories = Some(DirectoryCache::new(&self.root, Policy::AnyLength)?);
            return Ok(true);
        }
        let (parent, name) = self.locate(&entry.path)?;
        match (entry.kind(), self.linked.get(&entry.stamp.inode).filter(|_| entry.links > 1).cloned()) {
            (FileType::Directory, _) => mkdirat(parent, name, Mode::RWXU)?,
            (FileType::Symlink, _) => symlinkat(&entry.link_target, parent, name)?,
            (FileType::Fifo, _) => mknodat(parent, name, FileType::Fifo, Mode::empty(), 0)?,
            (_, Some(first)) => {
                let (directory, first) = self.locate(&first)?;
                linkat(directory, first, parent, name, AtFlags::empty())?;
                return Ok(false);
            }
            (_, None) => {
                create_file(&descriptor_path(&parent).join(name))?;
                self.linked.extend((entry.links > 1).then(|| (entry.stamp.inode, entry.path.clone())));
            }
        }
        Ok(true)
    }

    /// Returns the directory that contains `path`, and the name in it. The root has the name `.` in
    /// itself.
    fn locate<'a>(&mut self, path: &'a Path) -> io::Result<(Arc<OwnedFd>, &'a OsStr)> {
        let directories = self.directories.as_mut().filter(|_| is_plain(path) || path.as_os_str().is_empty());
        let directories = directories.ok_or_else(|| io::Error::other("it is not inside the volume"))?;
        Ok((directories.open(path.parent().unwrap_or(path))?, path.file_name().unwrap_or(".".as_ref())))
    }

    /// Sets the owners, permissions, attributes and times, once all content has been written.
    pub(crate) fn finish(mut self) -> io::Result<()> {
        if self.entries.is_empty() {
            return Err(io::Error::other("the copy has no root directory"));
        }
        while let Some(mut entry) = self.entries.pop() {
            let mut attributes = std::mem::take(&mut entry.attributes);
            attributes.retain(|(name, _)| attributes::is_preserved(name.as_bytes()));
            let time = Some(Timespec { tv_sec: entry.stamp.modified.0, tv_nsec: entry.stamp.modified.1.into() });
            let metadata = FileMetadata { owner: Some((entry.user, entry.group)), mode: entry.mode & 0o7777, time, attributes };
            let set = self.locate(&entry.path).and_then(|(parent, name)| metadata.apply_at(parent, name, entry.kind()));
            set.map_err(|error| context(format!("cannot restore {}", quote(&entry.path)))(error))?;
        }
        Ok(())
    }
}
