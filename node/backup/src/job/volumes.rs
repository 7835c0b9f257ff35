//! The jobs that capture volumes: for a backup, or for an export.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use cluster_api::pb;
use cluster_backup_host::protocol::COPY_DIRECTORY;
use cluster_types::backup::CaptureMethod;

use super::Job;
use super::database::Fallback;
use super::uploads::UploadRecord;
use crate::capture::{self, Capture, ContainerPause};
use crate::limits::in_background;
use crate::repository::{Archive, Content, Opener};
use crate::tree::{BLOCK_BYTES, Entry, SETTLE_TIME, Source, Stamp, TreeWriter};

/// The path of a volume's root in a snapshot.
pub(super) const ROOT: &str = "/data";

/// The volumes of a job that are not stored yet.
struct Pending<'j> {
    captures: Vec<Capture>,
    /// The position of each in the job, and its repository.
    archives: Vec<(usize, Archive<'j>)>,
}

/// Stores a snapshot of each volume in the repository at the same position.
pub(super) fn back_up(job: &Job, store: &pb::StoreJob, source: &pb::VolumeSource) -> io::Result<Vec<pb::JobSnapshot>> {
    let (names, limit) = (&source.names, Duration::from_millis(source.max_pause_ms));
    let directories = names.iter().map(|name| data_directory(job, name, source.may_be_unused)).collect::<io::Result<Vec<_>>>()?;
    let uploads: Vec<_> = directories.iter().map(|data| UploadRecord::read(data)).collect();
    let archives = in_background(|| job.repositories.iter().map(Archive::open).collect::<io::Result<Vec<_>>>())?;
    let (has_writers, mut fallback) = (has_writers(job, names)?, Fallback::new(job, store, source));
    let work = has_writers.then(|| job.host.work_directory()).transpose()?;
    let snapshot = work.and_then(|work| capture::snapshot(&directories, &work, &ContainerPause { host: &job.host, volumes: names }, limit));
    let (captures, pause) = match snapshot {
        Some((captures, pause)) => (captures, Some(pause)),
        None => (in_background(|| scan_and_compare(job, &directories, &archives, has_writers))?, None),
    };
    let mut pending = Pending { captures, archives: archives.into_iter().enumerate().collect() };
    let (method, pause) = match pause {
        Some(pause) => (CaptureMethod::Snapshot, pause),
        None => pending.capture(job, names, limit, &mut fallback)?,
    };
    let mut snapshots = fallback.snapshots;
    for (capture, (position, archive)) in pending.captures.into_iter().zip(pending.archives) {
        let changed = capture.entries.iter().filter(|entry| !capture.is_stored(entry));
        job.leader.begin(format!("storing {}", names[position]), changed.map(|entry| entry.stamp.size).sum());
        let mut content = content(capture, method);
        let added = uploads[position].as_ref().map_or(0, |record| record.add_to(&mut content));
        let snapshot = in_background(|| archive.store(content, store, method))?;
        let (size, pause_us) = (snapshot.size.saturating_sub(added), u64::try_from(pause.as_micros()).unwrap_or(u64::MAX));
        snapshots.insert(position, pb::JobSnapshot { size, pause_us, ..snapshot });
    }
    Ok(snapshots.into_values().collect())
}

