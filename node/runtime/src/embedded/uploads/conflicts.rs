//! Finds the local changes that conflict with what containers have written to a volume.

use std::ffi::OsString;
use std::fs::Metadata;
use std::io;
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::path::{Path, PathBuf};

use cluster_archive::inventory::{self, Content, Inventory};

/// The endings of the files that SQLite and DuckDB keep beside a database and apply to it.
const JOURNAL_SUFFIXES: [&str; 4] = ["-wal", "-shm", "-journal", ".wal"];

/// Two consecutive uploads to a volume.
pub(super) struct Uploads<'a> {
    /// The volume's directory, to which all paths are relative.
    pub(super) directory: &'a Path,
    pub(super) old: &'a Inventory,
    pub(super) new: &'a Inventory,
}

impl Uploads<'_> {
    /// Returns the local changes to files that a container has also changed, or whose database a
    /// container has changed.
    pub(super) fn conflicts(&self) -> io::Result<Vec<PathBuf>> {
        let mut conflicts: Vec<PathBuf> = Vec::new();
        for path in self.changed() {
            if !conflicts.last().is_some_and(|parent| path.starts_with(parent)) && self.is_conflict(path)? {
                conflicts.push(path.to_owned());
            }
        }
        Ok(conflicts)
    }

    /// Returns the new files if the mount at `root` started without any and containers have filled
    /// it. Such a directory holds data, which a local directory of the same name is unrelated to. Files
    /// that are already equal on both sides are left out.
    pub(super) fn additions_to_data(&self, root: &Path) -> io::Result<Vec<PathBuf>> {
        // Mount points are empty, so they do not count.
        let has_content = |metadata: &Metadata| !metadata.is_dir() && metadata.len() > 0;
        if has_visible_files(self.old) || !has_visible_files(self.new) || !self.has_written(root, has_content)? {
            return Ok(Vec::new());
        }
        let is_file = |path: &&Path| content(self.new, path).is_some_and(|content| *content != Content::Directory);
        let mut additions = Vec::new();
        for path in self.changed().into_iter().filter(is_file) {
            if inventory::item(self.directory, path)?.map(|item| item.content).as_ref() != content(self.new, path) {
                additions.push(path.to_owned());
            }
        }
        Ok(additions)
    }

    /// Returns the paths that were added, edited or deleted locally, in order.
    fn changed(&self) -> Vec<&Path> {
        let all = self.old.keys().chain(self.new.keys().filter(|path| !self.old.contains_key(*path))).map(PathBuf::as_path);
        let mut changed: Vec<&Path> = all.filter(|path| content(self.old, path) != content(self.new, path)).collect();
        changed.sort();
        changed
    }

    fn is_conflict(&self, path: &Path) -> io::Result<bool> {
        let current = inventory::item(self.directory, path)?.map(|item| item.content);
        if current.as_ref() == content(self.new, path) {
            return Ok(false);
        }
        if current.as_ref() != content(self.old, path) {
            return Ok(true);
        }
        if current == Some(Content::Directory) && self.new.contains_key(path) {
            // A file can replace a directory only if containers have put nothing into it.
            return self.has_written(path, |_| true);
        }
        for other in files_of_same_database(path) {
            let current = inventory::item(self.directory, &other)?.map(|item| item.content);
            if ![self.old, self.new].iter().any(|upload| content(upload, &other) == current.as_ref()) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns whether there is a matching entry below `root` that no upload has put there. No file is
    /// read, because they may be large.
    fn has_written(&self, root: &Path, matches: impl Fn(&Metadata) -> bool) -> io::Result<bool> {
        let mut pending = vec![root.to_owned()];
        while let Some(path) = pending.pop() {
            let metadata = match self.directory.join(&path).symlink_metadata() {
                // A running container has removed it.
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(true),
                metadata => metadata?,
            };
            if matches(&metadata) && !self.old.contains_key(&path) {
                return Ok(true);
            }
            if metadata.is_dir() {
                for entry in self.directory.join(&path).read_dir()? {
                    pending.push(path.join(entry?.file_name()));
                }
            }
        }
        Ok(false)
    }
}

/// Returns whether an upload has more than directories and hidden files such as `.gitkeep`.
pub(super) fn has_visible_files(upload: &Inventory) -> bool {
    let is_hidden = |path: &Path| path.file_name().is_some_and(|name| name.as_bytes().starts_with(b"."));
    upload.iter().any(|(path, item)| item.content != Content::Directory && !is_hidden(path))
}

fn content<'a>(upload: &'a Inventory, path: &Path) -> Option<&'a Content> {
    upload.get(path).map(|item| &item.content)
}

/// Returns the other names that a database has if `path` is that database or one of its journals.
fn files_of_same_database(path: &Path) -> impl Iterator<Item = PathBuf> {
    /// The longest file name that Linux accepts.
    const MAX_NAME_BYTES: usize = 255;
    let name = path.file_name().unwrap_or_default().as_bytes();
    let database = JOURNAL_SUFFIXES.iter().find_map(|suffix| name.strip_suffix(suffix.as_bytes())).unwrap_or(name);
    let names = [""].into_iter().chain(JOURNAL_SUFFIXES).map(move |suffix| [database, suffix.as_bytes()].concat());
    let others =
        names.filter(move |other| other != name && other.len() <= MAX_NAME_BYTES && ![&b""[..], b".", b".."].contains(&&other[..]));
    others.map(|other| path.with_file_name(OsString::from_vec(other)))
}
