//! Changes single entries of a volume that running containers can modify at any time. No operation
//! follows a symlink, so none can be redirected to another path.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;

use cluster_archive::inventory::Access;
use cluster_paths::{Policy, descriptor_path, open_parent};
use rustix::fs::{AtFlags, CWD, Mode, OFlags, RenameFlags, mkdirat, renameat_with, syncfs, unlinkat};
use rustix::io::Errno;

use super::source::set_access;

/// An open volume directory. Operations return false if the tree is not as they expect.
pub(super) struct Tree(pub(super) File);

impl Tree {
    fn open(&self, path: &Path) -> Result<OwnedFd, Errno> {
        cluster_paths::open(&self.0, path, OFlags::PATH, Policy::NoSymlinks)
    }

    fn in_parent(&self, path: &Path, operation: impl FnOnce(OwnedFd, &OsStr) -> Result<(), Errno>) -> io::Result<bool> {
        match open_parent(&self.0, path, Policy::NoSymlinks).and_then(|(parent, name)| operation(parent, name)) {
            Ok(()) => Ok(true),
            Err(Errno::NOENT | Errno::NOTDIR | Errno::ISDIR | Errno::LOOP | Errno::EXIST | Errno::NOTEMPTY | Errno::BUSY) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    pub(super) fn exists(&self, path: &Path) -> bool {
        // The path is a symlink, or leads through one, if the error is `LOOP`.
        matches!(self.open(path), Ok(_) | Err(Errno::LOOP))
    }

    pub(super) fn is_empty_directory(&self, path: &Path) -> bool {
        self.open(path).is_ok_and(|open| std::fs::read_dir(descriptor_path(&open)).is_ok_and(|mut entries| entries.next().is_none()))
    }

    /// Moves `from`, which is on the same file system, to `path`.
    pub(super) fn move_in(&self, from: &Path, path: &Path, replaces: bool) -> io::Result<bool> {
        let flags = if replaces { RenameFlags::empty() } else { RenameFlags::NOREPLACE };
        self.in_parent(path, |parent, name| renameat_with(CWD, from, parent, name, flags))
    }

    /// Removes a file, a symlink or an empty directory.
    pub(super) fn remove(&self, path: &Path, is_directory: bool) -> io::Result<bool> {
        self.in_parent(path, |parent, name| unlinkat(parent, name, if is_directory { AtFlags::REMOVEDIR } else { AtFlags::empty() }))
    }

    pub(super) fn create_directory(&self, path: &Path, access: Access) -> io::Result<bool> {
        let is_created = self.in_parent(path, |parent, name| mkdirat(parent, name, Mode::RWXU))?;
        if is_created {
            self.set_access(path, access)?;
        }
        Ok(is_created)
    }

    /// Sets the mode and owner of a file or directory.
    pub(super) fn set_access(&self, path: &Path, access: Access) -> io::Result<()> {
        let found = cluster_paths::find(&self.0, path, OFlags::PATH, Policy::NoSymlinks)?;
        found.map_or(Ok(()), |open| set_access(&descriptor_path(&open), access))
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        Ok(syncfs(&self.0)?)
    }
}