impl Pending<'_> {
    /// Captures the volumes with a pause. Those that their databases store instead are taken out.
    fn capture(
        &mut self,
        job: &Job,
        names: &[String],
        limit: Duration,
        fallback: &mut Fallback<'_>,
    ) -> io::Result<(CaptureMethod, Duration)> {
        self.ask_databases(fallback, Some(limit))?;
        for (capture, (position, archive)) in self.captures.iter_mut().zip(&mut self.archives) {
            in_background(|| preload(job, &names[*position], capture, archive, has_writers(job, names)?))?;
        }
        loop {
            if limit.is_zero() || self.captures.is_empty() {
                return Ok((CaptureMethod::Live, Duration::ZERO));
            }
            job.leader.begin("capturing the last changes", 0);
            let volumes: Vec<String> = self.archives.iter().map(|(position, _)| names[*position].clone()).collect();
            match capture::converge(&mut self.captures, &ContainerPause { host: &job.host, volumes: &volumes }, limit) {
                Err(error) if !self.ask_databases(fallback, None)? => return Err(fallback.explain(error)),
                Err(_) => {}
                captured => return captured,
            }
        }
    }

    /// Has databases store their volumes, and returns whether any did. With a `limit`, only those are
    /// asked that change too much for such a pause.
    fn ask_databases(&mut self, fallback: &mut Fallback<'_>, limit: Option<Duration>) -> io::Result<bool> {
        let count = self.captures.len();
        for at in (0..count).rev() {
            if let Some(session) = fallback.connect(&self.captures[at], limit) {
                let (position, archive) = self.archives.remove(at);
                fallback.store(session, self.captures.remove(at), position, archive)?;
            }
        }
        Ok(self.captures.len() < count)
    }
}

fn has_writers(job: &Job, names: &[String]) -> io::Result<bool> {
    job.host.writers(names, false).map(|writers| !writers.is_empty())
}

fn data_directory(job: &Job, name: &str, may_be_unused: bool) -> io::Result<PathBuf> {
    // A backup from during an import would pass for one of the imported data.
    job.host.setup.volumes.stable_inode(name)?;
    match job.host.setup.volumes.data(name)? {
        data if data.is_dir() => Ok(data),
        _ if may_be_unused => {
            let empty = job.host.work_directory()?.join("empty");
            fs::create_dir_all(&empty).map(|()| empty)
        }
        _ => Err(io::Error::other(format!("this node has no data for volume `{name}`"))),
    }
}

fn scan(job: &Job, directories: &[PathBuf], has_writers: bool) -> io::Result<Vec<Capture>> {
    let work = job.host.work_directory()?;
    let open =
        |(number, directory): (usize, &PathBuf)| Capture::new(Source::open(directory)?, work.join(number.to_string()), SystemTime::now());
    let mut captures = directories.iter().enumerate().map(open).collect::<io::Result<Vec<_>>>()?;
    // Waiting for the last changes to settle is cheaper than staging the changed files.
    if !has_writers && captures.iter().flat_map(|capture| &capture.entries).any(|entry| !entry.is_settled) {
        std::thread::park_timeout(SETTLE_TIME.mul_f32(1.05));
        captures.iter_mut().try_for_each(|capture| capture.rescan().map(drop))?;
    }
    Ok(captures)
}

