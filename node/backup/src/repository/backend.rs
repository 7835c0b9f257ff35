//! rustic's storage backend. Small files pass through the leader, and packs travel directly to and
//! from the URLs that the leader signs.

use std::collections::{HashMap, VecDeque};
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use cluster_api::pb::{self, RepositoryFile, StorageOperation};
use cluster_backup_store::http::{Http, Request};
use rustic_core::{BytesList, ErrorKind, FileType, Id, ReadBackend, RusticError, RusticResult, WriteBackend};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use crate::leader::Leader;
use crate::lock;

/// The number of packs that are uploaded at the same time.
const MAX_UPLOADS: u32 = 3;
/// The total size of the tree packs that are kept in memory.
const TREE_CACHE_BYTES: usize = 96 << 20;

/// One repository of a job.
pub(crate) struct Backend {
    leader: Arc<Leader>,
    position: u32,
    http: Http,
    runtime: Handle,
    uploads: Arc<Semaphore>,
    /// The snapshots that rustic has written. It writes one even after an error, so they are stored
    /// only by [`Backend::publish`].
    snapshots: Mutex<HashMap<Id, Bytes>>,
    /// The parts of packs that have been downloaded in advance, each with its offset.
    prefetched: Mutex<HashMap<Id, (u64, Bytes)>>,
    /// Whole packs of trees. Each directory has a tree, which would otherwise need a request of its own.
    tree_packs: Mutex<VecDeque<(Id, Bytes)>>,
    /// The reason for the last failed request, which rustic's errors would bury in details.
    failure: Mutex<Option<String>>,
}

impl Backend {
    pub(crate) fn new(leader: Arc<Leader>, position: u32, http: Http, runtime: Handle) -> Self {
        let (snapshots, prefetched, tree_packs, failure) = Default::default();
        Self {
            leader,
            position,
            http,
            runtime,
            uploads: Arc::new(Semaphore::new(MAX_UPLOADS as usize)),
            snapshots,
            prefetched,
            tree_packs,
            failure,
        }
    }

    pub(super) fn leader(&self) -> &Arc<Leader> {
        &self.leader
    }

    pub(super) fn take_failure(&self) -> Option<String> {
        lock(&self.failure).take()
    }

    /// Stores a snapshot that rustic has written, once everything that it refers to is stored.
    pub(super) fn publish(&self, id: &Id) -> io::Result<()> {
        let data = lock(&self.snapshots).remove(id).ok_or(io::ErrorKind::NotFound)?;
        self.put(FileType::Snapshot, id, data)
    }

    /// Downloads a part of a pack with one request, and serves the reads of `work` from it.
    pub(super) fn with_prefetched<T>(&self, pack: &Id, range: Range<u64>, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let data = self.get(FileType::Pack, pack, Some(range.clone()))?;
        lock(&self.prefetched).insert(*pack, (range.start, data));
        let outcome = work();
        lock(&self.prefetched).remove(pack);
        outcome
    }

    /// Returns a pack of trees, which is downloaded when it is first needed.
    fn tree_pack(&self, id: &Id) -> io::Result<Bytes> {
        let mut packs = lock(&self.tree_packs);
        let known = packs.iter().position(|(known, _)| known == id).and_then(|position| packs.remove(position));
        let data = known.map_or_else(|| self.get(FileType::Pack, id, None), |(_, data)| Ok(data))?;
        packs.push_front((*id, data.clone()));
        while packs.iter().map(|(_, data)| data.len()).sum::<usize>() > TREE_CACHE_BYTES {
            packs.pop_back();
        }
        Ok(data)
    }

    fn request(&self, operation: StorageOperation, kind: FileType, id: &Id) -> pb::StorageRequest {
        let name = if kind == FileType::Config { String::new() } else { id.to_hex().to_string() };
        let kind = match kind {
            FileType::Config => RepositoryFile::FileConfig,
            FileType::Key => RepositoryFile::FileKey,
            FileType::Snapshot => RepositoryFile::FileSnapshot,
            FileType::Index => RepositoryFile::FileIndex,
            FileType::Pack => RepositoryFile::FilePack,
        };
        pb::StorageRequest { repository: self.position, operation: operation.into(), kind: kind.into(), name, ..Default::default() }
    }

    /// Returns a URL for a file if it is a pack and the target has URLs.
    fn link(&self, operation: StorageOperation, kind: FileType, id: &Id) -> io::Result<Option<String>> {
        let response = (kind == FileType::Pack).then(|| self.leader.call(self.request(operation, kind, id))).transpose()?;
        Ok(response.map(|response| response.link).filter(|link| !link.is_empty()))
    }

