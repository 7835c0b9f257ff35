//! Finds the local changes that conflict with what containers have written to a volume.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{File, Metadata};
use std::io;
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::path::{Path, PathBuf};

use cluster_archive::inventory::{self, Content, Inventory};
use cluster_paths::{MAX_NAME_BYTES, Policy};
use rustix::fs::OFlags;

use super::open_files::open_for_writing;

/// The endings of the files that SQLite and DuckDB keep beside a database and apply to it.
const JOURNAL_SUFFIXES: [&str; 4] = ["-wal", "-shm", "-journal", ".wal"];

/// Two consecutive uploads to a volume.
pub(super) struct Uploads<'a> {
    /// The volume's directory, to which all paths are relative.
    pub(super) directory: &'a Path,
    pub(super) old: &'a Inventory,
    pub(super) new: &'a Inventory,
    /// The files that containers have written, although they equal the old upload.
    pub(super) written: &'a BTreeSet<PathBuf>,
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

    /// Returns the local changes in and below the directories in which a container has changed an
    /// uploaded file. Such an upload was the start of a database, and is no configuration.
    pub(super) fn changes_to_data(&self) -> io::Result<Vec<PathBuf>> {
        let (changed, mut directories) = (self.unapplied()?, BTreeSet::new());
        let above: BTreeSet<&Path> = changed.iter().flat_map(|path| path.ancestors().skip(1)).collect();
        for (path, item) in self.old.iter().filter(|(_, item)| matches!(item.content, Content::File(_))) {
            let Some(parent) = path.parent().filter(|parent| above.contains(parent) && !directories.contains(parent)) else { continue };
            let current = inventory::item(self.directory, path)?.map(|current| current.content);
            if current.is_some_and(|current| current != item.content && Some(&current) != content(self.new, path)) {
                directories.insert(parent);
            }
        }
        let is_file = |path: &&Path| content(self.new, path).or(content(self.old, path)) != Some(&Content::Directory);
        let is_in_data = |path: &&Path| path.ancestors().any(|directory| directories.contains(directory));
        Ok(changed.iter().copied().filter(is_file).filter(is_in_data).map(Path::to_owned).collect())
    }

    /// Returns the files that were deleted locally, if containers have added data to the mount at `root`.
    /// That data may refer to them, and a checkout often lacks the files that version control ignores.
    pub(super) fn deletions_beside_data(&self, root: &Path) -> io::Result<Vec<PathBuf>> {
        // A file that makes room for another kind of entry is part of an edit.
        let is_replaced =
            |path: &Path| path.ancestors().any(|it| content(self.new, it).is_some_and(|new| it == path || *new != Content::Directory));
        let is_deleted = |path: &&Path| !is_replaced(path) && content(self.old, path) != Some(&Content::Directory);
        let deleted: Vec<PathBuf> = self.unapplied()?.into_iter().filter(is_deleted).map(Path::to_owned).collect();
        let is_data = |path: &Path, metadata: &Metadata| has_content(metadata) && !self.new.contains_key(path) && !is_cache(path);
        Ok(if !deleted.is_empty() && self.has_written(root, is_data)? { deleted } else { Vec::new() })
    }

    /// Returns the local changes to files that a running container has open for writing.
    pub(super) fn changes_to_open_files(&self) -> io::Result<Vec<PathBuf>> {
        Ok(open_for_writing(self.directory, &self.unapplied()?))
    }

    /// Returns an old upload against which all local changes apply, whatever containers have written. A
    /// database that is replaced also loses its journals.
    pub(super) fn yielding(&self) -> io::Result<Inventory> {
        let (mut old, changed) = (self.old.clone(), self.changed());
        let is_database = |path: &&&Path| !JOURNAL_SUFFIXES.iter().any(|suffix| path.as_os_str().as_bytes().ends_with(suffix.as_bytes()));
        let journals = changed.iter().filter(is_database).flat_map(|path| files_of_same_database(path));
        for path in changed.iter().map(PathBuf::from).chain(journals.filter(|journal| !self.new.contains_key(journal))) {
            match inventory::item(self.directory, &path)? {
                Some(current) => old.insert(path, current),
                None => old.remove(&path),
            };
        }
        Ok(old)
    }

    /// Returns the new files if the mount at `root` started without any and containers have filled
    /// it. Such a directory holds data, which a local directory of the same name is unrelated to. Files
    /// that are already equal on both sides are left out.
    pub(super) fn additions_to_data(&self, root: &Path) -> io::Result<Vec<PathBuf>> {
        if has_visible_files(self.old) || !has_visible_files(self.new) || !self.has_written(root, |_, metadata| has_content(metadata))? {
            return Ok(Vec::new());
        }
        let is_file = |path: &&Path| content(self.new, path).is_some_and(|content| *content != Content::Directory);
        Ok(self.unapplied()?.into_iter().filter(is_file).map(Path::to_owned).collect())
    }

    /// Returns the local changes that the volume does not have already.
    pub(super) fn unapplied(&self) -> io::Result<Vec<&Path>> {
        let mut paths = Vec::new();
        for path in self.changed() {
            if inventory::item(self.directory, path)?.map(|item| item.content).as_ref() != content(self.new, path) {
                paths.push(path);
            }
        }
        Ok(paths)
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
        if current.as_ref() != content(self.old, path) || self.written.contains(path) {
            return Ok(true);
        }
        if current == Some(Content::Directory) && self.new.contains_key(path) {
            // A file can replace a directory only if containers have put nothing into it.
            return self.has_written(path, |_, _| true);
        }
        for other in files_of_same_database(path) {
            let current = inventory::item(self.directory, &other)?.map(|item| item.content);
            if self.written.contains(&other) || ![self.old, self.new].iter().any(|upload| content(upload, &other) == current.as_ref()) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns whether there is a matching entry below `root` that no upload has put there. No file is
    /// read, because they may be large.
    fn has_written(&self, root: &Path, matches: impl Fn(&Path, &Metadata) -> bool) -> io::Result<bool> {
        let (volume, mut pending) = (File::open(self.directory)?, vec![root.to_owned()]);
        while let Some(path) = pending.pop() {
            // If it is gone, a running container has removed or replaced it.
            let Some(found) = cluster_paths::find(&volume, &path, OFlags::PATH | OFlags::NOFOLLOW, Policy::NoSymlinks)? else {
                return Ok(true);
            };
            let metadata = found.metadata()?;
            if matches(&path, &metadata) && !self.old.contains_key(&path) {
                return Ok(true);
            }
            if metadata.is_dir() {
                pending.extend(cluster_paths::names(&found)?.iter().map(|name| path.join(name)));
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

/// Returns whether an entry is a file that is not empty. Mount points are empty, so they do not count.
fn has_content(metadata: &Metadata) -> bool {
    !metadata.is_dir() && metadata.len() > 0
}

/// Returns whether a file is one that Python writes beside any source code that it runs.
pub(super) fn is_cache(path: &Path) -> bool {
    path.parent().is_some_and(|parent| parent.ends_with("__pycache__"))
}

fn content<'a>(upload: &'a Inventory, path: &Path) -> Option<&'a Content> {
    upload.get(path).map(|item| &item.content)
}

/// Returns the other names that a database has if `path` is that database or one of its journals.
fn files_of_same_database(path: &Path) -> impl Iterator<Item = PathBuf> {
    let name = path.file_name().unwrap_or_default().as_bytes();
    let database = JOURNAL_SUFFIXES.iter().find_map(|suffix| name.strip_suffix(suffix.as_bytes())).unwrap_or(name);
    let names = [""].into_iter().chain(JOURNAL_SUFFIXES).map(move |suffix| [database, suffix.as_bytes()].concat());
    let others =
        names.filter(move |other| other != name && other.len() <= MAX_NAME_BYTES && ![&b""[..], b".", b".."].contains(&&other[..]));
    others.map(|other| path.with_file_name(OsString::from_vec(other)))
}
