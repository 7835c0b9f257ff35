//! The cluster's record of one repository: its key, its backups and the outcome of recent work.
//!
//! The record outlives its volume, so a removed volume can still be restored.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{Generation, Named, NamedId, NodeId, Payload, Timestamp, bug};

/// The longest reason that is stored for a failure, in bytes.
const MAX_REASON_BYTES: usize = 1_000;

/// What a repository holds.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Subject {
    /// The cluster state.
    State,
    /// The content of the images that exist only in the cluster.
    Images,
    /// The volume with this key; see [`crate::Volume::key`].
    Volume(String),
}

/// A repository in a target.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Repository {
    /// The target.
    pub target: NamedId,
    /// What the repository holds.
    pub subject: Subject,
    /// The master key, in restic's JSON form. It is `None` until the repository has been opened with
    /// the passphrase, which also reads the list of backups.
    pub key: Option<Payload>,
    /// The backups, oldest first.
    pub backups: Vec<BackupRecord>,
    /// The IDs of the backups that retention has dropped, and that are still stored.
    pub expired: BTreeSet<String>,
    /// The time of the last prune.
    pub pruned: Timestamp,
    /// The backup that was last restored, and when.
    pub restored: Option<(BackupRecord, Timestamp)>,
    /// The operations whose last attempt failed.
    pub failures: Vec<FailedOperation>,
    /// Whether two scheduled backups in a row have been missed.
    pub is_overdue: bool,
    /// The nodes that may have a copy, if the target is the cluster's hosts.
    pub holders: BTreeSet<NodeId>,
    /// The ID of the last backup before the volume suddenly shrank, until a user accepts the new size.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shrunk_from: Option<String>,
    /// The holders whose copies are known to have all backups. Another holder may have missed some.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub complete: BTreeSet<NodeId>,
}

/// One backup, which is a snapshot in the repository.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BackupRecord {
    /// The ID of the snapshot.
    pub id: String,
    /// When the backup started. Volumes that were captured together have the same time.
    pub at: Timestamp,
    /// How the data was captured.
    pub method: CaptureMethod,
    /// The total size of the files.
    pub size: u64,
    /// The number of bytes that the backup added to the repository.
    pub added: u64,
    /// The longest time for which the writers were paused.
    pub pause: Duration,
    /// For the state and the images, a hash that changes when another backup is needed.
    pub fingerprint: u64,
    /// The last successful restore test.
    pub verified: Option<Verification>,
    /// The volume that was backed up. Backups from before format 21 do not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume: Option<NamedId>,
    /// The generation that the volume had.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generation: Option<Generation>,
    /// Whether the service rejected the data in the last restore test.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_failed_test: bool,
}

/// How the data of a backup was captured.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CaptureMethod {
    /// Nothing changed the files while they were read, so no pause was needed.
    #[default]
    Idle,
    /// The last changes were copied while the writers were paused.
    Pause,
    /// The files were read from a snapshot of the file system.
    Snapshot,
    /// The backup holds the output of a dump command.
    Dump,
    /// The files were read while they were being written, at the user's request.
    Live,
    /// The files were read during an online backup of PostgreSQL, whose log makes them consistent.
    Online,
    /// The backup holds a dump of MySQL or MariaDB, because the files changed too much for a pause.
    Mysqldump,
    /// The backup holds a dump of MongoDB, for the same reason.
    Mongodump,
}

/// A successful restore test.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Verification {
    /// When the test ended.
    pub at: Timestamp,
    /// What the test covered, for users.
    pub summary: String,
}

/// The operations on a repository.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Operation {
    /// Stores a backup.
    Backup,
    /// Tests a backup by restoring it.
    Verify,
    /// Restores a backup.
    Restore,
    /// Deletes the data of expired backups.
    Prune,
    /// Copies the stored backups to a host that lacks them.
    Copy,
}

/// The last failure of an operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FailedOperation {
    /// The operation.
    pub operation: Operation,
    /// When it failed.
    pub at: Timestamp,
    /// The number of failures in a row.
    pub count: u32,
    /// The reason, for users.
    pub reason: FailureReason,
}

/// Why an operation has failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FailureReason {
    /// The explanation, which quotes no container.
    pub text: String,
    /// The last output of the command or check that failed, or empty. It may contain secrets, so a notification
    /// includes it only on request.
    pub output: String,
}

impl From<&str> for FailureReason {
    fn from(text: &str) -> Self {
        Self { text: text.to_owned(), output: String::new() }
    }
}

impl fmt::Display for FailureReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)?;
        if self.output.is_empty() { Ok(()) } else { write!(f, " (last output: {})", self.output) }
    }
}

