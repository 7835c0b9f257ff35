//! Creates a directory tree from entries that another host may have forged.
//!
//! An entry is accepted only directly below a directory that this writer has created, and never
//! replaces anything. No entry can therefore lead outside the tree, even through a symlink.

use std::collections::{HashMap, HashSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use cluster_archive::attributes;
use rustix::fs::{AtFlags, CWD, FileType, Mode, Timespec, Timestamps, mknodat, utimensat};

use super::Entry;
use super::long_path::{quote, reach};
use crate::context;

/// A tree under construction.
pub(crate) struct TreeWriter {
    root: PathBuf,
    directories: HashSet<PathBuf>,
    /// The first path of each file that has several links, by inode.
    linked: HashMap<u64, PathBuf>,
    entries: Vec<Entry>,
}

impl TreeWriter {
    /// Starts a tree at `root`, which must not exist. The first entry must be that of the root.
    pub(crate) fn new(root: PathBuf) -> Self {
        Self { root, directories: HashSet::new(), linked: HashMap::new(), entries: Vec::new() }
    }

    /// Creates an entry. For the first link of a file, `create_file` must create a file at the path
    /// that it is given, and fail if that path exists. A file with one link may be created in the same
    /// way later, before [`Self::finish`].
    pub(crate) fn add(&mut self, entry: Entry, create_file: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
        let path = self.locate(&entry)?;
        let failed = || context(format!("cannot create {}", quote(&entry.path)));
        let created = match entry.kind() {
            FileType::Directory => {
                reach(&path, |path| fs::DirBuilder::new().mode(0o700).create(path)).map(|()| self.directories.extend([entry.path.clone()]))
            }
            FileType::Symlink => reach(&path, |path| std::os::unix::fs::symlink(&entry.link_target, path)),
            FileType::Fifo => reach(&path, |path| Ok(mknodat(CWD, path, FileType::Fifo, Mode::empty(), 0)?)),
            FileType::RegularFile => match self.linked.get(&entry.stamp.inode).filter(|_| entry.links > 1) {
                Some(first) => return reach(first, |first| reach(&path, |path| fs::hard_link(first, path))).map_err(|it| failed()(it)),
                None => reach(&path, create_file).map(|()| self.linked.extend((entry.links > 1).then_some((entry.stamp.inode, path)))),
            },
            _ => return Ok(()),
        };
        created.map_err(|error| failed()(error))?;
        self.entries.push(entry);
        Ok(())
    }

    fn locate(&self, entry: &Entry) -> io::Result<PathBuf> {
        let bytes = entry.path.as_os_str().as_bytes();
        let is_plain = bytes.split(|byte| *byte == b'/').all(|name| !matches!(name, b"" | b"." | b".."));
        if bytes.is_empty() && entry.kind() == FileType::Directory {
            Ok(self.root.clone())
        } else if is_plain && entry.path.parent().is_some_and(|parent| self.directories.contains(parent)) {
            Ok(self.root.join(&entry.path))
        } else {
            Err(io::Error::other(format!("the entry {:?} is not inside the volume", entry.path)))
        }
    }

    /// Sets the owners, permissions, attributes and times, once all content has been written.
    pub(crate) fn finish(self) -> io::Result<()> {
        if self.entries.is_empty() {
            return Err(io::Error::other("the copy has no root directory"));
        }
        let apply = |entry: &Entry| {
            let set = reach(&self.root.join(&entry.path), |path| set_metadata(path, entry));
            set.map_err(|error| context(format!("cannot restore {}", quote(&entry.path)))(error))
        };
        self.entries.iter().rev().try_for_each(apply)
    }
}

fn set_metadata(path: &Path, entry: &Entry) -> io::Result<()> {
    // A change of owner clears the set-user-ID bit and the capabilities, so it comes first.
    std::os::unix::fs::lchown(path, Some(entry.user), Some(entry.group))?;
    if entry.kind() != FileType::Symlink {
        fs::set_permissions(path, fs::Permissions::from_mode(entry.mode & 0o7777))?;
    }
    let preserved: Vec<_> = entry.attributes.iter().filter(|(name, _)| attributes::is_preserved(name.as_bytes())).cloned().collect();
    if !preserved.is_empty() && matches!(entry.kind(), FileType::RegularFile | FileType::Directory) {
        attributes::write(File::open(path)?, &preserved)?;
    }
    let time = Timespec { tv_sec: entry.stamp.modified.0, tv_nsec: entry.stamp.modified.1.into() };
    Ok(utimensat(CWD, path, &Timestamps { last_access: time, last_modification: time }, AtFlags::SYMLINK_NOFOLLOW)?)
}
