//! The changes that a restore makes.
//!
//! A backup is first restored into a scratch volume, while the service keeps running. One log entry
//! then assigns that data to the volume, and the replaced data to a new volume. The nodes rename
//! their directories afterwards, and no task starts until they have. A restore therefore either
//! changes nothing or completes, whichever process fails.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_state::View;
use cluster_types::backup::{BackupRecord, Repository, SCRATCH_LABEL, Subject};
use cluster_types::{
    Change, IdStream, Meta, Named, NamedContent, NamedId, NamedKind, NamedStep, NodeId, NodeState, Object, ObjectKey, PendingRename,
    RequestId, Timestamp, Volume, VolumeMove, VolumeStep, bug,
};

use super::reverts::{NewData, replace_data};
use crate::base::node_loss::is_lost;
use crate::queries::backups::repositories_of;
use crate::queries::standbys::awaits_release;
use crate::queries::volumes::{node_of, step};
use crate::storage::volume::marks;
use crate::storage::volume::renames::{new_volume, set_aside};

/// Selects a backup.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum BackupChoice {
    /// The newest backup.
    #[default]
    Newest,
    /// The newest backup that was made at or before this time.
    At(Timestamp),
    /// The backup whose ID starts with this text.
    Id(String),
    /// The newest backup that has not failed its test, and is not that of a removed volume.
    Best,
    /// The backup that has one of these IDs, which a user has confirmed.
    Confirmed(Vec<String>),
}

/// Returns the chosen backup of a subject with its repository, from `target` or from any target.
///
/// # Errors
/// Describes why no single backup matches.
pub(super) fn choose_backup<'v>(
    view: &'v View,
    subject: &Subject,
    target: Option<NamedId>,
    choice: &BackupChoice,
) -> Result<(&'v Repository, &'v BackupRecord), String> {
    let stored = repositories_of(view, subject).filter(|stored| target.is_none_or(|target| target == stored.target));
    let all: Vec<_> = stored.flat_map(|stored| stored.backups.iter().map(move |backup| (stored, backup))).collect();
    let volume = if let Subject::Volume(key) = subject { view.named_by_name(NamedKind::Volume, key) } else { None };
    let matches = |(_, backup): &&(&Repository, &BackupRecord)| match choice {
        BackupChoice::Newest => true,
        BackupChoice::At(time) => backup.at <= *time,
        BackupChoice::Id(prefix) => backup.id.starts_with(prefix),
        BackupChoice::Best => !backup.has_failed_test && volume.is_some_and(|volume| backup.is_of(volume)),
        BackupChoice::Confirmed(ids) => ids.contains(&backup.id),
    };
    // A backup whose hosts are all lost is chosen only if there is no other.
    let is_readable = |stored: &Repository| stored.holders.is_empty() || stored.holders.iter().any(|node| !is_lost(view.node(*node)));
    let suspects = if *choice == BackupChoice::Best { counterparts_of_failed(view, subject) } else { BTreeSet::new() };
    let rank = |(stored, backup): &&(&Repository, &BackupRecord)| {
        (is_readable(stored), !suspects.contains(&backup.id), !backup.at.is_ahead_of(view.time()), backup.at)
    };
    match (choice, all.iter().filter(matches).max_by_key(rank)) {
        (BackupChoice::Id(prefix), _) if all.iter().filter(matches).count() > 1 => Err(format!("several backups start with `{prefix}`")),
        (_, Some(found)) => Ok(*found),
        (BackupChoice::At(_), None) if !all.is_empty() => Err(format!("{subject} has no backup from that time or earlier")),
        (BackupChoice::Id(prefix), None) => Err(format!("{subject} has no backup `{prefix}`")),
        (BackupChoice::Best, None) if !all.is_empty() => {
            Err(format!("each backup of {subject} has failed its test, or is that of a removed volume with the same name"))
        }
        (BackupChoice::Confirmed(_), None) => Err(format!("{subject} does not have the backup that was confirmed")),
        (_, None) => Err(format!("{subject} has no backups")),
    }
}

