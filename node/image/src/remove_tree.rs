//! Deletes directory trees that a container, a build or an archive wrote. `std::fs::remove_dir_all`
//! recurses once for each level, so a deep enough tree would overflow the daemon's stack.

use std::ffi::CStr;
use std::io;
use std::os::fd::{AsFd as _, BorrowedFd};
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, Dir, Mode, OFlags, RenameFlags, openat, renameat_with, unlinkat};
use rustix::io::Errno;

/// The depth at which a directory is moved to the top of the tree instead of being entered.
const MAX_DEPTH: usize = 64;
const DIRECTORY: OFlags = OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);

/// Deletes a directory of any depth with its contents. Symlinks are not followed.
///
/// # Errors
/// Fails if the directory does not exist, or on an I/O error.
pub fn remove_tree(path: &Path) -> io::Result<()> {
    let root = rustix::fs::open(path, DIRECTORY, Mode::empty())?;
    let mut remover = Remover { root: root.as_fd(), moved: 0 };
    loop {
        let before = remover.moved;
        remover.empty(root.as_fd(), 0)?;
        if remover.moved == before {
            return std::fs::remove_dir(path);
        }
    }
}

/// A temporary directory that is deleted with [`remove_tree`] when it is dropped.
#[derive(Debug)]
pub struct TempTree(PathBuf);

impl TempTree {
    pub(crate) fn new_in(parent: &Path) -> io::Result<Self> {
        Ok(Self(tempfile::TempDir::new_in(parent)?.keep()))
    }

    /// Returns the path of the directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Deletes the directory. Unlike dropping it, this reports a failure.
    pub(crate) fn close(self) -> io::Result<()> {
        remove_tree(&self.0)
    }
}

impl Drop for TempTree {
    fn drop(&mut self) {
        // The directory may have been moved into the store. Any remains are deleted when the store
        // is next opened.
        let _ = remove_tree(&self.0);
    }
}

struct Remover<'a> {
    root: BorrowedFd<'a>,
    /// The number in the name of the last directory that was moved to the top.
    moved: u64,
}

impl Remover<'_> {
    fn empty(&mut self, directory: BorrowedFd<'_>, depth: usize) -> Result<(), Errno> {
        for entry in Dir::read_from(directory)? {
            let entry = entry?;
            if entry.file_name() != c"." && entry.file_name() != c".." {
                match self.remove(directory, entry.file_name(), depth) {
                    Ok(()) | Err(Errno::NOENT) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(())
    }

    fn remove(&mut self, directory: BorrowedFd<'_>, name: &CStr, depth: usize) -> Result<(), Errno> {
        match unlinkat(directory, name, AtFlags::empty()) {
            Err(Errno::ISDIR) if depth < MAX_DEPTH => {
                self.empty(openat(directory, name, DIRECTORY, Mode::empty())?.as_fd(), depth + 1)?;
                unlinkat(directory, name, AtFlags::REMOVEDIR)
            }
            Err(Errno::ISDIR) => loop {
                self.moved += 1;
                match renameat_with(directory, name, self.root, format!("deep-{}", self.moved), RenameFlags::NOREPLACE) {
                    Err(Errno::EXIST) => {}
                    result => return result,
                }
            },
            result => result,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ImageStore;

    fn nest_directories(root: &Path) {
        let mut directory = rustix::fs::open(root, DIRECTORY, Mode::empty()).unwrap();
        for _ in 0..3_000 {
            rustix::fs::mkdirat(&directory, "d", Mode::RWXU).unwrap();
            directory = openat(&directory, "d", DIRECTORY, Mode::empty()).unwrap();
        }
    }

    fn on_small_stack<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
        std::thread::Builder::new().stack_size(192 << 10).spawn(work).unwrap().join().unwrap()
    }

    #[test]
    fn a_deep_tree_is_removed_on_a_small_stack_without_following_symlinks() {
        let (tree, outside) = (tempfile::tempdir().unwrap().keep(), tempfile::tempdir().unwrap());
        std::fs::write(outside.path().join("kept"), "").unwrap();
        std::os::unix::fs::symlink(outside.path(), tree.join("deep-1")).unwrap();
        nest_directories(&tree);
        let path = tree.clone();
        on_small_stack(move || remove_tree(&path)).unwrap();
        assert!(!tree.exists() && outside.path().join("kept").exists());
    }

    #[test]
    fn the_store_removes_deep_trees_after_a_crash_and_after_a_build() {
        let root = tempfile::tempdir().unwrap();
        let (path, leftover) = (root.path().to_owned(), root.path().join("tmp/leftover"));
        std::fs::create_dir_all(&leftover).unwrap();
        nest_directories(&leftover);
        let build = on_small_stack(move || ImageStore::open(&path)).unwrap().build_dir().unwrap();
        nest_directories(build.path());
        on_small_stack(move || drop(build));
        assert_eq!(std::fs::read_dir(root.path().join("tmp")).unwrap().count(), 0);
    }
}
