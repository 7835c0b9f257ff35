//! Stores an online backup of PostgreSQL, with its low-level backup functions.
//!
//! The files are read while they change. The snapshot also gets the write-ahead log of that time, and
//! a `backup_label` that makes the server replay it. It is therefore restored like any other, and files
//! that have not changed are not read again.

use std::io::{self, BufRead as _, BufReader, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use cluster_api::pb;
use cluster_backup_host::protocol::{Message, Streams};
use cluster_types::backup::{CaptureMethod, PSQL};
use rustix::fs::FileType;

use super::Job;
use super::volumes::{ROOT, exactly};
use crate::host::Exchange;
use crate::limits::check_space;
use crate::repository::{Archive, Content, Opener};
use crate::tree::{Entry, Source, Stamp};

const LOG_DIRECTORY: &str = "pg_wal";
const LABEL: &str = "backup_label";
/// The directories whose content a server does not need, or must not find, when it starts from a backup.
const EMPTIED: [&str; 7] = ["pg_dynshmem", "pg_notify", "pg_replslot", "pg_serial", "pg_snapshots", "pg_stat_tmp", "pg_subtrans"];
/// The starts of such names.
const OMITTED: [&str; 5] = ["pgsql_tmp", "pg_internal.init", "postmaster.pid", "postmaster.opts", "postgresql.auto.conf.tmp"];
/// Ends the output of each request.
const END: &str = "end of response";
/// The most bytes in a response, or in `postmaster.pid`.
const MAX_TEXT_BYTES: u64 = 64 << 10;
/// The version that renamed the backup functions.
const VERSION_15: u32 = 150_000;

/// A connection on which a backup has begun. The server ends the backup if the connection is lost.
pub(super) struct Session {
    psql: Psql,
    /// The data directory, within the volume.
    directory: PathBuf,
    has_new_names: bool,
}

/// A running `psql`, or `None` once it has ended.
struct Psql(Option<BufReader<Exchange>>);

impl Session {
    /// Begins a backup of the server in a task, which must be the one that uses `directory`.
    pub(super) fn begin(job: &Job, task: String, source: &Source, directory: &Path) -> io::Result<Self> {
        let lock = read_text(source, &directory.join("postmaster.pid"))?;
        let [started, port, socket] = [2, 3, 4].map(|line| lock.lines().nth(line).unwrap_or_default());
        let host = if socket.starts_with('/') && !socket.contains(',') { socket } else { "127.0.0.1" };
        let command = ["/bin/sh", "-c", PSQL, "backup", "--host", host, "--port", port].map(String::from).into();
        let mut psql = Psql(Some(BufReader::new(job.host.request(&Message::Exec { task, command, streams: Streams::Both })?)));
        let identity = psql.query("select split_part(pg_read_file('postmaster.pid'), chr(10), 3); show server_version_num;")?;
        let Some(version) = identity.get(1).and_then(|text| text.parse::<u32>().ok()).filter(|_| identity[0] == started) else {
            return psql.close().and(Err(io::Error::other("the container runs another server than the one that uses the volume")));
        };
        let has_new_names = version >= VERSION_15;
        let start = if has_new_names { "pg_backup_start('cluster', true)" } else { "pg_start_backup('cluster', true, false)" };
        // The slot keeps the log from being recycled, and ends with the connection.
        psql.query(&format!(
            "select count(set_config(name, '0', false)) from pg_settings where name in ('statement_timeout', 'idle_session_timeout');
             select 1 from pg_create_physical_replication_slot('cluster_backup_' || pg_backend_pid(), true, true);
             select pg_walfile_name({start});"
        ))?;
        Ok(Self { psql, directory: directory.to_owned(), has_new_names })
    }

    /// Stores the files and then the log. The snapshot is saved only if the server has kept the log until the end.
    pub(super) fn store(
        mut self,
        job: &Job,
        store: &pb::StoreJob,
        source: &Arc<Source>,
        mut archive: Archive<'_>,
    ) -> io::Result<pb::JobSnapshot> {
        let mut entries = source.scan(SystemTime::now())?;
        entries.retain(|entry| is_needed(&self.directory, entry));
        let known = archive.stored_files(Path::new(ROOT)).unwrap_or_default();
        let changed = entries.iter().filter(|entry| known.get(&entry.path) != Some(&entry.stamp));
        job.leader.begin("storing the files of the running database", changed.map(|entry| entry.stamp.size).sum());
        preload(&mut archive, &mut entries, open_changing(source, job.host.work_directory()?))?;
        let (label, log) = self.end(source)?;
        job.leader.begin("storing the database's log", log.iter().map(|entry| entry.stamp.size).sum());
        let label_entry = self.label_entry(&entries, &label)?;
        let open = open_log(source, label_entry.path.clone(), label);
        entries.extend(log.into_iter().chain([label_entry]));
        entries.sort_by(|one, other| one.path.cmp(&other.path));
        preload(&mut archive, &mut entries, open)?;
        let kept = self
            .psql
            .query("select restart_lsn is not null from pg_replication_slots where slot_name = 'cluster_backup_' || pg_backend_pid();")?;
        self.psql.close()?;
        if kept != ["t"] {
            return Err(io::Error::other("PostgreSQL has dropped the log that the backup needs; raise its max_slot_wal_keep_size"));
        }
        let open: Opener = Arc::new(|_| Err(lost()));
        archive.store(Content { root: ROOT.into(), entries, open }, store, CaptureMethod::Online)
    }

    /// Ends the backup, and returns its label and the files of the log that it needs.
    fn end(&mut self, source: &Source) -> io::Result<(String, Vec<Entry>)> {
        let stop = if self.has_new_names { "pg_backup_stop(false)" } else { "pg_stop_backup(false, false)" };
        let lines = self.psql.query(&format!("select labelfile || spcmapfile || pg_walfile_name(lsn) from {stop};"))?;
        let (label, first, last) =
            parse_label(&lines).ok_or_else(|| io::Error::other("PostgreSQL returned a backup label that is not valid"))?;
        let name = |entry: &Entry| entry.path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let mut log = source.children(&self.directory.join(LOG_DIRECTORY), SystemTime::now())?;
        log.retain(|entry| entry.is_file() && is_needed_log(&name(entry), first, last));
        if ![first, last].iter().all(|wanted| log.iter().any(|entry| name(entry) == *wanted)) {
            return Err(io::Error::other(format!("the volume does not have PostgreSQL's log from {first} to {last}")));
        }
        Ok((label, log))
    }

    fn label_entry(&self, entries: &[Entry], label: &str) -> io::Result<Entry> {
        let control = self.directory.join("global/pg_control");
        let like = entries.iter().find(|entry| entry.path == control).ok_or_else(|| io::Error::other("pg_control has disappeared"))?;
        let stamp = Stamp { size: label.len() as u64, modified: like.stamp.modified, ..Stamp::default() };
        Ok(Entry {
            stamp,
            mode: like.mode,
            user: like.user,
            group: like.group,
            ..Entry::private(self.directory.join(LABEL), FileType::RegularFile)
        })
    }
}

impl Psql {
    /// Runs statements, and returns the lines that they print. After an error, `psql` has ended.
    fn query(&mut self, statements: &str) -> io::Result<Vec<String>> {
        let stream = self.0.as_mut().ok_or(io::ErrorKind::NotConnected)?;
        stream.get_mut().send_data(format!("{statements}\nselect '{END}';\n").as_bytes())?;
        let mut lines = Vec::new();
        for line in stream.take(MAX_TEXT_BYTES).lines().map_while(Result::ok) {
            if line == END {
                return Ok(lines);
            }
            lines.push(line);
        }
        self.close().and(Err(io::Error::other("psql ended without a response")))
    }

    fn close(&mut self) -> io::Result<()> {
        let Some(mut exchange) = self.0.take().map(BufReader::into_inner) else { return Ok(()) };
        exchange.send(&Message::End(Ok(())))?;
        exchange.wait().map_err(crate::context("psql failed"))
    }
}

/// Stores the content of the entries, so that the next snapshot takes it without reading the files
/// again. Those that have disappeared are removed from the list.
fn preload(archive: &mut Archive<'_>, entries: &mut Vec<Entry>, open: Opener) -> io::Result<()> {
    // A file that is being written gets a time that it never had, so that no later backup skips it.
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    for entry in entries.iter_mut().filter(|entry| entry.is_file() && !entry.is_settled) {
        (entry.is_settled, entry.stamp.changed) = (true, (now.as_secs().cast_signed(), now.subsec_nanos()));
    }
    archive.preload(Content { root: ROOT.into(), entries: entries.clone(), open })?;
    let stored = archive.stored_files(Path::new(ROOT))?;
    entries.retain(|entry| !entry.is_file() || stored.contains_key(&entry.path));
    Ok(())
}

/// Opens the files of the running server, which replaces some small ones by renaming. The log grows
/// during the backup, so each file first checks the free space.
fn open_changing(source: &Arc<Source>, work: PathBuf) -> Opener {
    let source = Arc::clone(source);
    Arc::new(move |entry| {
        check_space(&work, 1).map_err(crate::context("there is no space for the log that PostgreSQL keeps during a backup"))?;
        loop {
            let Some(current) = source.describe(&entry.path, SystemTime::now())?.filter(Entry::is_file) else { return Ok(None) };
            if current.stamp.inode != entry.stamp.inode && current.stamp.size != entry.stamp.size {
                return Err(io::Error::other("it was replaced during the backup"));
            }
            if let Some(file) = source.open_file(&current)? {
                return Ok(Some(exactly(file, entry.stamp.size)));
            }
        }
    })
}

fn open_log(source: &Arc<Source>, label_path: PathBuf, label: String) -> Opener {
    let source = Arc::clone(source);
    Arc::new(move |entry| {
        if entry.path == label_path {
            return Ok(Some(Box::new(io::Cursor::new(label.clone()))));
        }
        if !entry.path.parent().is_some_and(|parent| parent.ends_with(LOG_DIRECTORY)) {
            return Err(lost());
        }
        let file = source.open_file(entry)?.ok_or_else(|| io::Error::other("PostgreSQL removed it during the backup"))?;
        Ok(Some(exactly(file, entry.stamp.size)))
    })
}

/// The error for a stored file that would have to be read again, which is too late after the backup has ended.
fn lost() -> io::Error {
    io::Error::other("the repository has lost a part of it during the backup")
}

fn read_text(source: &Source, path: &Path) -> io::Result<String> {
    let entry = source.describe(path, SystemTime::now())?.filter(Entry::is_file);
    let file = entry.map(|entry| source.open_file(&entry)).transpose()?.flatten();
    io::read_to_string(file.ok_or_else(|| io::Error::other("the server has stopped"))?.take(MAX_TEXT_BYTES))
}

/// Returns whether an entry is read while the backup is in progress. The log is read after it.
fn is_needed(directory: &Path, entry: &Entry) -> bool {
    let Ok(path) = entry.path.strip_prefix(directory) else { return true };
    let is_omitted = |name: &std::ffi::OsStr| OMITTED.iter().any(|start| name.as_encoded_bytes().starts_with(start.as_bytes()));
    let is_emptied = path.parent().is_some_and(|parent| EMPTIED.iter().any(|emptied| parent.starts_with(emptied)));
    let is_log = path.starts_with(LOG_DIRECTORY) && !entry.is_directory();
    !(is_emptied || is_log || path == Path::new(LABEL) || path.iter().any(is_omitted))
}

/// Returns whether this is a segment from `first` to `last`, or the history of a timeline.
fn is_needed_log(name: &str, first: &str, last: &str) -> bool {
    name.len() == first.len() && (first..=last).contains(&name) || name.strip_suffix(".history").is_some()
}

/// Splits a response into the label, and the names of the first and the last segment of the log.
fn parse_label(lines: &[String]) -> Option<(String, &str, &str)> {
    let (last, label) = lines.split_last()?;
    let first = label.first()?.strip_prefix("START WAL LOCATION: ")?.split_once("(file ")?.1.strip_suffix(')')?;
    Some((label.join("\n") + "\n", first, last))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_and_the_files_of_a_running_server_are_left_out() {
        let is_read = |path: &&str| is_needed(Path::new("db"), &Entry::private(*path, FileType::RegularFile));
        let all = [
            "db/base/1/7",
            "db/base/pgsql_tmp/a",
            "db/pg_replslot/a/state",
            "db/pg_wal/1",
            "db/postmaster.pid",
            "db/pg_notify",
            "pg_wal/1",
        ];
        assert_eq!(Vec::from_iter(all.into_iter().filter(is_read)), ["db/base/1/7", "db/pg_notify", "pg_wal/1"]);
    }

    #[test]
    fn only_the_segments_between_the_start_and_the_end_are_needed() {
        let lines = ["START WAL LOCATION: 0/2000028 (file 0102)", "LABEL: cluster", "0104"].map(String::from);
        let (label, first, last) = parse_label(&lines).unwrap();
        assert_eq!(label, "START WAL LOCATION: 0/2000028 (file 0102)\nLABEL: cluster\n");
        let all = ["0101", "0102", "0102.28.backup", "0103", "0104", "0105", "02.history"];
        assert_eq!(Vec::from_iter(all.into_iter().filter(|name| is_needed_log(name, first, last))), ["0102", "0103", "0104", "02.history"]);
    }
}
