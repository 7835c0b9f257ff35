//! Writes snapshots.
//!
//! rustic logs a file that it cannot read and saves the snapshot without it. Here, such a file fails
//! the job, and a snapshot is stored only after its files have been counted.

use std::collections::HashMap;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use cluster_api::pb;
use cluster_types::backup::CaptureMethod;
use jiff::tz::TimeZone;
use rustic_core::repofile::SnapshotFile;
use rustic_core::{
    BackupOptions, ErrorKind, IndexedIdsStatus, LsOptions, ReadSource, ReadSourceEntry, ReadSourceOpen, RusticError, RusticResult,
};

use super::node::{to_entry, to_node};
use super::{METHOD_TAG, Repository, describe};
use crate::leader::Leader;
use crate::tree::{Entry, Stamp};

/// Opens the content of a file, or returns `None` to leave the file out.
pub(crate) type Opener = Arc<dyn Fn(&Entry) -> io::Result<Option<Box<dyn Read + Send>>> + Send + Sync>;

/// The content of a snapshot.
pub(crate) struct Content {
    /// The absolute path of the root entry in the snapshot.
    pub(crate) root: PathBuf,
    /// The entries, sorted by path. If the last one has an absolute path, it is stored beside the root.
    pub(crate) entries: Vec<Entry>,
    pub(crate) open: Opener,
}

/// A repository that is open for a backup.
pub(crate) struct Archive<'a> {
    repository: &'a Repository,
    indexed: rustic_core::Repository<IndexedIdsStatus>,
    /// The snapshot whose unchanged files are not read again.
    parent: Option<SnapshotFile>,
    /// The number of bytes that have been added before the snapshot.
    preloaded: u64,
}

impl<'a> Archive<'a> {
    pub(crate) fn open(repository: &'a Repository) -> io::Result<Self> {
        let indexed = repository.open()?.to_indexed_ids().map_err(repository.explain())?;
        // Without its parent, a backup only takes longer.
        let parent = Some(&repository.snapshot).filter(|id| !id.is_empty()).and_then(|id| indexed.get_snapshots(&[id]).ok()?.pop());
        repository.backend.take_failure();
        Ok(Self { repository, indexed, parent, preloaded: 0 })
    }

    /// Returns the files below `root` whose content the parent snapshot has.
    pub(crate) fn stored_files(&self, root: &Path) -> io::Result<HashMap<PathBuf, Stamp>> {
        let Some(parent) = &self.parent else { return Ok(HashMap::new()) };
        let list = || -> RusticResult<HashMap<PathBuf, Stamp>> {
            let nodes = self.indexed.ls(&self.indexed.node_from_path(parent.tree, root)?, &LsOptions::default())?;
            let files = nodes.filter(|found| !found.as_ref().is_ok_and(|(_, node)| !node.is_file()));
            files.map(|found| found.map(|(path, node)| to_entry(path, &node)).map(|entry| (entry.path, entry.stamp))).collect()
        };
        list().map_err(self.repository.explain())
    }

    /// Stores the content's data without a snapshot. The next snapshot need not read it again.
    pub(crate) fn preload(&mut self, content: Content) -> io::Result<()> {
        let parent = self.write(content, SnapshotFile::default())?;
        (self.preloaded, self.parent) = (self.preloaded + describe(&parent).added, Some(parent));
        self.indexed = self.repository.open()?.to_indexed_ids().map_err(self.repository.explain())?;
        Ok(())
    }

    /// Stores a snapshot.
    pub(crate) fn store(self, content: Content, job: &pb::StoreJob, method: CaptureMethod) -> io::Result<pb::JobSnapshot> {
        let time = jiff::Timestamp::from_millisecond(job.time_ms.cast_signed()).map_err(io::Error::other)?.to_zoned(TimeZone::UTC);
        let program_version = concat!("cluster ", env!("CARGO_PKG_VERSION")).to_owned();
        let mut snapshot = SnapshotFile { time, program_version, hostname: job.cluster.clone(), ..SnapshotFile::default() };
        snapshot.tags.add(format!("{METHOD_TAG}{}", method.as_str()));
        self.repository.tags.iter().for_each(|tag| snapshot.tags.add(tag.clone()));
        let snapshot = self.write(content, snapshot)?;
        self.repository.backend.publish(&snapshot.id)?;
        let described = describe(&snapshot);
        Ok(pb::JobSnapshot { added: described.added + self.preloaded, ..described })
    }

