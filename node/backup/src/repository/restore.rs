//! Reads snapshots.
//!
//! A restore downloads each pack once and writes its blobs wherever they belong, so its speed does not
//! depend on the sizes of the files, and its memory use does not depend on the size of the data.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use cluster_backup_store::sha256;
use cluster_paths::{Policy, lstat, open, open_parent};
use rustic_core::repofile::{BlobType, Node};
use rustic_core::{DataId, Id, IndexedFullStatus, TreeId};
use rustix::fs::{Advice, CWD, FileType, OFlags, RenameFlags, fadvise, renameat_with};

use super::Repository;
use super::node::to_entry;
use crate::limits::{check_space, in_parallel};
use crate::tree::{TreeWriter, patch, read_block, write_sparse};

/// The deepest tree that is restored. The kernel's limit for paths allows no deeper one.
const MAX_DEPTH: usize = 2_048;
/// The size from which a restored file is not kept in the page cache.
const UNCACHED_FILE_BYTES: u64 = 8 << 20;

/// A snapshot that is open for reading.
pub(crate) struct Snapshot<'a> {
    repository: &'a Repository,
    indexed: rustic_core::Repository<IndexedFullStatus>,
    tree: TreeId,
    /// The total size of the files.
    pub(crate) size: u64,
}

/// Where the blobs of one pack belong: by offset in the pack, each blob's ID, its stored length, and
/// the file numbers and offsets that it is written to.
type PackPlan = BTreeMap<u32, (DataId, u32, Vec<(usize, u64)>)>;

/// The content that a restore must write.
#[derive(Default)]
struct Plan {
    files: Vec<PlannedFile>,
    packs: BTreeMap<Id, PackPlan>,
    bytes: u64,
}

/// A file whose content must be written.
struct PlannedFile {
    /// The path within the tree.
    path: PathBuf,
    size: u64,
    /// Whether the file is created together with its only blob, so that the download does not wait for
    /// the creation of many small files.
    is_deferred: bool,
}

impl<'a> Snapshot<'a> {
    pub(crate) fn open(repository: &'a Repository) -> io::Result<Self> {
        let indexed = repository.open()?.to_indexed().map_err(repository.explain())?;
        let snapshot = indexed.get_snapshots(&[&repository.snapshot]).map_err(repository.explain())?.pop();
        let snapshot = snapshot.ok_or(io::ErrorKind::NotFound)?;
        Ok(Self { repository, tree: snapshot.tree, size: super::describe(&snapshot).size, indexed })
    }

    /// Returns the entries of a directory, or of the snapshot itself.
    pub(crate) fn children(&self, directory: Option<&Node>) -> io::Result<Vec<Node>> {
        let Some(tree) = directory.map_or(Some(self.tree), |directory| directory.subtree) else { return Ok(Vec::new()) };
        Ok(self.indexed.get_tree(&tree).map_err(self.repository.explain())?.nodes)
    }

    /// Returns the snapshot's only top-level entry, apart from the record of uploads.
    pub(crate) fn root(&self) -> io::Result<Node> {
        let mut nodes = self.children(None)?;
        nodes.retain(|node| node.name != cluster_runtime::UPLOAD_RECORD);
        nodes
            .pop()
            .filter(|_| nodes.is_empty())
            .ok_or_else(|| io::Error::other("the snapshot was not made by cluster; restore it with restic"))
    }

    /// Passes the content of a file to `write`, in order.
    pub(crate) fn read(&self, file: &Node, mut write: impl FnMut(Bytes) -> io::Result<()>) -> io::Result<()> {
        for id in file.content.iter().flatten() {
            let data = self.blob(id)?;
            self.repository.backend.leader().advance(data.len());
            write(data)?;
        }
        Ok(())
    }

    /// Restores the snapshot as the directory `destination`. A dump becomes a file in that directory.
    /// The files of an `earlier` attempt are moved there, and only what they lack is downloaded.
    pub(crate) fn restore(&self, destination: &Path, earlier: Option<&Path>) -> io::Result<()> {
        let (root, mut plan, mut writer) = (self.root()?, Plan::default(), TreeWriter::new(destination.to_owned()));
        let mut pending = vec![(if root.is_dir() { PathBuf::new() } else { root.name().into_owned().into() }, root.clone())];
        if !root.is_dir() {
            writer.add(crate::tree::Entry::private("", FileType::Directory), |_| Ok(()))?;
        }
        let earlier = earlier.and_then(|earlier| File::open(earlier).ok());
        if earlier.is_some() {
            self.repository.backend.leader().begin("checking the data of the interrupted restore", self.size);
        }
        while let Some((path, node)) = pending.pop() {
            if path.components().count() > MAX_DEPTH {
                return Err(io::Error::other(format!("the snapshot has more than {MAX_DEPTH} levels of directories")));
            }
            let children = if node.is_dir() { self.children(Some(&node))? } else { Vec::new() };
            pending.extend(children.into_iter().rev().map(|child| (path.join(child.name()), child)));
            writer.add(to_entry(path.clone(), &node), |place| self.plan_file(&mut plan, path, place, &node, earlier.as_ref()))?;
        }
        self.repository.backend.leader().begin("downloading the data", plan.bytes);
        let (packs, tree) = (Vec::from_iter(&plan.packs), File::open(destination)?);
        in_parallel(&packs, |(pack, blobs)| self.write_pack(pack, blobs, &plan.files, &tree, destination))?;
        writer.finish()
    }

