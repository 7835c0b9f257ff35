//! Opens repositories for reading and for writing, and keeps their records.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster_api::pb::RepositoryFile;
use cluster_api::pb::backup_job::What;
use cluster_api::status::code;
use cluster_api::{ApiError, pb};
use cluster_backup_store::{Access, Grant, Process, RepositoryLock, S3Store, Store};
use cluster_decide::queries::backups::recovery;
use cluster_decide::queries::ownership::labels_of_backups;
use cluster_decide::storage::backup::reverts::notice_newer_backups;
use cluster_decide::storage::backup::{complete_list, detect_missed_shrink, is_known};
use cluster_state::View;
use cluster_types::backup::{
    BackupRecord, BackupTarget, CaptureMethod, FailureReason, INCARNATION_TAG, Operation, Repository, RepositoryStep, Subject,
};
use cluster_types::{Author, Change, Meta, Named, NamedContent, NamedId, NamedKind, NamedStep, NodeId, Object, Timestamp};
use futures::FutureExt as _;
use tokio::sync::{OwnedMutexGuard, OwnedRwLockReadGuard};

use super::run::Run;
use super::{failed, hosts, owner};
use crate::control::backup_process;
use crate::core::require_cluster;

/// The starts of the snapshot tags that record the ID and the generation of a volume.
const VOLUME_TAG: &str = "volume=";
const GENERATION_TAG: &str = "generation=";

/// Identifies a repository.
#[derive(Debug, Clone)]
pub(super) struct Location {
    pub(super) target: NamedId,
    pub(super) subject: Subject,
}

/// A repository whose files the leader can reach, and whose key it has.
pub(super) struct Opened {
    pub(super) store: Arc<dyn Store>,
    key: Vec<u8>,
    ca_certificates: String,
    /// The tags of the snapshots that are written to it.
    pub(super) tags: Vec<String>,
}

/// A repository from which no backup is deleted while this value exists.
pub(super) struct Reader {
    pub(super) opened: Opened,
    _guard: OwnedRwLockReadGuard<()>,
}

/// A repository that only the owner of this value changes.
pub(super) struct Writer {
    pub(super) location: Location,
    pub(super) opened: Opened,
    pub(super) lock: RepositoryLock,
    /// Whether a backup must not take unchanged files from an earlier one.
    pub(super) reads_everything: bool,
    pub(super) guard: OwnedMutexGuard<()>,
}

impl Location {
    /// Returns the name of the record, which is also the key of the locks.
    pub(super) fn name(&self) -> String {
        self.subject.record_name(self.target)
    }

