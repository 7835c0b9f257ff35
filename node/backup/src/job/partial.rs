//! Lets a restore continue with the files of an earlier attempt that was interrupted.
//!
//! The files are written in the job's work directory, from which the daemon keeps them for a while if the
//! process ends early. Nothing in them is trusted: each part is compared with its hash.

use std::fs;
use std::io;
use std::path::Path;

use cluster_runtime::{VolumeDirectories, remove_tree};

use super::Job;
use crate::limits::check_space;
use crate::repository::Snapshot;

/// The smallest snapshot whose files are worth keeping.
const MIN_BYTES: u64 = 32 << 20;

/// Restores a snapshot as the directory `destination`.
pub(super) fn restore(job: &Job, snapshot: &Snapshot<'_>, destination: &Path) -> io::Result<()> {
    let (id, work) = (&job.repository()?.snapshot, job.host.work_directory()?);
    let earlier = take_earlier(&job.host.setup.volumes, id, &work.join("earlier")).then(|| work.join("earlier"));
    if check_space(&work, snapshot.size).is_err() {
        // The space that a node reports includes what other restores have left.
        job.host.setup.volumes.partial_restores(None).iter().for_each(|other| drop(remove_tree(other)));
    }
    if snapshot.size < MIN_BYTES {
        return snapshot.restore(destination, None);
    }
    let partial = work.join(VolumeDirectories::restore_name(id));
    match snapshot.restore(&partial, earlier.as_deref()) {
        Err(error) if error.kind() == io::ErrorKind::StorageFull => remove_tree(&partial).and(Err(error)),
        restored => restored.and_then(|()| fs::rename(partial, destination)),
    }
}

/// Moves the files of an earlier attempt to `place`, and returns whether there were any. The rename
/// keeps two restores from using the same ones.
fn take_earlier(volumes: &VolumeDirectories, snapshot: &str, place: &Path) -> bool {
    volumes.partial_restores(Some(snapshot)).iter().any(|found| fs::rename(found, place).is_ok())
}
