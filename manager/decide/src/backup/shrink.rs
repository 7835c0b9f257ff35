//! Notices that a volume has suddenly lost most of its data. The backup from before is then kept, so that
//! the schedule does not replace it with backups of the damage.

use cluster_types::Named;
use cluster_types::backup::{BackupRecord, CaptureMethod, Repository};

/// The smallest size whose halving counts. A smaller volume must become empty.
const MIN_BYTES: u64 = 4 << 10;

/// Returns the backup from before the volume shrank, unless a user has accepted that.
pub(super) fn shrunk_from<'r>(stored: &'r Repository, volume: &Named) -> Option<&'r BackupRecord> {
    let id = stored.shrunk_from.as_ref()?;
    stored.backups_of(volume).find(|backup| backup.id == *id)
}

/// Returns the backup compared with which the `next` one of `volume` has lost most of its data.
#[must_use]
pub fn detect_shrink<'r>(stored: &'r Repository, volume: &Named, next: &BackupRecord) -> Option<&'r BackupRecord> {
    // The dumps that replace a pause have the size of their volumes.
    let is_dump = |backup: &BackupRecord| backup.method == CaptureMethod::Dump;
    let before = shrunk_from(stored, volume).or_else(|| stored.backups_of(volume).rfind(|it| is_dump(it) == is_dump(next)))?;
    if is_dump(before) != is_dump(next) {
        // The sizes cannot be compared, so an earlier finding stands.
        return Some(before);
    }
    let was_restored = before.generation != next.generation && stored.restored.as_ref().is_some_and(|(_, at)| *at > before.at);
    let has_shrunk = next.size.saturating_mul(2) < before.size && (before.size >= MIN_BYTES || next.size == 0);
    (has_shrunk && !was_restored).then_some(before)
}
