//! Captures volumes with a btrfs snapshot, whose cost does not depend on their size.
//!
//! A volume is an ordinary directory, so the snapshot is one of the subvolume that contains it. That
//! also covers all volumes of a task at one instant.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use cluster_backup_host::btrfs::{SNAPSHOT_DIRECTORY, btrfs, delete_snapshot, place_snapshot};

use super::{Capture, Pause};
use crate::tree::Source;

const BTRFS_MAGIC: u32 = 0x9123_683e;
/// The inode number of the root directory of every subvolume.
const SUBVOLUME_INODE: u64 = 256;
/// The inode number of the empty directory that stands for a nested subvolume in a snapshot.
const PLACEHOLDER_INODE: u64 = 2;

/// Takes a snapshot below `work`, and returns the scans of the directories in it and the length of the
/// pause. Returns `None` if no single snapshot can hold all of their data, or if btrfs-progs is not
/// installed.
pub(crate) fn snapshot(directories: &[PathBuf], work: &Path, writers: &impl Pause, limit: Duration) -> Option<(Vec<Capture>, Duration)> {
    let directories: Vec<PathBuf> = directories.iter().map(|directory| fs::canonicalize(directory).ok()).collect::<Option<_>>()?;
    let subvolume = subvolume_of(directories.first()?)?;
    if directories.iter().any(|directory| subvolume_of(directory) != Some(subvolume)) {
        return None;
    }
    btrfs(&["filesystem", "sync"], &[subvolume])?;
    let now = SystemTime::now();
    let pause = take(subvolume, &place_snapshot(subvolume, work)?, writers, limit);
    let scan = |directory: &PathBuf| {
        let source = Source::open(&snapshot_path(directory, work).ok()?).ok()?;
        let capture = Capture::new(source, PathBuf::new(), now).ok()?;
        // A nested subvolume may also have a device number of its own.
        capture.entries.iter().all(|entry| entry.stamp.inode != PLACEHOLDER_INODE && entry.stamp.inode >> 40 == 0).then_some(capture)
    };
    let captures = pause.and_then(|pause| Some((directories.iter().map(scan).collect::<Option<_>>()?, pause)));
    if captures.is_none() {
        delete_snapshot(work);
    }
    captures
}

/// Takes a snapshot while the writers are paused, because btrfs may leave out the unsynced data of a file
/// that is written meanwhile. If the pause expires first, the snapshot is still what a power failure
/// after the last sync would have left.
fn take(subvolume: &Path, copy: &Path, writers: &impl Pause, limit: Duration) -> Option<Duration> {
    let create = || btrfs(&["subvolume", "snapshot"], &[subvolume, copy]);
    if limit.is_zero() {
        return create().map(|()| limit);
    }
    let mut created = None;
    let paused = writers.during(limit, &mut |_| {
        created = create();
        Ok(())
    });
    created.and(paused.ok()).map(|paused| paused.duration)
}

/// Returns the path that a directory has in the snapshot below `work`.
pub(crate) fn snapshot_path(directory: &Path, work: &Path) -> io::Result<PathBuf> {
    let directory = fs::canonicalize(directory)?;
    let within = subvolume_of(&directory).and_then(|subvolume| directory.strip_prefix(subvolume).ok());
    Ok(work.join(SNAPSHOT_DIRECTORY).join(within.ok_or(io::ErrorKind::NotFound)?))
}

fn subvolume_of(directory: &Path) -> Option<&Path> {
    let device = fs::metadata(directory)
        .ok()
        .filter(|_| rustix::fs::statfs(directory).is_ok_and(|disk| u32::try_from(disk.f_type) == Ok(BTRFS_MAGIC)))?
        .dev();
    let within = directory.ancestors().map_while(|path| Some((path, fs::metadata(path).ok().filter(|found| found.dev() == device)?.ino())));
    within.into_iter().find(|(_, inode)| *inode == SUBVOLUME_INODE).map(|(path, _)| path)
}