/// Returns the IDs of the untested backups whose counterpart in another target has failed its test. Each target
/// gets a backup of its own, so the two that are closest in time have nearly the same data.
pub(super) fn counterparts_of_failed<'v>(view: &'v View, subject: &Subject) -> BTreeSet<&'v String> {
    let closest = |stored: &'v Repository, to: &BackupRecord| stored.backups.iter().min_by_key(|backup| backup.at.0.abs_diff(to.at.0));
    let (all, mut suspects) = (Vec::from_iter(repositories_of(view, subject)), BTreeSet::new());
    for &own in &all {
        for failed in own.backups.iter().filter(|backup| backup.has_failed_test) {
            let others = all.iter().filter(|other| other.target != own.target).filter_map(|other| closest(other, failed));
            let untested = others.filter(|it| it.verified.is_none() && !it.has_failed_test && it.generation == failed.generation);
            suspects.extend(untested.filter(|it| closest(own, it) == Some(failed)).map(|it| &it.id));
        }
    }
    suspects
}

/// Returns whether all hosts that stored a repository have been removed from the cluster. Its backups
/// can be read only if one of them joins again.
pub(crate) fn is_given_up(view: &View, stored: &Repository) -> bool {
    !stored.holders.is_empty() && stored.holders.iter().all(|node| view.node(*node).is_none())
}

/// Returns a new scratch volume for the operation `owner`. `number` distinguishes its volumes.
#[must_use]
pub fn scratch_volume(owner: RequestId, number: u64, node: NodeId) -> Arc<Named> {
    let labels = BTreeMap::from([(SCRATCH_LABEL.to_owned(), owner.to_string())]);
    let volume = Volume { node: Some(node), ..Volume::default() };
    new_volume(IdStream::new(number, owner.bits()).next_id(), format!("restore-{}-{number}", owner.short()), labels, volume)
}

/// A volume whose new data is complete in another volume.
#[derive(Debug, Clone)]
pub struct RestoredVolume {
    /// The volume's name.
    pub name: String,
    /// The volume's ID, or `None` if it must be created.
    pub id: Option<NamedId>,
    /// The volume that has the data, with its generation if the cluster records generations.
    pub scratch: Arc<Named>,
    /// The backup that the data is from, unless it is a directory that was set aside or found.
    pub backup: Option<BackupRecord>,
}

/// Returns the changes that complete the restore `owner`, which must be applied atomically, and the
/// names of the volumes that keep the replaced data.
#[must_use]
pub fn commit_restore(view: &View, now: Timestamp, owner: RequestId, volumes: &[RestoredVolume]) -> (Vec<Change>, Vec<String>) {
    let (mut changes, mut kept, mut ids) = (Vec::new(), BTreeSet::new(), IdStream::new(u64::MAX, owner.bits()));
    for RestoredVolume { name, id, scratch, backup } in volumes {
        changes.push(Change::Remove { key: ObjectKey::Named(scratch.id), expect: None });
        let (node, generation) = (node_of(scratch), scratch.content.volume().and_then(|volume| volume.generation));
        let Some(id) = id else {
            let volume = Volume { node, generation, pending: Some(PendingRename::Adopt(scratch.name.clone())), ..Volume::default() };
            changes.push(Change::Create(Object::Named(new_volume(ids.next_id(), name.clone(), BTreeMap::new(), volume))));
            continue;
        };
        let mut id = *id;
        let old = view.named(id);
        if let Some(old) = old.filter(|old| old.content.volume().is_some_and(|it| it.each_node) && node_of(old) != node) {
            id = ids.next_id();
            let volume = Volume { node, each_node: true, pending: Some(PendingRename::Adopt(scratch.name.clone())), ..Volume::default() };
            changes.extend(replace_per_node_volume(view, owner, &marks::with_data_of(old, scratch, now), (id, volume)));
        } else {
            changes.extend(old.and_then(|old| marks::relabel(old, marks::with_data_of(old, scratch, now))));
            changes.push(step(id, VolumeStep::Restored(owner, scratch.name.clone())));
            let new = generation.map(|generation| backup.as_ref().map_or(NewData::Directory(generation), NewData::Backup));
            changes.extend(old.zip(new).into_iter().flat_map(|(old, new)| replace_data(view, old, new)).map(|it| step(id, it)));
        }
        changes.extend(generation.map(|_| step(id, VolumeStep::Identify(generation))));
        let Some(old) = old.filter(|_| !bug!(ReplacedDataForgotten)) else { continue };
        if let Some(old_node) = keeping_node(view, old) {
            let replaced = set_aside(view, now, ids.next_id(), (name, old_node), &kept);
            kept.insert(replaced.name.clone());
            changes.push(Change::Create(Object::Named(replaced)));
        } else if generation.is_some() && node_of(old).is_some() && generation != old.content.volume().and_then(|it| it.generation) {
            changes.push(step(id, VolumeStep::Reverted(Some(now))));
        }
    }
    (changes, kept.into_iter().collect())
}

