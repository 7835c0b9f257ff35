//! Reports volumes that have gone back to older data, or to none, and keeps the last backups of the data
//! that they gave up, until a user accepts that.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use cluster_state::View;
use cluster_types::backup::{BackupRecord, Repository, Subject};
use cluster_types::{Change, Generation, Named, NamedKind, Timestamp, VolumeStep};

use super::volume_problems::{is_unreachable, reference};
use super::{BackupProblem, is_known};
use crate::queries::backups::{recovery_time, repositories_of, targets};
use crate::queries::holds::{has_data_of, hold, newest_backups, overtaken_backups};
use crate::queries::users::is_dispensable;
use crate::queries::volumes::step;

/// The data that replaces that of a volume.
#[derive(Debug, Clone, Copy)]
pub(crate) enum NewData<'b> {
    /// The content of a backup.
    Backup(&'b BackupRecord),
    /// A directory that was set aside or found.
    Directory(Generation),
}

impl NewData<'_> {
    /// Returns whether this is the data of `backup`, or a later state of it.
    fn continues(self, backup: &BackupRecord) -> bool {
        match self {
            Self::Backup(source) => source.generation == backup.generation && source.at >= backup.at,
            Self::Directory(generation) => backup.generation == Some(generation),
        }
    }

    /// Returns whether a volume with this data lacks what its newest `backup` has.
    fn lacks(self, backup: &BackupRecord) -> bool {
        match self {
            Self::Backup(source) => source.at < backup.at,
            Self::Directory(_) => !self.continues(backup),
        }
    }
}

/// Returns the changes with which a user accepts that a volume has gone back, if it has.
#[must_use]
pub fn accept_revert(named: &Named) -> Vec<Change> {
    let Some(volume) = named.content.volume() else { return Vec::new() };
    let releases = volume.held_backups.iter().cloned().map(VolumeStep::Release);
    volume.reverted.map(|_| VolumeStep::Reverted(None)).into_iter().chain(releases).map(|it| step(named.id, it)).collect()
}

/// Returns the steps that release the backups whose data is back, and that hold the newest ones if their
/// data is out of reach. Reachable data is kept in another volume instead.
pub(crate) fn replace_data(view: &View, named: &Named, new: NewData) -> Vec<VolumeStep> {
    let releases = held(view, named).into_iter().filter(|backup| new.continues(backup)).map(|it| VolumeStep::Release(it.id.clone()));
    let is_own = matches!(new, NewData::Directory(it) if named.content.volume().is_some_and(|volume| volume.generation == Some(it)));
    let newest = newest_backups(view, named).into_iter().filter(|backup| new.lacks(backup));
    let is_own_backup = matches!(new, NewData::Backup(source) if has_data_of(named, source));
    let lost = newest.chain(
        overtaken_backups(view, named).into_iter().filter(|backup| if is_own_backup { new.lacks(backup) } else { !new.continues(backup) }),
    );
    releases.chain(lost.filter(|_| !is_own && is_unreachable(view, named)).map(hold)).collect()
}

/// Returns the changes that hold the last backups of other clusters with data that a volume lacks. `listed` has all
/// backups in the repository, each with the incarnation of the cluster that stored it.
#[must_use]
pub fn notice_newer_backups(view: &View, stored: &Repository, listed: &[(u64, BackupRecord)]) -> Vec<Change> {
    let Subject::Volume(key) = &stored.subject else { return Vec::new() };
    let named = view.named_by_name(NamedKind::Volume, key);
    let Some((named, cluster)) = named.zip(view.cluster()) else { return Vec::new() };
    let since = start_after_recovery(view, named);
    let unknown = || listed.iter().filter(|(_, backup)| !is_known(stored, &backup.id));
    // A target that was created again lists backups that the user has long known.
    let is_new_target = unknown().any(|(incarnation, _)| *incarnation == cluster.incarnation);
    let newest = unknown().map(|(_, backup)| backup.at).max();
    let is_successor = |backup: &BackupRecord| {
        !is_new_target && (backup.is_of(named) || Some(backup.at) == newest) && is_of_later_directory(view, stored, named, backup)
    };
    let is_missed = |(incarnation, backup): &&(u64, BackupRecord)| match incarnation.cmp(&cluster.incarnation) {
        Ordering::Less => since.map_or_else(|| is_successor(backup), |since| backup.at > since),
        Ordering::Equal => false,
        // This cluster has taken the bucket back from one that was recovered from it.
        Ordering::Greater => backup.is_of(named) && named.content.volume().is_some_and(|volume| !volume.continues(backup.generation)),
    };
    let missed = unknown().filter(is_missed).map(|(_, backup)| backup);
    last_of_each_generation(missed).map(|backup| step(named.id, hold(backup))).collect()
}