    /// Returns the target's name and settings.
    pub(super) fn target<'v>(&self, view: &'v View) -> Result<(&'v str, &'v BackupTarget), ApiError> {
        let found = view.named(self.target).and_then(|named| Some((named.name.as_str(), named.content.backup_target()?)));
        found.ok_or_else(|| failed("the backup target was removed"))
    }

    /// Returns the volume that is backed up to the repository, if it exists.
    pub(super) fn volume<'v>(&self, view: &'v View) -> Option<&'v Arc<Named>> {
        if let Subject::Volume(key) = &self.subject { view.named_by_name(NamedKind::Volume, key) } else { None }
    }

    /// Returns the record, which is empty if the state has none.
    pub(super) fn record(&self, view: &View) -> Repository {
        let found = cluster_decide::queries::backups::repository(view, self.target, &self.subject);
        found.cloned().unwrap_or_else(|| Repository::new(self.target, self.subject.clone()))
    }

    /// Returns the changes that apply a step to the record, which is created first if necessary.
    pub(super) fn changes(&self, view: &View, step: RepositoryStep) -> Result<Vec<Change>, ApiError> {
        self.changes_for(view, [step])
    }

    fn changes_for(&self, view: &View, steps: impl IntoIterator<Item = RepositoryStep>) -> Result<Vec<Change>, ApiError> {
        self.target(view)?;
        let existing = view.named_by_name(NamedKind::BackupRepository, &self.name());
        let id = existing.map_or_else(|| NamedId::from_bits(rand::random()), |record| record.id);
        let mut changes = Vec::from_iter(steps.into_iter().map(|step| Change::Named(id, NamedStep::Repository(step))));
        if existing.is_none() && !changes.is_empty() {
            let stored = self.record(view);
            let labels = if let Subject::Volume(key) = &stored.subject { labels_of_backups(view, key) } else { BTreeMap::new() };
            let content = NamedContent::BackupRepository(Box::new(stored));
            let record = Named { meta: Meta::default(), id, name: self.name(), labels, author: Author::default(), content };
            changes.insert(0, Change::Create(Object::Named(Arc::new(record))));
        }
        Ok(changes)
    }

    /// Applies a step to the record.
    pub(super) async fn step(&self, run: &Run, step: RepositoryStep) -> Result<(), ApiError> {
        run.propose(self.changes(&run.view(), step)?).await.map(drop)
    }

    /// Records the failure of an operation, and passes its outcome on.
    pub(super) async fn record_failure<T>(&self, run: &Run, operation: Operation, outcome: Result<T, ApiError>) -> Result<T, ApiError> {
        // After an election, the work is still due and the new leader repeats it.
        if let Err(error) = &outcome
            && ![code::NO_LEADER, code::TIMEOUT].contains(&&*error.code)
        {
            let text = error.hint.iter().fold(error.message.clone(), |text, hint| format!("{text}; {hint}"));
            let reason = FailureReason { text, output: error.output.to_string() };
            tracing::warn!(subject = %self.subject, %reason, "a {} failed", operation.noun());
            // If this fails too, the operation is still due and is attempted again.
            let _ = self.step(run, RepositoryStep::Failed(operation, reason)).await;
        }
        outcome
    }

    /// Reads the list of backups from the repository, if it exists and the record may lack some. Until a
    /// recovery is confirmed, the old cluster can add backups to a bucket.
    pub(super) async fn discover(&self, run: &Run) -> Result<(), ApiError> {
        let is_shared = self.target(&run.view()).is_ok_and(|(_, target)| target.bucket.is_some()) && recovery(&run.view()).is_some();
        let is_current = || self.record(&run.view()).key.is_some() && !is_shared;
        if is_current() {
            return Ok(());
        }
        let _guard = run.control.backups.writers.get(self.name()).lock_owned().await;
        let store = match self.bucket(&run.view())? {
            Some(store) => store,
            None if self.record(&run.view()).holders.is_empty() => return Ok(()),
            None => hosts::connect(run, self).await?,
        };
        if is_current() || store.list(RepositoryFile::FileConfig).await.map_err(failed)?.is_empty() {
            Ok(())
        } else {
            self.read_list(run, store).await.map(drop)
        }
    }

    /// Opens a repository that has backups.
    pub(super) async fn read(&self, run: &Run) -> Result<Reader, ApiError> {
        let guard = run.control.backups.readers.get(self.name()).read_owned().await;
        let store = match self.bucket(&run.view())? {
            Some(store) => store,
            None => hosts::connect(run, self).await?,
        };
        Ok(Reader { opened: self.open(run, store).await?, _guard: guard })
    }

    /// Opens and locks the repository, creating it if necessary.
    pub(super) async fn write(&self, run: &Run, is_exclusive: bool) -> Result<Writer, ApiError> {
        let turn = run.control.backups.writers.get(self.name());
        if turn.try_lock().is_err() {
            run.activity(format!("waiting for another operation on the backups of {}", self.subject));
        }
        let guard = turn.lock_owned().await;
        let store = match self.bucket(&run.view())? {
            Some(store) => store,
            None => hosts::prepare(run, self).await?,
        };
        let view = run.view();
        owner::check(&view, self.target(&view)?.1).await?;
        let opened = Opened { tags: self.tags(&view)?, ..self.open(run, store).await? };
        let lock = RepositoryLock::acquire(Arc::clone(&opened.store), &opened.key, &lock_owner(&run.view())?, is_exclusive).await;
        let lock = lock.map_err(|error| failed(format!("{}: {error}", self.subject.path())))?;
        Ok(Writer { location: self.clone(), opened, lock, reads_everything: false, guard })
    }

    /// Returns the tags that say whose data a new snapshot holds.
    fn tags(&self, view: &View) -> Result<Vec<String>, ApiError> {
        let mut tags = vec![format!("{INCARNATION_TAG}{}", require_cluster(view)?.incarnation)];
        if let Some(named) = self.volume(view) {
            tags.push(format!("{VOLUME_TAG}{}", named.id));
            tags.extend(named.content.volume().and_then(|volume| volume.generation).map(|it| format!("{GENERATION_TAG}{it}")));
        }
        Ok(tags)
    }

    fn bucket(&self, view: &View) -> Result<Option<Arc<dyn Store>>, ApiError> {
        Ok(bucket_store(self.target(view)?.1, &self.subject)?.map(|store| Arc::new(store) as _))
    }

    async fn open(&self, run: &Run, store: Arc<dyn Store>) -> Result<Opened, ApiError> {
        let view = run.view();
        let target = self.target(&view)?.1;
        let key = match self.record(&view).key {
            Some(key) => key.bytes().to_vec(),
            None => self.read_list(run, Arc::clone(&store)).await?,
        };
        Ok(Opened { store, key, ca_certificates: ca_certificates(target), tags: Vec::new() })
    }

    /// Opens the repository with the passphrase, records its backups, and returns its key.
    pub(super) async fn read_list(&self, run: &Run, store: Arc<dyn Store>) -> Result<Vec<u8>, ApiError> {
        let pb::JobResult { key, mut snapshots } = unlock(run, self.target(&run.view())?.1, store, true).await?;
        let view = run.view();
        let (stored, own) = (self.record(&view), require_cluster(&view)?.incarnation);
        // If this cluster has stored a snapshot without recording it, that backup has failed or was pruned.
        snapshots.retain(|snapshot| stored.key.is_none() || incarnation(snapshot) != own || is_known(&stored, &snapshot.id));
        let listed = Vec::from_iter(snapshots.iter().map(backup_record));
        let authored = Vec::from_iter(snapshots.iter().map(incarnation).zip(listed.iter().cloned()));
        let shrink = self.volume(&view).and_then(|volume| detect_missed_shrink(&stored, volume, &listed));
        let opened = RepositoryStep::Opened(key.clone().into(), complete_list(&view, &stored, listed));
        let mut changes = self.changes_for(&view, [opened].into_iter().chain(shrink))?;
        changes.extend(notice_newer_backups(&view, &stored, &authored));
        run.propose(changes).await?;
        Ok(key)
    }
}

