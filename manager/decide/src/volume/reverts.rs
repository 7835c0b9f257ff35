//! Reports volumes that have gone back to older data, or to none, until a user accepts that.

use cluster_state::View;
use cluster_types::backup::{BackupRecord, Repository, Subject};
use cluster_types::{Change, FormatVersion, Named, NamedKind, Timestamp, VolumeStep};

use super::problems::reference;
use super::step;
use super::users::is_dispensable;
use crate::backup::{BackupProblem, Policies, recovery_time, repositories_of, targets};

/// Returns the change with which a user accepts that a volume has gone back, if it has.
#[must_use]
pub fn accept_revert(named: &Named) -> Option<Change> {
    named.content.volume()?.reverted.map(|_| step(named.id, VolumeStep::Reverted(None)))
}

/// Returns the changes that report the empty start of a volume that had data. For one that has opted out
/// of backups, they only cause an event.
pub(crate) fn report_empty_start(view: &View, named: &Named, now: Timestamp) -> Vec<Change> {
    let Some(volume) = named.content.volume().filter(|volume| volume.generation.is_some()) else { return Vec::new() };
    let has_opted_out = Policies::of(view).volume(named).settings.enabled == Some(false);
    [Some(now)].into_iter().chain(has_opted_out.then_some(volume.reverted)).map(|at| step(named.id, VolumeStep::Reverted(at))).collect()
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
pub(super) fn problem(view: &View, named: &Named) -> Option<BackupProblem> {
    // Without a target, there would be no way to accept the data.
    let since = named.content.volume()?.reverted.filter(|_| targets(view).next().is_some())?;
    let (name, subject) = (reference(view, named), Subject::Volume(named.key()));
    let backups = repositories_of(view, &subject).flat_map(|stored| stored.backups_of(named));
    let (earlier, restored) = (backups.filter(|it| is_undecided(named, it)).max_by_key(|it| it.at), last_restore(view, &subject));
    // An earlier restore is not the cause.
    let restored = restored.filter(|(_, at)| *at >= since);
    let is_fresh = is_dispensable(view, &named.name) && restored.is_none();
    let other = earlier.filter(|earlier| is_fresh || restored.is_some_and(|(backup, _)| backup.at < earlier.at));
    let what = match other {
        _ if is_fresh => format!("volume {name} lacks its previous data, which was out of reach; its policy lets it start empty"),
        Some(newer) => format!("volume {name} was restored from an older backup than {}", newer.short_id()),
        None => format!("volume {name} was restored while its previous data, which may be newer, was out of reach"),
    };
    let restore = other.map(|backup| format!("; or use its last backup: cluster volume restore --at {} {name}", backup.short_id()));
    let fix = format!("check the data, and accept it with a backup: cluster volume backup {name}{}", restore.unwrap_or_default());
    Some(BackupProblem { what, fix })
}
