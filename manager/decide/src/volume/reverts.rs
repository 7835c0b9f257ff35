//! Reports volumes that have gone back to older data, or to none, until a user accepts that.

use std::sync::Arc;

use cluster_state::View;
use cluster_types::backup::{BackupRecord, Repository, Subject};
use cluster_types::{Change, FormatVersion, Named, NamedKind, Timestamp, VolumeStep};

use super::problems::reference;
use super::step;
use super::users::is_dispensable;
use crate::backup::{BackupProblem, Coverage, recovery_time, repositories_of, targets};

/// Returns the change with which a user accepts that a volume has gone back, if it has.
#[must_use]
pub fn accept_revert(named: &Named) -> Option<Change> {
    named.content.volume()?.reverted.map(|_| step(named.id, VolumeStep::Reverted(None)))
}

/// Returns the change that reports a volume which was restored after a recovery, if `foreign` has newer
/// backups that its record lacked. Those are the ones that earlier incarnations stored in the repository.
#[must_use]
pub fn notice_newer_backups(view: &View, stored: &Repository, foreign: &[BackupRecord]) -> Option<Change> {
    let Subject::Volume(key) = &stored.subject else { return None };
    let named = view.named_by_name(NamedKind::Volume, key).filter(|_| view.supports(FormatVersion::GENERATIONS))?;
    let (restored, at) = last_restore(view, &stored.subject).filter(|(_, at)| *at >= recovery_time(view))?;
    let is_known = |backup: &BackupRecord| stored.expired.contains(&backup.id) || stored.backups.iter().any(|it| it.id == backup.id);
    foreign.iter().any(|backup| backup.at > restored.at && !is_known(backup)).then(|| step(named.id, VolumeStep::Reverted(Some(*at))))
}

/// Returns the backup that was last restored from any target, and when.
fn last_restore<'v>(view: &'v View, subject: &Subject) -> Option<&'v (BackupRecord, Timestamp)> {
    repositories_of(view, subject).filter_map(|stored| stored.restored.as_ref()).max_by_key(|(_, at)| *at)
}

/// Returns whether a backup has the data from before a volume went back, and no user has accepted that yet.
pub(crate) fn is_undecided(named: &Named, backup: &BackupRecord) -> bool {
    named.content.volume().is_some_and(|volume| volume.reverted.is_some() && volume.generation != backup.generation)
}

/// Reports a return to older data, or an empty start, that no `-replaced-` volume shows.
pub(super) fn problem(view: &View, named: &Arc<Named>, coverage: &Coverage) -> Option<BackupProblem> {
    // Without a target, there would be no way to accept the data.
    let since = named.content.volume()?.reverted.filter(|_| targets(view).next().is_some())?;
    let (name, subject) = (reference(view, named), Subject::Volume(named.key()));
    let backups = repositories_of(view, &subject).flat_map(|stored| stored.backups_of(named));
    let (earlier, restored) = (backups.filter(|it| is_undecided(named, it)).max_by_key(|it| it.at), last_restore(view, &subject));
    let is_fresh = is_dispensable(view, &named.name) && restored.is_none_or(|(_, at)| *at < since);
    let other = earlier.filter(|earlier| is_fresh || restored.is_some_and(|(backup, _)| backup.at < earlier.at));
    let what = match other {
        _ if is_fresh && !coverage.includes(named) => return None,
        _ if is_fresh => format!("volume {name} has started empty, as its policy allows, while its data was out of reach"),
        Some(newer) => format!("volume {name} was restored from an older backup than {}", newer.short_id()),
        None => format!("volume {name} was restored while its previous data, which may be newer, was out of reach"),
    };
    let restore = other.map(|backup| format!("; or use its last backup: cluster volume restore --at {} {name}", backup.short_id()));
    let fix = format!("check the data, and accept it with a backup: cluster volume backup {name}{}", restore.unwrap_or_default());
    Some(BackupProblem { what, fix })
}