/// A change to the record of a repository.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RepositoryStep {
    /// Records the master key, and the backups that the repository really has.
    Opened(Payload, Vec<BackupRecord>),
    /// Records a backup whose data is stored.
    Stored(BackupRecord),
    /// Records that the backup with this ID passed a restore test.
    Verified(String, Verification),
    /// Records that this backup was restored.
    Restored(BackupRecord),
    /// Records the failure of an operation, with its reason.
    Failed(Operation, FailureReason),
    /// Records that the backups are overdue.
    Overdue,
    /// Drops the backups with these IDs from the list.
    Expire(BTreeSet<String>),
    /// Records that the expired backups with these IDs were deleted.
    Pruned(BTreeSet<String>),
    /// Records that a node may have a copy, or that it no longer has one.
    Holder(NodeId, bool),
    /// Records that the backup with this ID failed a restore test.
    FailedTest(String),
    /// Sets or clears [`Repository::shrunk_from`].
    ShrunkFrom(Option<String>),
    /// Sets [`Repository::complete`].
    Complete(BTreeSet<NodeId>),
}

impl Subject {
    /// Returns the repository's path within its target.
    #[must_use]
    pub fn path(&self) -> String {
        match self {
            Self::State => "cluster".to_owned(),
            Self::Images => "images".to_owned(),
            Self::Volume(key) => format!("volumes/{key}"),
        }
    }

    /// Returns the name of the repository's record. All records of a subject share a prefix.
    #[must_use]
    pub fn record_name(&self, target: NamedId) -> String {
        format!("{} {target}", self.path())
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::State => f.write_str("the cluster state"),
            Self::Images => f.write_str("the images"),
            Self::Volume(key) => write!(f, "volume {key}"),
        }
    }
}

impl CaptureMethod {
    /// Returns the name shown to users, which is also stored in a tag of the snapshot.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Idle => "idle",
            Self::Pause => "pause",
            Self::Snapshot => "snapshot",
            Self::Dump => "dump",
            Self::Live => "live",
            Self::Online => "online",
            Self::Mysqldump => "mysqldump",
            Self::Mongodump => "mongodump",
        }
    }

    /// Returns whether a service must load the backup, because it does not have the volume's files.
    #[must_use]
    pub fn is_dump(self) -> bool {
        matches!(self, Self::Dump | Self::Mysqldump | Self::Mongodump)
    }

    /// Returns whether the database made the backup in place of a pause. Format 20 has no such methods.
    #[must_use]
    pub fn is_fallback(self) -> bool {
        matches!(self, Self::Online | Self::Mysqldump | Self::Mongodump)
    }

    /// Returns the method with this name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        let all = [Self::Idle, Self::Pause, Self::Snapshot, Self::Dump, Self::Live, Self::Online, Self::Mysqldump, Self::Mongodump];
        all.into_iter().find(|method| method.as_str() == name)
    }
}

impl Operation {
    /// Returns the noun for messages.
    #[must_use]
    pub fn noun(self) -> &'static str {
        match self {
            Self::Backup => "backup",
            Self::Verify => "restore test",
            Self::Restore => "restore",
            Self::Prune => "prune",
            Self::Copy => "copy",
        }
    }
}

impl BackupRecord {
    /// Returns the abbreviated ID, as restic shows it.
    #[must_use]
    pub fn short_id(&self) -> &str {
        self.id.get(..8).unwrap_or(&self.id)
    }

    /// Returns whether this is a backup of `volume`, and not of a removed volume with the same name. A
    /// later backup counts even if it names another volume, because a recovered state can be outdated.
    #[must_use]
    pub fn is_of(&self, volume: &Named) -> bool {
        self.volume == Some(volume.id) || self.at >= volume.meta.created
    }
}

impl Repository {
    /// Returns the record of a repository that has not been opened yet.
    #[must_use]
    pub fn new(target: NamedId, subject: Subject) -> Self {
        let (backups, expired, pruned, failures, holders) = Default::default();
        Self {
            target,
            subject,
            key: None,
            backups,
            expired,
            pruned,
            restored: None,
            failures,
            is_overdue: false,
            holders,
            shrunk_from: None,
            complete: BTreeSet::new(),
        }
    }

