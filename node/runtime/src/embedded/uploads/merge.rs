//! Merges an upload into a volume. If any local change conflicts with what a container has written,
//! none is applied, because the files of a database are valid only together. Nothing is deleted from a
//! mount that containers have written to. A user can override both rules for one deploy.
//!
//! Each file is replaced atomically, and the manifest is saved last. A merge that was interrupted
//! can therefore be repeated.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use cluster_archive::inventory::{self, Access, Content, Inventory, Item};
use cluster_types::compose::upload::FILE_NAME;
use rustix::fs::{FlockOperation, flock};

use super::DATA;
use super::conflicts::{Uploads, has_visible_files, is_cache};
use super::manifest::{Manifest, files};
use super::single_file::{is_file_volume, rename_single_file};
use super::source::Source;
use super::tree::Tree;
use crate::record::private_dir;

/// The name under which an upload is unpacked, beside the volume's data.
const STAGING: &str = "incoming";
/// A directory that is created because a mount needs it.
const IMPLICIT_DIRECTORY: Item = Item { content: Content::Directory, access: Access { mode: 0o755, uid: 0, gid: 0 } };

/// The merge of one upload.
pub(super) struct Merge<'a> {
    /// The volume's directory.
    pub(super) directory: &'a Path,
    /// The path of the upload within that directory.
    pub(super) path: PathBuf,
    /// Identifies the mount. Each mount applies an upload once, so that the restart of a service
    /// with older files does not undo what another service has applied since.
    pub(super) user: String,
    pub(super) digest: &'a str,
    /// When the user asked for the local changes to win over those of containers, or zero.
    pub(super) overwrite_ms: u64,
    /// The content, or `None` if the local path does not exist.
    pub(super) source: Option<Source<'a>>,
    /// The content that populated the volume, in case the manifest does not know it.
    pub(super) baseline: Option<Source<'a>>,
}

/// The local changes that a merge has not applied.
#[derive(Default)]
struct Skipped {
    /// Changes that the next container tries again, so that the user can resolve them.
    conflicts: Vec<PathBuf>,
    /// Deleted files that stay in the volume.
    deletions: Vec<PathBuf>,
}

/// What to do with one entry of an upload.
#[derive(Debug, PartialEq, Eq)]
enum Action {
    Nothing,
    SetAccess,
    /// Puts the uploaded entry in place, with this mode and owner if a container has chosen them.
    Replace(Option<Access>),
    Skip,
}

/// Compares an entry as it was uploaded before, as it is now, and as it is uploaded now.
fn decide(old: Option<&Item>, current: Option<&Item>, new: &Item) -> Action {
    let chosen = old.zip(current).filter(|(old, current)| old.access != current.access).map(|(_, current)| current.access);
    match current {
        Some(current) if current.content == new.content && old.is_some() && chosen.is_none() => Action::SetAccess,
        Some(current) if current.content == new.content => Action::Nothing,
        _ if old.is_some_and(|old| old.content == new.content) => Action::Nothing,
        _ if current.map(|item| &item.content) != old.map(|item| &item.content) => Action::Skip,
        Some(Item { content: Content::File(_), .. }) if matches!(new.content, Content::File(_)) => Action::Replace(chosen),
        Some(_) | None => Action::Replace(None),
    }
}

/// Returns whether a container has changed the content of an uploaded file.
pub(super) fn is_changed(directory: &Path, path: &Path) -> io::Result<bool> {
    let lock = File::open(directory)?;
    flock(&lock, FlockOperation::LockShared)?;
    let (manifest, current) = (Manifest::load(directory)?, inventory::item(directory, path)?);
    let differs = |current: Item| manifest.items.get(path).is_none_or(|uploaded| uploaded.content != current.content);
    Ok(current.is_some_and(differs) || manifest.written.contains(path))
}