/// Returns the store of a repository, unless the target is the cluster's hosts.
pub(super) fn bucket_store(target: &BackupTarget, subject: &Subject) -> Result<Option<S3Store>, ApiError> {
    target.bucket.as_ref().map(|bucket| S3Store::new(bucket, &subject.path())).transpose().map_err(failed)
}

/// Returns the name in this cluster's lock files. A recovered cluster has another name, so that it
/// respects the locks of the original.
pub(super) fn lock_owner(view: &View) -> Result<String, ApiError> {
    require_cluster(view).map(|cluster| format!("cluster-{}-{}", cluster.id, cluster.incarnation))
}

fn ca_certificates(target: &BackupTarget) -> String {
    target.bucket.as_ref().map(|bucket| bucket.ca_certificates.clone()).unwrap_or_default()
}

/// Opens a repository with the passphrase. The job runs on the leader's own host, so that workers
/// never see the passphrase.
pub(super) async fn unlock(run: &Run, target: &BackupTarget, store: Arc<dyn Store>, create: bool) -> Result<pb::JobResult, ApiError> {
    run.activity("opening the repository");
    let open = pb::OpenJob { passphrase: String::from_utf8_lossy(target.passphrase.bytes()).into_owned(), create };
    let opened = Opened { store, key: Vec::new(), ca_certificates: ca_certificates(target), tags: Vec::new() };
    run.finish(&mut start(run, run.control.core.node, What::Open(open), &[(&opened, "")], Access::Manage).await?).await
}

/// Starts a job with access to repositories, each with the snapshot that the job starts from.
pub(super) async fn start(
    run: &Run,
    node: NodeId,
    what: What,
    repositories: &[(&Opened, &str)],
    access: Access,
) -> Result<Process, ApiError> {
    let settings = |(opened, snapshot): &(&Opened, &str)| pb::JobRepository {
        key: opened.key.clone(),
        snapshot: (*snapshot).to_owned(),
        tags: opened.tags.clone(),
    };
    let ca_certificates = repositories.first().map(|(opened, _)| opened.ca_certificates.clone()).unwrap_or_default();
    let job = pb::BackupJob { repositories: repositories.iter().map(settings).collect(), ca_certificates, what: Some(what) };
    let grant = |(opened, _): &(&Opened, &str)| {
        let core = Arc::clone(&run.control.core);
        let fence = move || {
            let core = Arc::clone(&core);
            async move { core.read_current().await.map(drop).map_err(|error| error.message) }.boxed()
        };
        Grant { store: Arc::clone(&opened.store), access, fence: Some(Arc::new(fence)) }
    };
    backup_process::start(&run.control, node, job, repositories.iter().map(grant).collect()).await
}

/// Returns the incarnation of the cluster that stored a snapshot. Older versions did not record it.
fn incarnation(snapshot: &pb::JobSnapshot) -> u64 {
    snapshot.tags.iter().find_map(|tag| tag.strip_prefix(INCARNATION_TAG)?.parse().ok()).unwrap_or_default()
}

pub(super) fn backup_record(snapshot: &pb::JobSnapshot) -> BackupRecord {
    let tag = |start: &str| snapshot.tags.iter().find_map(|tag| tag.strip_prefix(start));
    BackupRecord {
        volume: tag(VOLUME_TAG).and_then(|id| id.parse().ok()),
        generation: tag(GENERATION_TAG).and_then(|id| id.parse().ok()),
        id: snapshot.id.clone(),
        at: Timestamp(snapshot.time_ms),
        method: CaptureMethod::from_name(&snapshot.method).unwrap_or_default(),
        size: snapshot.size,
        added: snapshot.added,
        pause: Duration::from_micros(snapshot.pause_us),
        ..BackupRecord::default()
    }
}

impl Writer {
    /// Releases the lock in the repository before another operation can begin.
    pub(super) async fn close(self) {
        self.lock.release().await;
        drop(self.guard);
    }
}
