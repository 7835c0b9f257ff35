//! Loads the changed parts of a snapshot into the page cache before it is sent.
//!
//! `btrfs send` waits for each extent before it reads the next. A database changes thousands of scattered pages, so the
//! disk's latency would limit the transfer.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::num::NonZeroU64;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use cluster_paths::Policy;
use rustix::fs::{Advice, OFlags, fadvise};
use tokio::io::AsyncReadExt as _;

use crate::error::failed;
use crate::program::{Program, blocking};
use crate::stream::{Extent, changed_extents};
use crate::{SnapshotError, SnapshotName, VolumeSet};

/// How much of the list of changes is used. That is enough for about 50,000 extents.
const MAX_LIST_BYTES: u64 = 4 << 20;
/// The kernel reads ahead by itself in larger extents.
const MAX_EXTENT_BYTES: u64 = 256 << 10;
/// How much is loaded for one snapshot.
const MAX_BYTES: u64 = 256 << 20;

impl VolumeSet {
    /// Starts to load the small extents that the snapshot in transit has and `base` lacks, and returns their total length.
    ///
    /// # Errors
    /// The snapshots cannot be read.
    pub async fn read_ahead(&self, name: SnapshotName, base: SnapshotName) -> Result<u64, SnapshotError> {
        let path = self.snapshot_directory().join(name.in_transit());
        let mut lister = Program::start("btrfs", &["--quiet", "send", "--no-data", "-p"], &[&self.snapshot(base)?, &path])?;
        let (output, mut list) = (lister.child.stdout.take().ok_or(SnapshotError::Stalled)?, Vec::new());
        output.take(MAX_LIST_BYTES).read_to_end(&mut list).await.map_err(failed("list the changes"))?;
        // A snapshot cannot be deleted until the program has exited.
        lister.child.kill().await.map_err(failed("list the changes"))?;
        blocking("read the snapshot", move || load(&path, &list)).await
    }
}

fn load(snapshot: &Path, list: &[u8]) -> io::Result<u64> {
    let (root, mut total) = (File::open(snapshot)?, 0);
    let extents = Vec::from_iter(changed_extents(list).filter(|extent| extent.length <= MAX_EXTENT_BYTES));
    for of_file in extents.chunk_by(|one, next| one.path == next.path) {
        // The list can name a file by a path that a later rename gives to something else.
        let (path, flags) = (OsStr::from_bytes(of_file[0].path), OFlags::RDONLY | OFlags::NONBLOCK);
        let Ok(file) = cluster_paths::open(&root, path, flags, Policy::NoSymlinks) else { continue };
        for Extent { offset, length, .. } in of_file {
            if total + length > MAX_BYTES {
                return Ok(total);
            }
            total += fadvise(&file, *offset, NonZeroU64::new(*length), Advice::WillNeed).map_or(0, |()| *length);
        }
    }
    Ok(total)
}
