//! Works on a restic repository through `rustic_core`.

mod archive;
mod backend;
mod node;
mod restore;

use std::io;
use std::sync::Arc;

use cluster_api::pb;
use rustic_core::repofile::SnapshotFile;
use rustic_core::{
    ConfigOptions, Credentials, FileType, KeyOptions, OpenStatus, PruneOptions, ReadBackend as _, RepairIndexOptions, RepositoryBackends,
    RepositoryOptions, RusticError, WriteBackend as _,
};

pub(crate) use archive::{Archive, Content, Opener};
pub(crate) use backend::Backend;
pub(crate) use restore::Snapshot;

/// The size of packs. rustic keeps several in memory, so they are smaller than its default.
const PACK_BYTES: u64 = 8 << 20;
/// The start of the snapshot tag that records how the data was captured.
const METHOD_TAG: &str = "method=";

/// One of a job's repositories.
pub(crate) struct Repository {
    backend: Arc<Backend>,
    key: Vec<u8>,
    /// The snapshot to read, or the parent of the next one.
    pub(crate) snapshot: String,
    /// The tags of a new snapshot.
    tags: Vec<String>,
}

impl Repository {
    pub(crate) fn new(backend: Backend, settings: pb::JobRepository) -> Self {
        Self { backend: Arc::new(backend), key: settings.key, snapshot: settings.snapshot, tags: settings.tags }
    }

    fn unopened(&self) -> io::Result<rustic_core::Repository<()>> {
        let backends = RepositoryBackends::new(Arc::clone(&self.backend) as _, None);
        rustic_core::Repository::new(&RepositoryOptions::default().no_cache(true), &backends).map_err(self.explain())
    }

    fn open(&self) -> io::Result<rustic_core::Repository<OpenStatus>> {
        if self.backend.list(FileType::Config).map_err(self.explain())?.is_empty() {
            return Err(io::Error::other(
                "the repository is no longer in the target; if it was deleted on purpose, remove the target and create it again",
            ));
        }
        self.unopened()?.open(&Credentials::Masterkey(serde_json::from_slice(&self.key)?)).map_err(self.explain())
    }

    /// Returns a function that converts rustic's errors to messages for users.
    fn explain(&self) -> impl Fn(Box<RusticError>) -> io::Error {
        |error| {
            io::Error::other(match self.backend.take_failure() {
                Some(reason) => reason,
                None if error.is_code("C002") => "the passphrase does not open the repository that is already there".to_owned(),
                None if error.is_code("C001") => {
                    "a file in the repository is damaged; `restic check --read-data` lists such files".to_owned()
                }
                None => format!("the repository cannot be read, and may be damaged: {}", error.display_log()),
            })
        }
    }

    /// Opens the repository with the passphrase, and returns its key and its snapshots.
    pub(crate) fn unlock(&self, job: &pb::OpenJob) -> io::Result<pb::JobResult> {
        let (unopened, credentials) = (self.unopened()?, Credentials::password(&job.passphrase));
        let opened = match unopened.config_id().map_err(self.explain())? {
            Some(_) => unopened.open(&credentials),
            None if !job.create => return Ok(pb::JobResult::default()),
            None => {
                self.remove_unused_keys()?;
                let mut config = ConfigOptions::default();
                (config.set_datapack_size, config.set_datapack_growfactor) = (Some(bytesize::ByteSize(PACK_BYTES)), Some(0));
                unopened.init(&credentials, &KeyOptions::default().username("cluster".to_owned()).with_created(true), &config)
            }
        };
        let opened = opened.map_err(self.explain())?;
        let snapshots = opened.get_all_snapshots().map_err(self.explain())?;
        Ok(pb::JobResult { key: serde_json::to_vec(&opened.key())?, snapshots: snapshots.iter().map(describe).collect() })
    }

    /// Removes the key of an interrupted creation, which would otherwise be mistaken for the real one.
    fn remove_unused_keys(&self) -> io::Result<()> {
        if !self.backend.list(FileType::Pack).map_err(self.explain())?.is_empty() {
            return Err(io::Error::other("the repository has data but no config file, so it is damaged; use another prefix"));
        }
        let keys = self.backend.list(FileType::Key).map_err(self.explain())?;
        keys.iter().try_for_each(|key| self.backend.remove(FileType::Key, key, false)).map_err(self.explain())
    }

    /// Makes the index agree with the packs that exist.
    pub(crate) fn repair_index(&self) -> io::Result<()> {
        self.open()?.repair_index(&RepairIndexOptions::default(), false).map_err(self.explain())
    }

    /// Deletes snapshots, and all data that the remaining ones do not need.
    pub(crate) fn prune(&self, snapshots: &[String]) -> io::Result<()> {
        let opened = self.open()?;
        for snapshot in snapshots {
            snapshot.parse().and_then(|id| self.backend.remove(FileType::Snapshot, &id, false)).map_err(self.explain())?;
        }
        // The leader holds an exclusive lock, so no backup can come to depend on the deleted data.
        let options = PruneOptions::default().instant_delete(true);
        opened.prune_plan(&options).and_then(|plan| opened.prune(&options, plan)).map_err(self.explain())
    }
}

fn describe(snapshot: &SnapshotFile) -> pb::JobSnapshot {
    let summary = snapshot.summary.as_ref();
    pb::JobSnapshot {
        id: snapshot.id.to_hex().to_string(),
        time_ms: u64::try_from(snapshot.time.timestamp().as_millisecond()).unwrap_or(0),
        cluster: snapshot.hostname.clone(),
        method: snapshot.tags.iter().find_map(|tag| tag.strip_prefix(METHOD_TAG)).unwrap_or_default().to_owned(),
        size: summary.map_or(0, |summary| summary.total_bytes_processed),
        added: summary.map_or(0, |summary| summary.data_added_packed),
        pause_us: 0,
        tags: snapshot.tags.iter().cloned().collect(),
    }
}