    /// Returns the backups of `volume`, oldest first.
    pub fn backups_of<'r>(&'r self, volume: &Named) -> impl DoubleEndedIterator<Item = &'r BackupRecord> {
        self.backups.iter().filter(|backup| backup.is_of(volume))
    }

    /// Returns the newest backup that passed a restore test.
    #[must_use]
    pub fn last_verified(&self) -> Option<&BackupRecord> {
        self.backups.iter().rfind(|backup| backup.verified.is_some())
    }

    /// Returns the failure of the last attempt of an operation.
    #[must_use]
    pub fn failure(&self, operation: Operation) -> Option<&FailedOperation> {
        self.failures.iter().find(|failure| failure.operation == operation)
    }

    /// Returns whether a backup must be kept whatever the retention is.
    #[must_use]
    pub fn is_protected(&self, id: &str) -> bool {
        let verified = self.last_verified().filter(|_| !bug!(VerifiedBackupExpires));
        self.shrunk_from.as_deref() == Some(id) || self.backups.last().into_iter().chain(verified).any(|backup| backup.id == id)
    }

    /// Applies a step that was proposed at the time `at`.
    ///
    /// # Errors
    /// Returns the reason that the step is invalid, and leaves the record unchanged.
    pub fn step(&mut self, step: &RepositoryStep, at: Timestamp) -> Result<(), String> {
        match step {
            RepositoryStep::Opened(key, stored) => self.adopt(key, stored),
            RepositoryStep::Stored(backup) => {
                self.backups.retain(|known| known.id != backup.id);
                self.backups.push(backup.clone());
                self.is_overdue = false;
                self.clear_failure(Operation::Backup);
            }
            RepositoryStep::Verified(id, verification) => {
                let backup = self.backups.iter_mut().find(|backup| backup.id == *id).ok_or("the backup has expired")?;
                (backup.verified, backup.has_failed_test) = (Some(verification.clone()), false);
                self.clear_failure(Operation::Verify);
            }
            RepositoryStep::FailedTest(id) => {
                self.backups.iter_mut().find(|backup| backup.id == *id).ok_or("the backup has expired")?.has_failed_test = true;
            }
            RepositoryStep::ShrunkFrom(id) => self.shrunk_from.clone_from(id),
            RepositoryStep::Restored(backup) => {
                self.restored = Some((backup.clone(), at));
                self.clear_failure(Operation::Restore);
            }
            RepositoryStep::Failed(operation, reason) => self.record_failure(*operation, reason, at),
            RepositoryStep::Overdue => self.is_overdue = true,
            RepositoryStep::Expire(ids) => {
                if let Some(id) = ids.iter().find(|id| self.is_protected(id)) {
                    return Err(format!("backup {id} is the newest one or the last verified one"));
                }
                self.expired.extend(self.backups.extract_if(.., |backup| ids.contains(&backup.id)).map(|backup| backup.id));
            }
            RepositoryStep::Pruned(ids) => {
                self.expired.retain(|id| !ids.contains(id));
                self.pruned = at;
                self.clear_failure(Operation::Prune);
            }
            RepositoryStep::Holder(node, true) => drop(self.holders.insert(*node)),
            RepositoryStep::Holder(node, false) => {
                self.holders.remove(node);
                self.complete.remove(node);
            }
            RepositoryStep::Complete(nodes) => {
                self.complete = nodes & &self.holders;
                self.clear_failure(Operation::Copy);
            }
        }
        Ok(())
    }

    /// Replaces the list of backups with those in `stored`, keeping what is known about each.
    fn adopt(&mut self, key: &Payload, stored: &[BackupRecord]) {
        let known = |backup: &BackupRecord| self.backups.iter().find(|known| known.id == backup.id).unwrap_or(backup).clone();
        let mut backups: Vec<BackupRecord> = stored.iter().filter(|backup| !self.expired.contains(&backup.id)).map(known).collect();
        backups.sort_by_key(|backup| backup.at);
        (self.key, self.backups) = (Some(key.clone()), backups);
    }

    fn record_failure(&mut self, operation: Operation, reason: &FailureReason, at: Timestamp) {
        let count = self.failure(operation).map_or(1, |before| before.count.saturating_add(1));
        let shorten = |text: &str| text[..text.floor_char_boundary(MAX_REASON_BYTES)].to_owned();
        let reason = FailureReason { text: shorten(&reason.text), output: shorten(&reason.output) };
        self.clear_failure(operation);
        self.failures.push(FailedOperation { operation, at, count, reason });
    }

    fn clear_failure(&mut self, operation: Operation) {
        self.failures.retain(|failure| failure.operation != operation);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn backup(id: &str, at: u64) -> BackupRecord {
        BackupRecord { id: id.to_owned(), at: Timestamp(at), ..BackupRecord::default() }
    }

    fn with_backups() -> Repository {
        let mut repository = Repository::new(NamedId::from_bits(1), Subject::State);
        for (at, id) in (1..).zip(["a", "b", "c"]) {
            repository.step(&RepositoryStep::Stored(backup(id, at)), Timestamp(at)).unwrap();
        }
        let verification = Verification { at: Timestamp(9), summary: String::new() };
        repository.step(&RepositoryStep::Verified("a".to_owned(), verification), Timestamp(9)).unwrap();
        repository
    }

    #[test]
    fn the_newest_and_the_last_verified_backup_cannot_expire() {
        let mut repository = with_backups();
        let mut expire = |id: &str| repository.step(&RepositoryStep::Expire([id.to_owned()].into()), Timestamp(10)).is_ok();
        assert_eq!(["a", "b", "c"].map(&mut expire), [false, true, false]);
        assert_eq!(repository.expired, ["b".to_owned()].into());
    }

    #[test]
    fn opening_a_repository_adds_newer_backups_and_drops_missing_ones() {
        let mut repository = with_backups();
        let stored = vec![backup("d", 4), backup("a", 1), backup("c", 3)];
        repository.step(&RepositoryStep::Opened(Payload::default(), stored), Timestamp(10)).unwrap();
        assert_eq!(repository.backups.iter().map(|backup| backup.id.as_str()).collect::<Vec<_>>(), ["a", "c", "d"]);
        assert_eq!(repository.last_verified().unwrap().id, "a");
    }
}