/// Scans the volumes, and meanwhile lists the files that their repositories already have.
fn scan_and_compare(job: &Job, directories: &[PathBuf], archives: &[Archive<'_>], has_writers: bool) -> io::Result<Vec<Capture>> {
    std::thread::scope(|scope| {
        let listing =
            scope.spawn(|| Vec::from_iter(archives.iter().map(|archive| archive.stored_files(Path::new(ROOT)).unwrap_or_default())));
        let mut captures = scan(job, directories, has_writers)?;
        let listed = listing.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        captures.iter_mut().zip(listed).for_each(|(capture, stored)| capture.stored = stored);
        Ok(captures)
    })
}

/// Stores the files that are not being written, directly from the volume. They then need no space for
/// a copy, unless they change before the pause.
fn preload(job: &Job, name: &str, capture: &mut Capture, archive: &mut Archive<'_>, has_writers: bool) -> io::Result<()> {
    let idle: Vec<&Entry> = capture.missing().filter(|entry| entry.is_settled).collect();
    if idle.is_empty() {
        return Ok(());
    }
    job.leader.begin(format!("storing the idle files of {name}"), idle.iter().map(|entry| entry.stamp.size).sum());
    if has_writers {
        capture.source.flush(&idle)?;
    }
    let entries = capture.entries.iter().filter(|entry| entry.is_settled || !entry.is_file()).cloned().collect();
    archive.preload(Content { root: ROOT.into(), entries, open: unchecked(Arc::clone(&capture.source)) })?;
    capture.stored = archive.stored_files(Path::new(ROOT))?;
    Ok(())
}

/// Opens files that may be changing. A file that no longer exists is left out.
fn unchecked(source: Arc<Source>) -> Opener {
    Arc::new(move |entry| Ok(source.open_file(entry)?.map(|file| exactly(file, entry.stamp.size))))
}

/// Reads `size` bytes of a file that may be changing, with zeros beyond its end.
pub(super) fn exactly(file: File, size: u64) -> Box<dyn Read + Send> {
    Box::new(buffered(file, size).chain(io::repeat(0)).take(size))
}

fn buffered<R: Read>(reader: R, size: u64) -> BufReader<R> {
    BufReader::with_capacity(usize::try_from(size).unwrap_or(usize::MAX).clamp(1, BLOCK_BYTES), reader)
}

/// Returns the content of a finished capture.
fn content(mut capture: Capture, method: CaptureMethod) -> Content {
    if matches!(method, CaptureMethod::Live | CaptureMethod::Snapshot) {
        return Content { root: ROOT.into(), entries: capture.entries, open: unchecked(capture.source) };
    }
    // No stamp vouches for what was copied during the pause, so the next backup must read it again.
    let unvouched: HashSet<u64> = capture.missing().map(|entry| entry.stamp.inode).collect();
    capture.entries.iter_mut().filter(|entry| unvouched.contains(&entry.stamp.inode)).for_each(|entry| entry.is_settled = false);
    let Capture { source, entries, stored, staging, .. } = capture;
    let open: Opener = Arc::new(move |entry| {
        if !(entry.is_settled && stored.get(&entry.path) == Some(&entry.stamp)) {
            return Ok(Some(Box::new(buffered(File::open(staging.path(entry))?, entry.stamp.size))));
        }
        // rustic reads a stored file again only if the repository has lost a part of it.
        let file = source.open_file(entry)?.ok_or_else(changed)?;
        Ok(Some(Box::new(buffered(Unchanged { file, source: Arc::clone(&source), stamp: entry.stamp }, entry.stamp.size))))
    });
    Content { root: ROOT.into(), entries, open }
}

/// Reads a file of the volume, and fails if that file is no longer as it was captured.
struct Unchanged {
    file: File,
    source: Arc<Source>,
    stamp: Stamp,
}

impl Read for Unchanged {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.file.read(buffer)?;
        if self.source.stamp(&self.file.metadata()?) == self.stamp { Ok(length) } else { Err(changed()) }
    }
}

fn changed() -> io::Error {
    io::Error::other("it changed while it was being stored again; the next backup copies it first")
}

/// Makes a consistent copy of a volume in the work directory.
pub(super) fn copy(job: &Job, copy: &pb::CopyJob) -> io::Result<()> {
    let (names, work) = ([copy.name.clone()], job.host.work_directory()?);
    let directories = [data_directory(job, &copy.name, false)?];
    let (writers, limit) = (ContainerPause { host: &job.host, volumes: &names }, Duration::from_millis(copy.max_pause_ms));
    let mut captures = match capture::snapshot(&directories, &work, &writers, limit) {
        Some(_) => return std::os::unix::fs::symlink(capture::snapshot_path(&directories[0], &work)?, work.join(COPY_DIRECTORY)),
        None => in_background(|| scan(job, &directories, true))?,
    };
    capture::converge(&mut captures, &writers, limit)?;
    let (capture, mut writer) = (captures.remove(0), TreeWriter::new(work.join(COPY_DIRECTORY)));
    for entry in capture.entries {
        let staged = capture.staging.path(&entry);
        writer.add(entry, |path| fs::rename(staged, path))?;
    }
    writer.finish()
}
