//! The errors of a replicator.

use std::io;

use cluster_snapshots::SnapshotError;

/// The reason why a step of replication has failed. Each can be repeated.
#[derive(Debug, thiserror::Error)]
pub enum ReplicatorError {
    /// The pool or a transfer has failed.
    #[error(transparent)]
    Snapshots(#[from] SnapshotError),
    /// The standby could not apply the changes since a base, and needs a full transfer.
    #[error("the standby could not apply the changes, and will get a full copy: {0}")]
    BaseRejected(String),
    /// The connection has failed.
    #[error("the standby is unreachable: {0}")]
    Unreachable(String),
    /// The two nodes have different records, or the record has changed during a transfer.
    #[error("the volume's owner or standby has changed")]
    RoleChanged,
    /// The node has become the owner, but has no snapshot to start from.
    #[error("this node has taken the volume over, but its copy is missing")]
    CopyMissing,
    /// The owner has no live data.
    #[error("the volume's data is missing from the pool")]
    DataMissing,
    /// The owner's disk has gone back in time, as after the restore of a disk image.
    #[error("its data is older than the standby's copy, which is therefore kept (see \"Restored disks\" in docs/standby.md)")]
    DataOutdated,
    /// The standby has refused or failed a request.
    #[error("the standby reports: {0}")]
    Refused(String),
    /// The containers or the directories of the volumes cannot be adjusted.
    #[error("{0}")]
    Volumes(#[source] io::Error),
    /// The record cannot be read or saved.
    #[error("cannot use the file with the volume's owner and standby: {0}")]
    Store(#[source] io::Error),
    /// The containers cannot be limited to the lease.
    #[error("cannot enforce the volume's lease: {0}")]
    Fence(#[source] io::Error),
}
