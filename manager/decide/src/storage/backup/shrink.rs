//! Notices that a volume has suddenly lost most of its data. The backup from before is then kept, so that
//! the schedule does not replace it with backups of the damage.

use cluster_types::Named;
use cluster_types::backup::{BackupRecord, CaptureMethod, Repository, RepositoryStep};

/// The smallest size whose halving counts. A smaller volume must become empty.
const MIN_BYTES: u64 = 4 << 10;
/// The number of further shrinks whose backups are kept while the first is reported.
const MAX_LATER_SHRINKS: usize = 10;

/// Returns the backup from before the volume shrank, unless a user has accepted that.
pub(super) fn shrunk_from<'r>(stored: &'r Repository, volume: &Named) -> Option<&'r BackupRecord> {
    let id = stored.shrunk_from.as_ref()?;
    stored.backups_of(volume).find(|backup| backup.id == *id)
}

/// Returns the backups before and after each further shrink since the one that is reported. Both are kept,
/// so that the shrink remains visible when the backups after them expire.
pub(super) fn later_shrinks<'r>(stored: &'r Repository, volume: &Named) -> Vec<[&'r BackupRecord; 2]> {
    let Some(first) = shrunk_from(stored, volume) else { return Vec::new() };
    let later = Vec::from_iter(stored.backups_of(volume).filter(|it| it.at > first.at && is_dump(it) == is_dump(first)));
    later.windows(2).map(|pair| [pair[0], pair[1]]).filter(|[before, next]| has_shrunk(before, next)).take(MAX_LATER_SHRINKS).collect()
}

/// Returns whether a backup has the size of a dump. The dumps that replace a pause have that of their volumes.
fn is_dump(backup: &BackupRecord) -> bool {
    backup.method == CaptureMethod::Dump
}

/// Returns the backup compared with which the `next` one of `volume` has lost most of its data.
#[must_use]
pub fn detect_shrink<'r>(stored: &'r Repository, volume: &Named, next: &BackupRecord) -> Option<&'r BackupRecord> {
    let before = shrunk_from(stored, volume).or_else(|| stored.backups_of(volume).rfind(|it| is_dump(it) == is_dump(next)))?;
    if is_dump(before) != is_dump(next) {
        // The sizes cannot be compared, so an earlier finding stands.
        return Some(before);
    }
    let is_same_data = before.generation == next.generation || volume.content.volume().is_some_and(|it| it.continues(before.generation));
    // A user may go back to a smaller backup, but a restore of the damage does not repair it.
    let was_restored =
        !is_same_data && shrunk_from(stored, volume).is_none() && stored.restored.as_ref().is_some_and(|(_, at)| *at > before.at);
    (has_shrunk(before, next) && !was_restored).then_some(before)
}

/// Returns whether `next` lacks most of the data of `before`.
pub(super) fn has_shrunk(before: &BackupRecord, next: &BackupRecord) -> bool {
    next.size.saturating_mul(2) < before.size && (before.size >= MIN_BYTES || next.size == 0)
}

/// Returns the step that records what the `listed` backups show, if they are newer than all that the state knows.
/// A recovery finds such backups.
#[must_use]
pub fn detect_missed_shrink(stored: &Repository, volume: &Named, listed: &[BackupRecord]) -> Option<RepositoryStep> {
    let is_missed = |backup: &&BackupRecord| {
        backup.is_of(volume) && !stored.expired.contains(&backup.id) && stored.backups.iter().all(|known| known.at < backup.at)
    };
    let (mut missed, mut replayed) = (Vec::from_iter(listed.iter().filter(is_missed)), stored.clone());
    missed.sort_by_key(|backup| backup.at);
    for backup in missed {
        replayed.shrunk_from = detect_shrink(&replayed, volume, backup).map(|larger| larger.id.clone());
        replayed.backups.push(backup.clone());
    }
    (replayed.shrunk_from != stored.shrunk_from).then_some(RepositoryStep::ShrunkFrom(replayed.shrunk_from))
}
