//! Which backups must be kept when a volume gives up its data.

use cluster_state::View;
use cluster_types::backup::{BackupRecord, Repository, Subject};
use cluster_types::{Change, Named, Timestamp, VolumeStep};

use crate::queries::backup_policy::Policies;
use crate::queries::backups::repositories_of;
use crate::queries::volumes::step;

/// Returns the changes that report the empty start of a volume that had data. For one that has opted out
/// of backups, they only cause an event.
pub(crate) fn report_empty_start(view: &View, named: &Named, now: Timestamp) -> Vec<Change> {
    let Some(volume) = named.content.volume().filter(|volume| volume.generation.is_some()) else { return Vec::new() };
    let mut steps = vec![VolumeStep::Reverted(Some(now))];
    if Policies::of(view).volume(named).settings.enabled == Some(false) {
        steps.push(VolumeStep::Reverted(volume.reverted));
    } else {
        steps.extend(newest_backups(view, named).into_iter().chain(overtaken_backups(view, named)).map(hold));
    }
    steps.into_iter().map(|it| step(named.id, it)).collect()
}

/// Returns the newest backup of a volume in each target.
pub(crate) fn newest_backups<'v>(view: &'v View, named: &Named) -> Vec<&'v BackupRecord> {
    repositories_of(view, &Subject::Volume(named.key())).filter_map(|stored| stored.backups_of(named).next_back()).collect()
}

/// Returns the last backup of a volume's own data in each target that has later ones of other data. That
/// happens after a recovery or a swap.
pub(crate) fn overtaken_backups<'v>(view: &'v View, named: &Named) -> Vec<&'v BackupRecord> {
    let overtaken = |stored: &'v Repository| {
        let (later, own) = stored.backups_of(named).rev().enumerate().find(|(_, backup)| has_data_of(named, backup))?;
        (later > 0).then_some(own)
    };
    repositories_of(view, &Subject::Volume(named.key())).filter_map(overtaken).collect()
}

pub(crate) fn has_data_of(named: &Named, backup: &BackupRecord) -> bool {
    backup.generation.is_some() && named.content.volume().is_some_and(|volume| volume.continues(backup.generation))
}

pub(crate) fn hold(backup: &BackupRecord) -> VolumeStep {
    VolumeStep::Hold(backup.id.clone())
}
