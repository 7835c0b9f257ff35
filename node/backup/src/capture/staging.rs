//! Keeps copies of a volume's changing files, and updates them by writing only what differs. If the file
//! system has reflinks, large files are cloned instead, which reads none of their data.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::time::Instant;

use crate::limits::{check_space, in_parallel};
use crate::tree::{BLOCK_BYTES, Entry, Source, Stamp, next_data, patch, read_block};

/// The size of the parts of a file that are compared in parallel.
const SEGMENT_BYTES: u64 = 32 << 20;

/// The copies, which are named by inode so that a renamed file keeps its copy.
pub(crate) struct Staging {
    directory: PathBuf,
    /// For each copy, the stamp of the content that it is known to have, if there is one.
    copies: HashMap<u64, Option<Stamp>>,
    /// The copies that share their blocks with the originals.
    clones: HashSet<u64>,
}

impl Staging {
    pub(super) fn new(directory: PathBuf) -> Self {
        Self { directory, copies: HashMap::new(), clones: HashSet::new() }
    }

    /// Returns the path at which a file's copy is kept.
    pub(crate) fn path(&self, entry: &Entry) -> PathBuf {
        self.directory.join(entry.stamp.inode.to_string())
    }

    pub(super) fn is_current(&self, entry: &Entry) -> bool {
        self.copies.get(&entry.stamp.inode) == Some(&Some(entry.stamp))
    }

    /// Makes the copies of `files` equal to the originals. Without a `deadline`, the files may be
    /// changing. With one, they must not be, and the error is `TimedOut` if the deadline passes.
    pub(super) fn refresh(&mut self, source: &Source, files: &[Entry], deadline: Option<Instant>) -> io::Result<()> {
        let files: Vec<&Entry> = files.iter().map(|entry| (entry.stamp.inode, entry)).collect::<BTreeMap<_, _>>().into_values().collect();
        if files.is_empty() {
            return Ok(());
        }
        fs::create_dir_all(&self.directory)?;
        // A flush would take too long during a pause, so no stamp vouches for the copies made then.
        let settled: Vec<&Entry> = files.iter().copied().filter(|entry| entry.is_settled && deadline.is_none()).collect();
        source.flush(&settled)?;
        let mut segments = Vec::new();
        for entry in &files {
            check_deadline(deadline)?;
            let is_new = self.copies.insert(entry.stamp.inode, None).is_none();
            if !self.try_clone(source, entry, is_new, deadline)? {
                self.open(entry)?.set_len(entry.stamp.size)?;
                segments.extend((0..entry.stamp.size.div_ceil(SEGMENT_BYTES)).map(|number| (*entry, number * SEGMENT_BYTES)));
            }
        }
        in_parallel(&segments, |(entry, start)| self.copy_segment(source, entry, *start, deadline)).map_err(explain)?;
        // A file that could not be opened has been moved or deleted, which changes its stamp.
        let is_there = |entry: &&Entry| source.open_file(entry).is_ok_and(|file| file.is_some());
        self.copies.extend(settled.into_iter().filter(is_there).map(|entry| (entry.stamp.inode, Some(entry.stamp))));
        Ok(())
    }

    fn open(&self, entry: &Entry) -> io::Result<File> {
        File::options().write(true).create(true).truncate(false).open(self.path(entry)).map_err(explain)
    }

    /// Returns whether the file system can clone this file.
    pub(super) fn can_clone(&self, source: &Source, entry: &Entry) -> bool {
        let probe = fs::create_dir_all(&self.directory).and_then(|()| File::create(self.directory.join("probe")));
        probe.ok().zip(source.open_file(entry).ok().flatten()).is_some_and(|(probe, file)| rustix::fs::ioctl_ficlone(probe, file).is_ok())
    }

    /// Makes a copy share the blocks of its original, and returns whether that has made them equal. A
    /// clone must first flush the file, so a small one is compared instead during a pause.
    fn try_clone(&mut self, source: &Source, entry: &Entry, is_new: bool, deadline: Option<Instant>) -> io::Result<bool> {
        let is_possible = is_new || self.clones.contains(&entry.stamp.inode);
        let is_faster = deadline.is_none() || entry.stamp.size >= SEGMENT_BYTES;
        let Some(original) = (is_possible && is_faster).then(|| source.open_file(entry)).transpose()?.flatten() else { return Ok(false) };
        let copy = self.open(entry)?;
        // The last block of a file can be cloned only to the end of another.
        copy.set_len(0)?;
        if rustix::fs::ioctl_ficlone(&copy, &original).is_err() {
            self.clones.remove(&entry.stamp.inode);
            return Ok(false);
        }
        self.clones.insert(entry.stamp.inode);
        copy.set_len(entry.stamp.size)?;
        check_unchanged(source, entry, &original, deadline).map(|()| true)
    }

    fn copy_segment(&self, source: &Source, entry: &Entry, start: u64, deadline: Option<Instant>) -> io::Result<()> {
        let Some(original) = source.open_file(entry)? else { return deadline.map_or(Ok(()), |_| Err(changed_during_pause(entry))) };
        let end = entry.stamp.size.min(start + SEGMENT_BYTES);
        let copy = File::options().read(true).write(true).open(self.path(entry))?;
        if [&original, &copy].iter().all(|file| next_data(file, start) >= end) {
            return check_unchanged(source, entry, &original, deadline);
        }
        check_space(&self.directory, end - start)?;
        let block_length = |offset: u64| usize::try_from(end - offset).unwrap_or(usize::MAX).min(BLOCK_BYTES);
        let (mut data, mut buffer) = (vec![0; block_length(start)], vec![0; block_length(start)]);
        for offset in (start..end).step_by(BLOCK_BYTES) {
            check_deadline(deadline)?;
            let length = read_block(&original, offset, &mut data[..block_length(offset)]);
            let length = length.map_err(crate::context(format!("cannot read {:?} in the volume", entry.path)))?;
            patch(&copy, offset, &data[..length], &mut buffer)?;
        }
        check_unchanged(source, entry, &original, deadline)
    }
}

/// Fails if a file has changed during the pause that ends at `deadline`.
fn check_unchanged(source: &Source, entry: &Entry, original: &File, deadline: Option<Instant>) -> io::Result<()> {
    let has_changed = deadline.is_some() && source.stamp(&original.metadata()?) != entry.stamp;
    if has_changed { Err(changed_during_pause(entry)) } else { Ok(()) }
}

pub(super) fn check_deadline(deadline: Option<Instant>) -> io::Result<()> {
    if deadline.is_some_and(|deadline| Instant::now() > deadline) { Err(io::ErrorKind::TimedOut.into()) } else { Ok(()) }
}

fn changed_during_pause(entry: &Entry) -> io::Error {
    io::Error::new(
        io::ErrorKind::Interrupted,
        format!("{:?} was changed by a process that is not one of the volume's containers", entry.path),
    )
}

fn explain(error: io::Error) -> io::Error {
    if error.kind() != io::ErrorKind::StorageFull {
        return error;
    }
    io::Error::other(format!(
        "there is no space for a copy of the files that are being written ({error}): free some space, or name a dump command in `x-backup`"
    ))
}