/// Returns whether a backup is from after the recovered state, and from another directory than the volume has.
fn is_of_later_directory(view: &View, stored: &Repository, named: &Named, backup: &BackupRecord) -> bool {
    let volume = named.content.volume().filter(|volume| volume.generation.is_some() && backup.generation.is_some());
    let mut recovered = stored.backups.iter().filter(|known| known.at < recovery_time(view));
    volume.is_some_and(|volume| !volume.continues(backup.generation)) && recovered.all(|known| known.at < backup.at)
}

/// Returns the time of the data with which a volume has started since the recovery, unless it kept its own.
fn start_after_recovery(view: &View, named: &Named) -> Option<Timestamp> {
    let restored = last_restore(view, &Subject::Volume(named.key())).filter(|(_, at)| *at >= recovery_time(view));
    let emptied = named.content.volume()?.reverted.filter(|at| *at >= recovery_time(view));
    restored.map(|(backup, _)| backup.at).or(emptied.map(|_| Timestamp::default()))
}

/// Returns the backup that was last restored from any target, and when.
pub(crate) fn last_restore<'v>(view: &'v View, subject: &Subject) -> Option<&'v (BackupRecord, Timestamp)> {
    repositories_of(view, subject).filter_map(|stored| stored.restored.as_ref()).max_by_key(|(_, at)| *at)
}

fn held<'v>(view: &'v View, named: &Named) -> Vec<&'v BackupRecord> {
    let Some(ids) = named.content.volume().map(|volume| &volume.held_backups).filter(|ids| !ids.is_empty()) else { return Vec::new() };
    repositories_of(view, &Subject::Volume(named.key())).flat_map(|stored| &stored.backups).filter(|it| ids.contains(&it.id)).collect()
}

/// Returns the newest of the backups that have the same generation, the oldest first.
fn last_of_each_generation<'b>(backups: impl IntoIterator<Item = &'b BackupRecord>) -> impl Iterator<Item = &'b BackupRecord> {
    let mut sorted = Vec::from_iter(backups);
    sorted.sort_by_key(|backup| backup.at);
    let last: BTreeMap<_, _> = sorted.iter().map(|backup| (backup.generation, &backup.id)).collect();
    Vec::from_iter(sorted.iter().copied().filter(|backup| last.get(&backup.generation) == Some(&&backup.id))).into_iter()
}

/// Reports the data that a volume has given up, and that no `-replaced-` volume within reach shows.
#[must_use]
pub fn problems(view: &View, named: &Named) -> Vec<BackupProblem> {
    // Without a target, there would be no way to accept the data.
    let since = named.content.volume().and_then(|volume| volume.reverted).filter(|_| targets(view).next().is_some());
    let mut others = Vec::from_iter(last_of_each_generation(held(view, named)).map(Some));
    if others.is_empty() && since.is_some() {
        others.push(None);
    }
    others.into_iter().map(|other| problem(view, named, since, other)).collect()
}

fn problem(view: &View, named: &Named, since: Option<Timestamp>, other: Option<&BackupRecord>) -> BackupProblem {
    let (name, restored) = (reference(view, named), last_restore(view, &Subject::Volume(named.key())));
    // An earlier restore is not the cause.
    let recovered = Some(recovery_time(view)).filter(|at| *at > Timestamp::default());
    let earliest = since.or(recovered).or(other.map(|backup| backup.at)).unwrap_or_default();
    let restored = restored.filter(|(_, at)| *at >= earliest).map(|(backup, _)| backup);
    let what = match other {
        _ if since.is_some() && restored.is_none() && is_dispensable(view, &named.name) => {
            format!("volume {name} lacks its previous data, which was out of reach; its policy lets it start empty")
        }
        Some(newer) if restored.is_some_and(|backup| backup.at < newer.at) => {
            format!("volume {name} was restored from an older backup than {}", newer.short_id())
        }
        Some(other) => {
            format!("volume {name} may lack data that is only in backup {}", other.short_id())
        }
        None => format!("volume {name} was restored while its previous data, which may be newer, was out of reach"),
    };
    let doubt = if other.is_some_and(|backup| backup.has_failed_test) { ", which has failed its test" } else { "" };
    let restore = other.map(|backup| format!("; or use its last backup{doubt}: cluster volume restore --at {} {name}", backup.short_id()));
    let fix = format!("check the data, and accept it with a backup: cluster volume backup {name}{}", restore.unwrap_or_default());
    BackupProblem::new(what, fix)
}
