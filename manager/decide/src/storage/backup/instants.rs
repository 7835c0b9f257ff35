//! Finds backups of one instant for volumes that are written together.
//!
//! The snapshots of one backup are stored one after the other, and the state lists them only when all are
//! stored. A recovery reads the lists from the target, and so can find a part of an interrupted backup.

use cluster_state::View;
use cluster_types::backup::Subject;
use cluster_types::{Named, NamedId, Timestamp};

use super::restore::BackupChoice;
use super::restore_plan::{Companions, SelectedBackup, select_backup};

/// Returns the backup of a subject that was made at exactly this time, if it qualifies for `choice`.
pub(super) fn backup_at(view: &View, subject: &Subject, target: NamedId, at: Timestamp, choice: &BackupChoice) -> Option<SelectedBackup> {
    let found = select_backup(view, subject, Some(target), &BackupChoice::At(at)).ok()?;
    (found.backup.at == at && !(found.backup.has_failed_test && *choice == BackupChoice::Best)).then_some(found)
}

/// Returns an older backup of `named` than the `selected` one, if a volume that is written together with
/// it has no later one for this `choice`. The text says so, for the user.
pub(super) fn common_backup(
    view: &View,
    named: &Named,
    selected: &SelectedBackup,
    choice: &BackupChoice,
) -> Option<(SelectedBackup, String)> {
    if !matches!(choice, BackupChoice::Newest | BackupChoice::Best) {
        return None;
    }
    let companions = Companions::of(view, named);
    let older = companions.captured_with(named).filter_map(|other| {
        let at = select_backup(view, &Subject::Volume(other.key()), Some(selected.target), choice).ok()?.backup.at;
        let own = backup_at(view, &selected.subject, selected.target, at, choice)?;
        (at < selected.backup.at && own.backup.is_of(named)).then_some((own, other))
    });
    let (own, other) = older.min_by_key(|(own, _)| own.backup.at)?;
    let (newer, subject) = (selected.backup.short_id(), &selected.subject);
    Some((own, format!("backup {newer} of {subject} is newer, but volume {} has no usable backup of that instant", other.name)))
}
