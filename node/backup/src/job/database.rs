//! Recognizes a database by its files, and has it make its own backup if a pause is not enough.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use cluster_api::pb;
use cluster_types::backup::DumpTool;

use super::{Job, postgres, store};
use crate::capture::Capture;
use crate::limits::in_background;
use crate::repository::{Archive, Content};
use crate::tree::Entry;

/// A file counts as being written if it has changed within this time.
const BUSY_TIME: Duration = Duration::from_secs(60);
/// How much PostgreSQL may be writing for each second of a pause. Its online backup is as good as a
/// pause and stops nothing, so it is used early.
const POSTGRES_BYTES_PER_SECOND: u64 = 128 << 20;
/// The same for other databases. A dump takes longer to restore, so it is used only if a pause cannot succeed.
const DUMP_BYTES_PER_SECOND: u64 = 1 << 30;
/// The most levels of directories above a database's own.
const MAX_DEPTH: usize = 3;

/// A database in a volume.
#[derive(Debug, PartialEq, Eq)]
struct Database {
    /// Its data directory, within the volume.
    directory: PathBuf,
    /// Its tool for dumps, or `None` for PostgreSQL.
    tool: Option<DumpTool>,
}

/// A backup that a database has begun.
pub(super) enum Session {
    Postgres(postgres::Session),
    Dump(DumpTool, Content),
}

/// Asks the databases of one job for their backups.
pub(super) struct Fallback<'j> {
    job: &'j Job,
    store: &'j pb::StoreJob,
    source: &'j pb::VolumeSource,
    /// Why the last database could not make a backup.
    refusal: Option<String>,
    /// The stored snapshots, by the position of their volumes in the job.
    pub(super) snapshots: BTreeMap<usize, pb::JobSnapshot>,
}

impl<'j> Fallback<'j> {
    pub(super) fn new(job: &'j Job, store: &'j pb::StoreJob, source: &'j pb::VolumeSource) -> Self {
        Self { job, store, source, refusal: None, snapshots: BTreeMap::new() }
    }

    /// Begins the backup of the database in a volume. With a `limit`, it does so only if the database
    /// changes too much for such a pause.
    pub(super) fn connect(&mut self, capture: &Capture, limit: Option<Duration>) -> Option<Session> {
        let database = Database::find(&capture.entries).filter(|_| !self.source.writers.is_empty() && self.source.max_pause_ms > 0)?;
        let since = SystemTime::now() - BUSY_TIME;
        let busy: Vec<&Entry> = capture.entries.iter().filter(|entry| entry.is_file() && entry.has_changed_since(since)).collect();
        let rate = if database.tool.is_some() { DUMP_BYTES_PER_SECOND } else { POSTGRES_BYTES_PER_SECOND };
        let bytes: u64 = busy.iter().map(|entry| entry.stamp.size).sum();
        let fits = |limit: Duration| u128::from(bytes) <= u128::from(rate) * limit.as_millis() / 1_000;
        if limit.is_some_and(|limit| fits(limit) || (database.tool.is_some() && capture.can_clone())) {
            return None;
        }
        let begun = database.check_complete(&capture.entries, &busy).and_then(|()| self.begin(&database, capture));
        begun.map_err(|error| self.refusal = Some(error.to_string())).ok()
    }

    /// Tries each writer, because another service may share the database's volume.
    fn begin(&self, database: &Database, capture: &Capture) -> io::Result<Session> {
        self.job.leader.begin("asking the database for an online backup", 0);
        let mut reasons = Vec::new();
        for task in self.source.writers.iter().cloned() {
            let begun = match database.tool {
                None => postgres::Session::begin(self.job, task, &capture.source, &database.directory).map(Session::Postgres),
                Some(tool) => store::dump(self.job, pb::CommandJob { task, command: tool.dump_command() }, self.store.time_ms)
                    .map(|content| Session::Dump(tool, content)),
            };
            match begun {
                Err(error) => reasons.push(error.to_string()),
                begun => return begun,
            }
        }
        reasons.dedup();
        Err(io::Error::other(reasons.join("; ")))
    }

    /// Stores the backup. Its size is that of the volume, so that it can be compared with other methods.
    pub(super) fn store(&mut self, session: Session, capture: Capture, position: usize, archive: Archive<'_>) -> io::Result<()> {
        let (job, store, size) = (self.job, self.store, capture.entries.iter().map(|entry| entry.stamp.size).sum());
        let snapshot = in_background(move || match session {
            Session::Postgres(session) => session.store(job, store, &capture.source, archive),
            Session::Dump(tool, content) => {
                job.leader.begin("storing the dump", 0);
                archive.store(content, store, tool.method())
            }
        })?;
        self.snapshots.insert(position, pb::JobSnapshot { size, ..snapshot });
        Ok(())
    }