    fn get(&self, kind: FileType, id: &Id, range: Option<Range<u64>>) -> io::Result<Bytes> {
        let data = match self.link(StorageOperation::StorageLinkGet, kind, id)? {
            Some(link) => self.runtime.block_on(self.http.send(&link, &Request::Get(range))).map_err(io::Error::other)?,
            None => {
                let Range { start, end } = range.unwrap_or_default();
                self.leader
                    .call(pb::StorageRequest {
                        offset: start,
                        length: end - start,
                        ..self.request(StorageOperation::StorageGet, kind, id)
                    })?
                    .data
            }
        };
        data.ok_or_else(|| {
            io::Error::other(format!("the file {} is missing from the repository's {} directory", id.to_hex().as_str(), kind.dirname()))
        })
    }

    fn put(&self, kind: FileType, id: &Id, data: Bytes) -> io::Result<()> {
        // No file may refer to a pack whose upload could still fail.
        drop(self.runtime.block_on(self.uploads.acquire_many(MAX_UPLOADS)));
        self.leader.call(pb::StorageRequest { data, ..self.request(StorageOperation::StoragePut, kind, id) }).map(drop)
    }

    fn write(&self, kind: FileType, id: &Id, parts: Vec<Bytes>) -> io::Result<()> {
        if kind == FileType::Snapshot {
            lock(&self.snapshots).insert(*id, parts.concat().into());
            return Ok(());
        }
        let permit = self.runtime.block_on(Arc::clone(&self.uploads).acquire_owned());
        let Some(link) = self.link(StorageOperation::StorageLinkPut, kind, id)? else {
            drop(permit);
            return self.put(kind, id, parts.concat().into());
        };
        let (http, leader) = (self.http.clone(), Arc::clone(&self.leader));
        self.runtime.spawn(async move {
            if let Err(reason) = http.send(&link, &Request::Put(parts)).await {
                leader.finish(Err(io::Error::other(reason)));
            }
            drop(permit);
        });
        Ok(())
    }

    fn remember<T>(&self, outcome: io::Result<T>) -> RusticResult<T> {
        outcome.map_err(|error| {
            *lock(&self.failure) = Some(error.to_string());
            RusticError::with_source(ErrorKind::Backend, "A storage request failed.", error)
        })
    }
}

impl ReadBackend for Backend {
    fn location(&self) -> String {
        format!("repository {}", self.position)
    }

    fn list_with_size(&self, kind: FileType) -> RusticResult<Vec<(Id, u32)>> {
        let files = self.remember(self.leader.call(self.request(StorageOperation::StorageList, kind, &Id::default())))?.files;
        let id = |name: &str| if name.is_empty() { Ok(Id::default()) } else { name.parse() };
        files.iter().map(|(name, size)| Ok((id(name)?, u32::try_from(*size).unwrap_or(u32::MAX)))).collect()
    }

    fn read_full(&self, kind: FileType, id: &Id) -> RusticResult<Bytes> {
        let held = lock(&self.snapshots).get(id).cloned();
        held.map_or_else(|| self.remember(self.get(kind, id, None)), Ok)
    }

    fn read_partial(&self, kind: FileType, id: &Id, is_tree: bool, offset: u32, length: u32) -> RusticResult<Bytes> {
        let within = |(start, data): &(u64, Bytes)| {
            let first = usize::try_from(u64::from(offset).checked_sub(*start)?).ok()?;
            data.get(first..first + length as usize).map(|part| data.slice_ref(part))
        };
        let whole = (is_tree && kind == FileType::Pack).then(|| self.remember(self.tree_pack(id))).transpose()?;
        let prefetched = whole.and_then(|data| within(&(0, data))).or_else(|| lock(&self.prefetched).get(id).and_then(within));
        prefetched.map_or_else(|| self.remember(self.get(kind, id, Some(offset.into()..u64::from(offset) + u64::from(length)))), Ok)
    }

    fn warmup_path(&self, _: FileType, _: &Id) -> String {
        String::new()
    }
}

impl WriteBackend for Backend {
    fn write_bytes(&self, kind: FileType, id: &Id, _: bool, content: BytesList) -> RusticResult<()> {
        // rustic would log some of these errors and continue.
        self.write(kind, id, content.into_vec()).or_else(|error| self.leader.finish(Err(error)))
    }

    fn remove(&self, kind: FileType, id: &Id, _: bool) -> RusticResult<()> {
        self.remember(self.leader.call(self.request(StorageOperation::StorageDelete, kind, id)).map(drop))
    }
}