impl Merge<'_> {
    /// Returns the paths within the upload whose changes conflict with those of a container.
    pub(super) fn run(&self) -> io::Result<Vec<PathBuf>> {
        private_dir(self.directory)?;
        // The launcher and imports take the same lock.
        let tree = Tree(File::open(self.directory)?);
        flock(&tree.0, FlockOperation::LockExclusive)?;
        self.adopt_single_file(&tree)?;
        let mut manifest = self.load_manifest(&tree)?;
        if tree.exists(&self.path) && manifest.has_applied(&self.user, self.digest) && !self.overwrites(&manifest) {
            return Ok(Vec::new());
        }
        let skipped = self.merge(&tree, &mut manifest);
        self.clear_staging()?;
        let Skipped { conflicts, deletions } = skipped?;
        manifest.mounted.insert(self.path.clone());
        if conflicts.is_empty() {
            manifest.set_applied(&self.user, self.digest);
            manifest.settled_ms = manifest.settled_ms.max(self.overwrite_ms);
        }
        tree.sync()?;
        manifest.save(self.directory)?;
        Ok(conflicts.iter().chain(&deletions).filter_map(|path| Some(path.strip_prefix(&self.path).ok()?.to_owned())).collect())
    }

    /// Uses the data that the volume of a single file got from elsewhere, or fails instead of ignoring it.
    fn adopt_single_file(&self, tree: &Tree) -> io::Result<()> {
        let data = Path::new(DATA);
        let lacks_file = is_file_volume(self.directory) && self.path == data.join(FILE_NAME) && !tree.exists(&self.path);
        if !lacks_file || !tree.exists(data) || tree.is_empty_directory(data) || rename_single_file(&self.directory.join(data))? {
            return Ok(());
        }
        let name = self.directory.file_name().unwrap_or_default().display();
        Err(io::Error::other(format!(
            "volume {name} must hold one file, but has several or a directory; stop the service, and import an archive with only that file"
        )))
    }

    fn overwrites(&self, manifest: &Manifest) -> bool {
        self.overwrite_ms > manifest.settled_ms
    }

    fn load_manifest(&self, tree: &Tree) -> io::Result<Manifest> {
        if tree.exists(Path::new(DATA)) {
            return Manifest::load(self.directory);
        }
        let mut manifest = Manifest::default();
        manifest.recorded.insert(DATA.into());
        manifest.save(self.directory).map(|()| manifest)
    }

    fn merge(&self, tree: &Tree, manifest: &mut Manifest) -> io::Result<Skipped> {
        let exists = tree.exists(&self.path);
        let mut needed: Vec<&Path> = self.path.ancestors().filter(|path| !path.as_os_str().is_empty()).collect();
        for path in needed.drain(usize::from(self.source.is_some())..).rev() {
            if tree.create_directory(path, IMPLICIT_DIRECTORY.access)? {
                manifest.items.insert(path.to_owned(), IMPLICIT_DIRECTORY);
            }
        }
        if exists && !manifest.is_recorded(&self.path) && !tree.is_empty_directory(&self.path) {
            // The volume came without a manifest, or is older than those. Without a baseline, every difference
            // from the upload counts as the work of a container.
            let Some(baseline) = self.baseline.as_ref().or(self.source.as_ref()) else { return Ok(Skipped::default()) };
            let items: Inventory = self.stage(baseline)?.into_iter().filter(|(path, _)| !manifest.is_recorded(path)).collect();
            if manifest.is_imported && self.baseline.is_none() {
                manifest.written.extend(files(&items));
            }
            manifest.items.extend(items);
        }
        manifest.recorded.insert(self.path.clone());
        let Some(source) = &self.source else { return Ok(Skipped::default()) };
        let new = self.stage(source)?;
        tree.sync()?;
        self.record_matched_writes(manifest, &new)?;
        let old = Some(manifest.take(&self.path)).filter(|_| exists).unwrap_or_default();
        self.apply(tree, manifest, old, new, exists)
    }

    /// Records the changed files that already have their new content when an upload first arrives. A file that
    /// matches only at a later attempt was put there by an interrupted merge, or to resolve a conflict.
    fn record_matched_writes(&self, manifest: &mut Manifest, new: &Inventory) -> io::Result<()> {
        if manifest.attempted == self.digest {
            return Ok(());
        }
        for (path, item) in new.iter().filter(|(path, item)| matches!(item.content, Content::File(_)) && !is_cache(path)) {
            let is_edited = manifest.items.get(path).is_none_or(|old| old.content != item.content);
            if is_edited && inventory::item(self.directory, path)?.is_some_and(|current| current.content == item.content) {
                manifest.written.insert(path.clone());
            }
        }
        self.digest.clone_into(&mut manifest.attempted);
        manifest.save(self.directory)
    }

    fn apply(&self, tree: &Tree, manifest: &mut Manifest, mut old: Inventory, new: Inventory, exists: bool) -> io::Result<Skipped> {
        let (uploads, mut deletions) =
            (Uploads { directory: self.directory, old: &old, new: &new, written: &manifest.written }, Vec::new());
        let open = uploads.changes_to_open_files()?;
        if !open.is_empty() {
            manifest.items.extend(old);
            return Ok(Skipped { conflicts: open, deletions });
        } else if self.overwrites(manifest) {
            let overwritten = uploads.unapplied()?.into_iter().map(Path::to_owned).collect();
            old = uploads.yielding()?;
            manifest.written = &manifest.written - &overwritten;
        } else if let Some(conflicts) = self.obstacle(manifest, &old, &new, exists)? {
            manifest.items.extend(old);
            return Ok(Skipped { conflicts, deletions });
        } else {
            deletions = uploads.deletions_beside_data(&self.path)?;
            manifest.items.extend(deletions.iter().filter_map(|path| old.remove_entry(path)));
        }
        self.remove_deleted(tree, manifest, &old, &new)?;
        let conflicts = self.apply_changed(tree, &old, &new)?;
        manifest.items.extend(new);
        Ok(Skipped { conflicts, deletions })
    }

    /// Returns the conflicts to report if the volume must stay as it is.
    fn obstacle(&self, manifest: &Manifest, old: &Inventory, new: &Inventory, exists: bool) -> io::Result<Option<Vec<PathBuf>>> {
        if !exists {
            return Ok(None);
        }
        let uploads = Uploads { directory: self.directory, old, new, written: &manifest.written };
        let mut conflicts = uploads.conflicts()?;
        if conflicts.is_empty() {
            conflicts = uploads.changes_to_data()?;
        }
        if conflicts.is_empty() && manifest.mounted.contains(&self.path) {
            conflicts = uploads.additions_to_data(&self.path)?;
        }
        // A fresh checkout has only an empty stand-in for a directory of data, which needs no warning.
        let is_stand_in = has_visible_files(old) && !has_visible_files(new);
        Ok((!conflicts.is_empty()).then(|| if is_stand_in { Vec::new() } else { conflicts }))
    }

    /// Removes what is no longer uploaded, unless a container has changed it or has it mounted.
    fn remove_deleted(&self, tree: &Tree, manifest: &mut Manifest, old: &Inventory, new: &Inventory) -> io::Result<()> {
        for (path, item) in old.iter().rev().filter(|(path, _)| !new.contains_key(*path)) {
            let is_unchanged = inventory::item(self.directory, path)?.is_some_and(|current| current.content == item.content);
            if is_unchanged && (manifest.mounted.contains(path) || !tree.remove(path, item.content == Content::Directory)?) {
                manifest.items.insert(path.clone(), item.clone());
            }
        }
        Ok(())
    }

    fn apply_changed(&self, tree: &Tree, old: &Inventory, new: &Inventory) -> io::Result<Vec<PathBuf>> {
        // `done` is the last entry that was moved or skipped together with its contents.
        let (mut skipped, mut done) = (Vec::new(), None);
        for (path, item) in new.iter().filter(|(path, item)| old.get(*path) != Some(item)) {
            if done.is_some_and(|done| path.starts_with(done)) {
                continue;
            }
            let current = inventory::item(self.directory, path)?;
            let is_applied = match decide(old.get(path), current.as_ref(), item) {
                Action::Nothing => continue,
                Action::SetAccess => {
                    tree.set_access(path, item.access)?;
                    continue;
                }
                Action::Replace(access) => self.replace(tree, path, current.as_ref(), item, access)?,
                Action::Skip => false,
            };
            done = Some(path);
            skipped.extend((!is_applied).then(|| path.clone()));
        }
        Ok(skipped)
    }

    fn replace(&self, tree: &Tree, path: &Path, current: Option<&Item>, new: &Item, access: Option<Access>) -> io::Result<bool> {
        let staged: PathBuf = self.directory.join(STAGING).iter().chain(path.strip_prefix(&self.path).unwrap_or(path)).collect();
        if let Some(access) = access {
            super::source::set_access(&staged, access)?;
        }
        // A rename cannot replace a file with a directory, or a directory with a file.
        let was_directory = current.map(|current| current.content == Content::Directory);
        if let Some(was_directory) = was_directory.filter(|was| *was != (new.content == Content::Directory))
            && !tree.remove(path, was_directory)?
        {
            return Ok(false);
        }
        tree.move_in(&staged, path, current.is_some())
    }

    /// Unpacks `source`, and returns its entries under the paths that they have in the volume.
    fn stage(&self, source: &Source<'_>) -> io::Result<Inventory> {
        let staging = self.directory.join(STAGING);
        self.clear_staging()?;
        source.write(&staging)?;
        let items = inventory::inventory(&staging)?.into_iter();
        Ok(items.map(|(path, item)| (self.path.iter().chain(&path).collect(), item)).collect())
    }

    fn clear_staging(&self) -> io::Result<()> {
        let staging = self.directory.join(STAGING);
        match fs::symlink_metadata(&staging) {
            Ok(metadata) if metadata.is_dir() => crate::remove_tree(&staging),
            Ok(_) => fs::remove_file(&staging),
            Err(_) => Ok(()),
        }
    }
}
