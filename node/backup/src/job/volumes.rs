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
use crate::capture::{self, Capture, ContainerPause};
use crate::limits::in_background;
use crate::repository::{Archive, Content, Opener};
use crate::tree::{BLOCK_BYTES, Entry, SETTLE_TIME, Source, Stamp, TreeWriter};

/// The path of a volume's root in a snapshot.
const ROOT: &str = "/data";
/// Stores a snapshot of each volume in the repository at the same position.
pub(super) fn back_up(job: &Job, store: &pb::StoreJob, source: &pb::VolumeSource) -> io::Result<Vec<pb::JobSnapshot>> {
    let (names, limit) = (&source.names, Duration::from_millis(source.max_pause_ms));
    let directories = names.iter().map(|name| data_directory(job, name, source.may_be_unused)).collect::<io::Result<Vec<_>>>()?;
    let mut archives = in_background(|| job.repositories.iter().map(Archive::open).collect::<io::Result<Vec<_>>>())?;
    let has_writers = || job.host.writers(names, false).map(|writers| !writers.is_empty());
    let writers = ContainerPause { host: &job.host, volumes: names };
    let work = has_writers()?.then(|| job.host.work_directory()).transpose()?;
    let (captures, method, pause) = match work.and_then(|work| capture::snapshot(&directories, &work, &writers, limit)) {
        Some((captures, pause)) => (captures, CaptureMethod::Snapshot, pause),
        None => {
            let mut captures = in_background(|| scan_and_compare(job, &directories, &archives, has_writers()?))?;
            for ((capture, archive), name) in captures.iter_mut().zip(&mut archives).zip(names) {
                in_background(|| preload(job, name, capture, archive, has_writers()?))?;
            }
            job.leader.begin("capturing the last changes", 0);
            let captured =
                if limit.is_zero() { Ok((CaptureMethod::Live, limit)) } else { capture::converge(&mut captures, &writers, limit) };
            captured.map(|(method, pause)| (captures, method, pause))?
        }
    };
    let store_one = |((capture, archive), name): ((Capture, Archive<'_>), &String)| {
        let changed = capture.entries.iter().filter(|entry| !capture.stored.contains(&(entry.path.clone(), entry.stamp)));
        job.leader.begin(format!("storing {name}"), changed.map(|entry| entry.stamp.size).sum());
        let snapshot = archive.store(content(capture, method), store, method)?;
        Ok(pb::JobSnapshot { pause_us: u64::try_from(pause.as_micros()).unwrap_or(u64::MAX), ..snapshot })
    };
    in_background(|| captures.into_iter().zip(archives).zip(names).map(store_one).collect())
}

fn data_directory(job: &Job, name: &str, may_be_unused: bool) -> io::Result<PathBuf> {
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
        let listing = scope.spawn(|| Vec::from_iter(archives.iter().map(|archive| archive.stored_files(Path::new(ROOT)))));
        let captures = scan(job, directories, has_writers)?;
        let listed = listing.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        Ok(captures.into_iter().zip(listed).map(|(capture, stored)| Capture { stored, ..capture }).collect())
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
    capture.stored = archive.stored_files(Path::new(ROOT));
    Ok(())
}

/// Opens files that may be changing. A file that no longer exists is left out.
fn unchecked(source: Arc<Source>) -> Opener {
    let exactly = |file: File, size: u64| Box::new(buffered(file, size).chain(io::repeat(0)).take(size)) as _;
    Arc::new(move |entry| Ok(source.open_file(entry)?.map(|file| exactly(file, entry.stamp.size))))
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
    let Capture { source, entries, stored, staging } = capture;
    let open: Opener = Arc::new(move |entry| {
        if !(entry.is_settled && stored.contains(&(entry.path.clone(), entry.stamp))) {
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
