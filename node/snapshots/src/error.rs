//! The errors of pools, snapshots and transfers.

use std::io;
use std::path::PathBuf;

use bytesize::ByteSize;

use crate::{SnapshotName, StreamError};

/// The reason why an operation has failed. The volumes and the complete snapshots are unchanged.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The kernel cannot mount btrfs.
    #[error("the kernel of this host does not support btrfs")]
    NoKernelSupport,
    /// A program is not installed.
    #[error("`{0}` is not installed on this host; install the package {1}")]
    NoProgram(&'static str, &'static str),
    /// A program has failed.
    #[error("`{command}` failed: {message}")]
    Program {
        /// The program and its first argument.
        command: String,
        /// Its error output.
        message: String,
    },
    /// The pool cannot grow.
    #[error("the disk of {} needs {} more free space", path.display(), ByteSize(*bytes))]
    NoSpace {
        /// The pool's directory.
        path: PathBuf,
        /// How much is missing.
        bytes: u64,
    },
    /// A snapshot would have an empty directory instead of some data.
    #[error("{0} is a btrfs subvolume inside the volume, and a snapshot would omit its files; replace it with a directory")]
    NestedSubvolume(String),
    /// The set already has data that containers may have written.
    #[error("{} already has data", .0.display())]
    Occupied(PathBuf),
    /// The set lacks a complete snapshot.
    #[error("this host does not have the snapshot {0}")]
    NoSnapshot(SnapshotName),
    /// A received stream is not what it should be.
    #[error("the received snapshot is damaged: {0}")]
    Stream(#[from] StreamError),
    /// The other host or the disk has stopped responding.
    #[error("the transfer has made no progress for {} seconds", crate::transfer::STALL_TIMEOUT.as_secs())]
    Stalled,
    /// A system call has failed.
    #[error("cannot {0}: {1}")]
    Io(&'static str, io::Error),
}

/// Returns a function that adds the failed action to an error.
pub(crate) fn failed<E: Into<io::Error>>(action: &'static str) -> impl Fn(E) -> SnapshotError {
    move |error| SnapshotError::Io(action, error.into())
}