    /// Adds the content of a file to the plan, and creates the file at `place` unless that can be
    /// deferred.
    fn plan_file(&self, plan: &mut Plan, path: PathBuf, place: &Path, node: &Node, earlier: Option<&File>) -> io::Result<()> {
        let is_moved = earlier.is_some_and(|earlier| take_file(earlier, &path, place));
        let kept = is_moved.then(|| File::options().read(true).write(true).open(place)).transpose()?;
        let mut size = 0;
        for id in node.content.iter().flatten() {
            let found = self.indexed.get_index_entry(id).map_err(|_| io::Error::other("a part of it is missing from the repository"))?;
            if !kept.as_ref().map_or(Ok(false), |file| self.has_blob(file, size, found.data_length(), id))? {
                let blobs = plan.packs.entry(*found.pack).or_default();
                blobs.entry(found.location.offset).or_insert((*id, found.location.length, Vec::new())).2.push((plan.files.len(), size));
                plan.bytes += u64::from(found.data_length());
            }
            size += u64::from(found.data_length());
        }
        kept.map_or(Ok(()), |file| file.set_len(size))?;
        let is_deferred = !is_moved && node.meta.links <= 1 && node.content.as_ref().is_some_and(|blobs| blobs.len() == 1);
        plan.files.push(PlannedFile { path, size, is_deferred });
        if is_deferred || is_moved { Ok(()) } else { File::create_new(place).map(drop) }
    }

    /// Returns whether a file has a blob at `offset`. Otherwise that part is cleared, because a restore
    /// does not write zeros.
    fn has_blob(&self, file: &File, offset: u64, length: u32, id: &DataId) -> io::Result<bool> {
        let mut data = vec![0; length as usize];
        read_block(file, offset, &mut data)?;
        self.repository.backend.leader().advance(data.len());
        if Id::new(sha256(&data)) == **id {
            return Ok(true);
        }
        patch(file, offset, &vec![0; data.len()], &mut data).map(|()| false)
    }

    fn write_pack(&self, pack: &Id, blobs: &PackPlan, files: &[PlannedFile], tree: &File, destination: &Path) -> io::Result<()> {
        let (Some((start, _)), Some((last, (_, length, _)))) = (blobs.first_key_value(), blobs.last_key_value()) else { return Ok(()) };
        let backend = &self.repository.backend;
        backend.with_prefetched(pack, u64::from(*start)..u64::from(*last) + u64::from(*length), || {
            for (id, _, places) in blobs.values() {
                let data = self.blob(id)?;
                for (file, offset) in places {
                    check_space(destination, data.len() as u64)?;
                    write_blob(tree, &files[*file], *offset, &data)?;
                    backend.leader().advance(data.len());
                }
            }
            Ok(())
        })?;
        let written = BTreeSet::from_iter(blobs.values().flat_map(|(_, _, places)| places).map(|(file, _)| *file));
        for PlannedFile { path, .. } in written.into_iter().map(|file| &files[file]).filter(|file| file.size >= UNCACHED_FILE_BYTES) {
            // The disk starts to write during the download, and the services keep their cached data.
            let _ = fadvise(open(tree, path, OFlags::RDONLY, Policy::AnyLength)?, 0, None, Advice::DontNeed);
        }
        Ok(())
    }

    /// Returns a blob, after checking that it has the content that its ID stands for.
    fn blob(&self, id: &DataId) -> io::Result<Bytes> {
        let data = self.indexed.cat_blob(BlobType::Data, id.to_hex().as_str()).ok();
        data.filter(|data| Id::new(sha256(data)) == **id).ok_or_else(|| {
            let pack = self.indexed.get_index_entry(id).map(|found| found.pack.to_hex().to_string());
            io::Error::other(match (self.repository.backend.take_failure(), pack) {
                (Some(reason), _) => reason,
                (None, Ok(pack)) => format!("pack {pack} is damaged; run `restic repair packs {pack}` on the repository, so that the next backup stores its data again"),
                (None, Err(_)) => "a part of a file is missing from the repository".to_owned(),
            })
        })
    }
}

/// Moves a file of an earlier attempt to `place`, and returns whether there was one. A forged
/// snapshot can have left a symlink under the file's name.
fn take_file(earlier: &File, path: &Path, place: &Path) -> bool {
    open_parent(earlier, path, Policy::AnyLength).is_ok_and(|(parent, name)| {
        let is_file = lstat(&parent, name).ok().flatten().is_some_and(|stat| FileType::from_raw_mode(stat.st_mode).is_file());
        is_file && renameat_with(&parent, name, CWD, place, RenameFlags::NOREPLACE).is_ok()
    })
}

fn write_blob(tree: &File, PlannedFile { path, size, is_deferred }: &PlannedFile, offset: u64, data: &[u8]) -> io::Result<()> {
    let create = if *is_deferred { OFlags::CREATE | OFlags::EXCL } else { OFlags::empty() };
    let file = File::from(open(tree, path, OFlags::WRONLY | create, Policy::AnyLength)?);
    write_sparse(&file, offset, data)?;
    // Zeros at the end of a file may not have been written.
    if offset + data.len() as u64 == *size && data.ends_with(&[0]) { file.set_len(*size) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn only_regular_files_inside_an_earlier_attempt_are_reused() {
        let [earlier, outside, tree] = [(); 3].map(|()| tempfile::tempdir().unwrap());
        [&earlier, &outside].iter().for_each(|directory| fs::write(directory.path().join("file"), "").unwrap());
        symlink(outside.path().join("file"), earlier.path().join("link")).unwrap();
        symlink(outside.path(), earlier.path().join("out")).unwrap();
        let take = |path: &str| take_file(&File::open(earlier.path()).unwrap(), Path::new(path), &tree.path().join("taken"));
        assert_eq!(["link", "out/file", "none", "file"].map(take), [false, false, false, true]);
    }
}