    fn write(&self, content: Content, snapshot: SnapshotFile) -> io::Result<SnapshotFile> {
        let mut options = BackupOptions::default();
        options.no_scan = true;
        options.parent_opts.parents = self.parent.iter().map(|parent| parent.id.to_hex().to_string()).collect();
        options.parent_opts.force = self.parent.is_none();
        // Despite its name, this makes rustic compare inode numbers.
        options.parent_opts.ignore_inode = true;
        let beside = content.entries.last().map(|entry| entry.path.clone()).filter(|path| path.is_absolute());
        let roots: Vec<PathBuf> = [content.root.clone()].into_iter().chain(beside).collect();
        let expected = content.entries.iter().filter(|entry| !entry.is_directory()).count();
        let source =
            Source(Arc::new(Shared { content, leader: Arc::clone(self.repository.backend.leader()), left_out: AtomicU64::new(0) }));
        let snapshot = self.indexed.archive(&options, &source, snapshot, &roots).map_err(self.repository.explain())?;
        let stored = snapshot.summary.as_ref().map_or(0, |summary| summary.total_files_processed) + source.0.left_out.load(Relaxed);
        if stored != expected as u64 {
            return Err(io::Error::other(format!("only {stored} of {expected} files could be stored")));
        }
        Ok(snapshot)
    }
}

struct Shared {
    content: Content,
    leader: Arc<Leader>,
    left_out: AtomicU64,
}

struct Source(Arc<Shared>);

/// The file at a position in the content.
struct Unopened(Arc<Shared>, usize);

/// A file that is being read, with the reader of its content.
struct Opened(Unopened, Box<dyn Read + Send>);

impl ReadSource for Source {
    type Open = Unopened;
    type Iter = Box<dyn Iterator<Item = RusticResult<ReadSourceEntry<Unopened>>> + Send>;

    fn size(&self) -> RusticResult<Option<u64>> {
        Ok(None)
    }

    fn entries(&self) -> Self::Iter {
        let shared = Arc::clone(&self.0);
        Box::new((0..shared.content.entries.len()).map(move |position| {
            let entry = &shared.content.entries[position];
            let path: PathBuf = shared.content.root.components().chain(entry.path.components()).collect();
            let node = to_node(path.file_name().unwrap_or_default(), entry);
            Ok(ReadSourceEntry { path, node, open: Some(Unopened(Arc::clone(&shared), position)) })
        }))
    }
}

impl Unopened {
    fn fail(&self, error: io::Error) -> ! {
        let path = &self.0.content.entries[self.1].path;
        let is_named = path.as_os_str().is_empty() || error.to_string().contains(&*path.to_string_lossy());
        self.0.leader.finish(Err(if is_named { error } else { crate::context(format!("cannot read {path:?}"))(error) }))
    }
}

impl ReadSourceOpen for Unopened {
    type Reader = Opened;

    fn open(self) -> RusticResult<Opened> {
        match (self.0.content.open)(&self.0.content.entries[self.1]) {
            Ok(Some(reader)) => Ok(Opened(self, reader)),
            Ok(None) => {
                self.0.left_out.fetch_add(1, Relaxed);
                Err(RusticError::new(ErrorKind::InputOutput, "The file no longer exists."))
            }
            Err(error) => self.fail(error),
        }
    }
}

impl Read for Opened {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        // rustic's chunker reads 4 KiB at a time, and shrinks its buffer for good after a short read.
        let mut filled = 0;
        while filled < buffer.len() {
            match self.1.read(&mut buffer[filled..]) {
                Ok(0) => break,
                Ok(length) => filled += length,
                Err(error) => self.0.fail(error),
            }
        }
        self.0.0.leader.advance(filled);
        Ok(filled)
    }
}
