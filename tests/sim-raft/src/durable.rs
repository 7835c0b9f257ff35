//! Checks what a disk would hold after a power loss.

use std::sync::Arc;

use cluster_raft::KeySet;
use cluster_raft::log::recovery::recover;
use cluster_raft::machine::snapshot_store::SnapshotStore;
use cluster_raft::types::LogId;

use crate::disk::SimDisk;

/// Returns whether the disk's durable data contains the entry, in the log or in a snapshot. The
/// data is read with the real recovery code.
pub(crate) fn holds(disk: &SimDisk, id: LogId) -> bool {
    let (durable, seals) = (disk.durable(), disk.keys());
    let in_log = recover(&durable, &seals).is_ok_and(|log| log.contents.range(&(id.index..=id.index)).any(|entry| entry.log_id == id));
    in_log || snapshot_covers(durable, seals, id)
}

/// Returns whether the durable log ends in a torn write. After a start it must not, because the next segment would turn
/// that into corruption.
pub(crate) fn has_torn_end(disk: &SimDisk) -> bool {
    recover(&disk.durable(), &disk.keys()).is_ok_and(|log| log.torn_bytes > 0)
}

fn snapshot_covers(disk: SimDisk, seals: KeySet, id: LogId) -> bool {
    let snapshots = SnapshotStore::open(Arc::new(disk), seals);
    snapshots.is_ok_and(|snapshots| snapshots.current().is_some_and(|(meta, _)| meta.last_log_id >= Some(id)))
}