    /// Adds to the error of a pause why a database could not make its own backup either.
    pub(super) fn explain(&self, error: io::Error) -> io::Error {
        let Some(refusal) = &self.refusal else { return error };
        io::Error::other(format!("{error}. The database could not make an online backup instead: {refusal}"))
    }
}

impl Database {
    /// Returns the database whose files these are. They must be sorted by path.
    fn find(entries: &[Entry]) -> Option<Self> {
        let has = |path: PathBuf| entries.binary_search_by(|entry| entry.path.cmp(&path)).is_ok();
        let directories = entries.iter().filter(|entry| entry.is_directory() && entry.path.iter().count() <= MAX_DEPTH);
        let kinds = [
            (None, ["global/pg_control", "postmaster.pid"]),
            (Some(DumpTool::Mysql), ["ibdata1", "mysql"]),
            (Some(DumpTool::Mongo), ["WiredTiger", "mongod.lock"]),
        ];
        let mut candidates = directories.flat_map(|directory| kinds.map(|kind| (&directory.path, kind)));
        let (directory, (tool, _)) = candidates.find(|(directory, (_, names))| names.iter().all(|name| has(directory.join(name))))?;
        Some(Self { directory: directory.clone(), tool })
    }

    /// Checks that the database's backup has all data of the volume, and that the volume has all data of
    /// the database. An online backup of PostgreSQL also has the other files, unless they are `busy`.
    fn check_complete(&self, entries: &[Entry], busy: &[&Entry]) -> io::Result<()> {
        let is_visible = |entry: &&Entry| entry.is_file() && !entry.path.as_os_str().as_encoded_bytes().starts_with(b".");
        let at_risk: Vec<&Entry> = if self.tool.is_some() { entries.iter().collect() } else { busy.to_vec() };
        if let Some(other) = at_risk.into_iter().filter(is_visible).find(|entry| !entry.path.starts_with(&self.directory)) {
            return Err(io::Error::other(format!("the volume also has other data, such as {:?}", other.path)));
        }
        let has = |place: &str, is_wanted: fn(&Entry) -> bool| {
            let place = self.directory.join(Path::new(place));
            entries.iter().any(|entry| entry.path.starts_with(&place) && is_wanted(entry))
        };
        let is_whole = match self.tool {
            None => has("pg_wal", Entry::is_file) && !has("pg_tblspc", |entry| !entry.is_directory()),
            Some(DumpTool::Mysql) => has("ib_logfile0", Entry::is_file) || has("#innodb_redo", Entry::is_file),
            Some(DumpTool::Mongo) => has("journal", Entry::is_file),
        };
        if is_whole { Ok(()) } else { Err(io::Error::other("its log or one of its tablespaces is outside the volume")) }
    }
}

#[cfg(test)]
mod tests {
    use rustix::fs::FileType;

    use super::*;

    /// Returns the entries for these files, and for the directories above them.
    fn entries(files: &str) -> Vec<Entry> {
        let mut all = BTreeMap::new();
        for file in files.split(' ').map(Path::new) {
            all.extend(file.ancestors().map(|path| (path, if path == file { FileType::RegularFile } else { FileType::Directory })));
        }
        all.into_iter().map(|(path, kind)| Entry::private(path, kind)).collect()
    }

    #[test]
    fn a_running_database_is_found_in_the_volume_or_below_it() {
        for (files, expected) in [
            ("global/pg_control postmaster.pid", Some(("", None))),
            ("17/global/pg_control 18/docker/global/pg_control 18/docker/postmaster.pid", Some(("18/docker", None))),
            ("ibdata1 mysql/db.frm", Some(("", Some(DumpTool::Mysql)))),
            ("db/WiredTiger db/mongod.lock", Some(("db", Some(DumpTool::Mongo)))),
            ("global/pg_control ibdata1 WiredTiger", None),
        ] {
            assert_eq!(Database::find(&entries(files)), expected.map(|(directory, tool)| Database { directory: directory.into(), tool }));
        }
    }

    #[test]
    fn a_backup_that_would_lack_data_is_refused() {
        for (files, is_busy, expected) in [
            ("db/ibdata1 db/mysql/a db/ib_logfile0 .history", true, true),
            ("db/ibdata1 db/mysql/a db/ib_logfile0 uploads/a", false, false),
            ("ibdata1 mysql/a", false, false),
            ("db/global/pg_control db/postmaster.pid db/pg_wal/1 uploads/a", false, true),
            ("db/global/pg_control db/postmaster.pid db/pg_wal/1 uploads/a", true, false),
            ("global/pg_control postmaster.pid pg_wal/1 pg_tblspc/1", false, false),
        ] {
            let entries = entries(files);
            let busy: Vec<&Entry> = entries.iter().filter(|_| is_busy).collect();
            assert_eq!(Database::find(&entries).unwrap().check_complete(&entries, &busy).is_ok(), expected, "{files}");
        }
    }
}