/// Returns the changes that replace the record of a per-node volume with one on another node. If that
/// node has an unchanged copy, its directory is kept under another name and is then found.
fn replace_per_node_volume(view: &View, owner: RequestId, old: &Named, (id, volume): (NamedId, Volume)) -> Vec<Change> {
    let end = old.content.volume().filter(|it| it.moving.is_some()).map(|_| step(old.id, VolumeStep::Stay(owner)));
    let obsolete = view.volumes_named(&old.name).filter(|other| other.id == old.id || node_of(other) == volume.node);
    let removals: Vec<Change> = obsolete.map(|other| Change::Remove { key: ObjectKey::Named(other.id), expect: None }).collect();
    let new = Named { meta: Meta::default(), id, content: NamedContent::Volume(volume), ..old.clone() };
    end.into_iter().chain(removals).chain([Change::Create(Object::Named(Arc::new(new)))]).collect()
}

/// Returns the changes that stop the users of volumes for the restore `owner` on `node`.
#[must_use]
pub fn begin_restore(view: &View, owner: RequestId, node: NodeId, volumes: &[NamedId]) -> Vec<Change> {
    let begin = |id: &NamedId| {
        // The record of a per-node volume never changes its node. If that was removed, its tasks have stopped.
        let own = view.named(*id).and_then(|named| named.content.volume()).filter(|volume| volume.each_node).and_then(|it| it.node);
        let to = own.map_or(Some(node), |own| view.node(own).map(|_| own))?;
        Some(step(*id, VolumeStep::Leave(VolumeMove { id: owner, to, is_restore: true })))
    };
    volumes.iter().filter_map(begin).collect()
}

/// Returns the node on which a volume's data is kept when a restore replaces it.
pub(super) fn keeping_node(view: &View, named: &Named) -> Option<NodeId> {
    named.content.volume().filter(|volume| !volume.is_missing)?.node.filter(|node| view.node(*node).is_some())
}

/// Returns the changes that end the restore `owner` for volumes that get no data. Those whose node is
/// still lost start empty on `node`. Their old directories are found if that node returns.
#[must_use]
pub fn commit_empty(view: &View, owner: RequestId, node: NodeId, volumes: &[NamedId]) -> Vec<Change> {
    let end = |id: &NamedId| {
        let is_still_lost = view.named(*id).and_then(|named| node_of(named)).is_some_and(|home| is_lost(view.node(home)));
        [step(*id, VolumeStep::Stay(owner))].into_iter().chain(is_still_lost.then_some(Change::Named(*id, NamedStep::Place(node))))
    };
    volumes.iter().flat_map(end).collect()
}

/// Returns the volumes whose pending rename is possible now, each with its node. A directory is
/// renamed only when every older occupant of its new name has been set aside.
#[must_use]
pub fn next_renames(view: &View) -> Vec<(&Arc<Named>, NodeId, &PendingRename)> {
    let mut claimed = BTreeSet::new();
    let mut renames = Vec::new();
    for named in view.named_of(NamedKind::Volume, "") {
        let Some((node, pending)) = named.content.volume().and_then(|volume| volume.node.zip(volume.pending.as_ref())) else { continue };
        let is_next = match pending {
            PendingRename::SetAside(from) => claimed.insert((node, from)) && !awaits_release(view, from, node),
            PendingRename::Adopt(_) => !view.has_replaced_data(&named.name, node),
        };
        if is_next && view.node(node).is_some_and(|node| node.status.state == NodeState::Ready) {
            renames.push((named, node, pending));
        }
    }
    renames
}
