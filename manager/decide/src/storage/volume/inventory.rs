//! Compares the volume directories that a node reports with what the state says about that node.
//!
//! The state learns the generation of each new directory, and notices when one is gone. A directory
//! that the state does not expect is never deleted or used: it becomes a volume of its own, or is
//! listed as found if its name is free. See docs/decisions/0044-volume-generations.md.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_state::View;
use cluster_types::backup::SCRATCH_LABEL;
use cluster_types::compose::upload::{COPY_LABEL, COPY_UNCHANGED};
use cluster_types::volume::{FOUND_LABEL, VolumeInventory};
use cluster_types::{
    Change, Generation, IdStream, Meta, Named, NamedContent, NamedId, NamedKind, NamedStep, NodeId, NodeStep, Object, ObjectKey,
    PendingRename, Timestamp, Version, Volume, VolumeStep, bug,
};

use super::renames::{awaits_rename, set_aside};
use crate::queries::backups::predates_recovery;
use crate::queries::file_copies;
use crate::queries::holds::report_empty_start;
use crate::queries::users::is_dispensable;
use crate::queries::volumes::{require_unchanged, step};
use crate::validate;

/// The most directories of one node that are listed as found, and the most that are set aside. Further
/// ones follow when a user has dealt with those.
const MAX_FOUND: usize = 100;

/// Returns a value that changes whenever the state expects other directories on a node. An inventory
/// is valid only if this value was the same before it was requested and after it arrived.
#[must_use]
pub fn expectations(view: &View, node: NodeId) -> Vec<(NamedId, Version)> {
    let sets = view.standby_sets().filter(|(_, set)| set.nodes().contains(&node)).map(|(named, _)| named);
    involving(view, node).map(|(named, _)| named).chain(sets).map(|named| (named.id, named.meta.version)).collect()
}

/// Returns the names of the volumes whose data a node should have, each with whether it is missing.
#[must_use]
pub fn claims(view: &View, node: NodeId) -> BTreeMap<String, bool> {
    let recorded = involving(view, node).filter(|(_, volume)| volume.node == Some(node) && volume.generation.is_some());
    recorded.take(VolumeInventory::MAX_DIRECTORIES).map(|(named, volume)| (named.name.clone(), volume.is_missing)).collect()
}

/// Returns the volume `name` if it has no node yet, and `node` has found a directory with that name.
#[must_use]
pub fn awaiting_found_data<'v>(view: &'v View, name: &str, node: NodeId) -> Option<&'v Arc<Named>> {
    view.node(node).filter(|node| node.found_volumes.contains(name))?;
    view.named_by_name(NamedKind::Volume, name).filter(|named| is_free(named))
}

/// Returns whether a volume will have a directory, but has no node yet.
fn is_free(named: &Named) -> bool {
    named.content.volume().is_some_and(|volume| volume.node.is_none() && volume.options.is_empty())
}

/// Returns the volumes that have a directory on a node, or are about to get or lose one there.
fn involving(view: &View, node: NodeId) -> impl Iterator<Item = (&Arc<Named>, &Volume)> {
    let volumes = view.named_of(NamedKind::Volume, "").filter_map(|named| Some((named, named.content.volume()?)));
    volumes.filter(move |(_, volume)| {
        volume.node == Some(node) || volume.remains.contains(&node) || volume.moving.as_ref().is_some_and(|moving| moving.to == node)
    })
}

/// Returns the changes that a node's inventory requires, in groups that must each be applied
/// atomically. `seed` generates the IDs of new volumes.
#[must_use]
pub fn reconcile(view: &View, now: Timestamp, seed: u128, node: NodeId, inventory: &VolumeInventory) -> Vec<Vec<Change>> {
    let Some(known) = view.node(node) else { return Vec::new() };
    let room = MAX_FOUND.saturating_sub(involving(view, node).filter(|(named, _)| named.labels.contains_key(FOUND_LABEL)).count());
    let mut survey = Survey { view, now, node, ids: IdStream::new(0, seed), new_names: BTreeSet::new(), room };
    let (mut groups, mut expected) = (Vec::new(), BTreeSet::new());
    for (named, volume) in involving(view, node).filter(|(_, volume)| volume.options.is_empty()) {
        expected.insert(&named.name);
        expected.extend(volume.pending.iter().map(|(PendingRename::SetAside(name) | PendingRename::Adopt(name))| name));
        let is_settled = volume.node == Some(node) && volume.moving.is_none() && !awaits_rename(view, named);
        if view.is_held(named.id) {
            // The node is replacing the directory.
        } else if is_settled && !named.labels.contains_key(SCRATCH_LABEL) {
            groups.push(survey.compare(named, volume, inventory));
        } else if volume.node == Some(node) && volume.moving.is_none() {
            groups.extend(end_impossible_rename(named, volume, inventory));
        }
    }
    let mut found = BTreeSet::new();
    for (name, directory) in inventory.directories.iter().filter(|(name, _)| !expected.contains(name)) {
        let namesakes: Vec<&Arc<Named>> = view.volumes_named(name).collect();
        if directory.is_replicated && !namesakes.is_empty() {
            // The node has yet to learn that its standby has taken over, and then sets the directory aside.
        } else if let Some(changes) = survey.return_to_volume(&namesakes, directory.generation) {
            groups.push(changes);
        } else if directory.is_standalone || bug!(FoundDataIgnored) {
            // Only `docker volume` manages it.
        } else if !namesakes.iter().all(|named| is_free(named)) {
            groups.push(survey.keep_beside(&namesakes, directory.generation));
        } else if found.len() < MAX_FOUND && validate::content(name, &NamedContent::Volume(Volume::default())).is_empty() {
            found.insert(name.clone());
        }
    }
    groups.extend((found != known.found_volumes).then(|| vec![Change::Node(node, NodeStep::FoundVolumes(found))]));
    groups.retain(|group| !group.is_empty());
    groups
}

/// Returns the changes that end a restore whose new directory was lost before its rename. The volume is
/// then missing like any other, so `status` reports it, and a user can restore or remove it.
fn end_impossible_rename(named: &Arc<Named>, volume: &Volume, inventory: &VolumeInventory) -> Option<Vec<Change>> {
    let Some(pending @ PendingRename::Adopt(source)) = &volume.pending else { return None };
    let is_lost = !inventory.directories.contains_key(source) && inventory.generation(&named.name) != Some(volume.generation?);
    is_lost
        .then(|| vec![require_unchanged(named), step(named.id, VolumeStep::Renamed(pending.clone())), step(named.id, VolumeStep::Missing)])
}

/// The comparison for one node.
struct Survey<'v> {
    view: &'v View,
    now: Timestamp,
    node: NodeId,
    ids: IdStream,
    /// The names of the volumes that this comparison creates.
    new_names: BTreeSet<String>,
    /// The number of directories that may still be set aside.
    room: usize,
}

impl Survey<'_> {
    /// Compares a volume of the node with the directory that has its name.
    fn compare(&mut self, named: &Arc<Named>, volume: &Volume, inventory: &VolumeInventory) -> Vec<Change> {
        let actual = inventory.generation(&named.name);
        if actual == volume.generation && !volume.is_missing {
            // After a recovery, a newer record shows that the data has survived, even if its node is removed later.
            let renewal =
                || vec![require_unchanged(named), step(named.id, VolumeStep::Identify(None)), step(named.id, VolumeStep::Identify(actual))];
            return if actual.is_some() && predates_recovery(self.view, named) { renewal() } else { Vec::new() };
        }
        let is_replaceable = self.is_disposable(named) && (actual.is_some() || file_copies::is_unchanged(named));
        if actual == volume.generation || volume.generation.is_none() || is_replaceable {
            let is_emptied = volume.generation.is_some_and(|own| Some(own) != actual) && !file_copies::is_unchanged(named);
            let mut changes = vec![require_unchanged(named)];
            if is_emptied {
                changes.push(step(named.id, VolumeStep::Identify(None)));
                changes.extend(report_empty_start(self.view, named, self.now));
            }
            changes.push(step(named.id, VolumeStep::Identify(actual)));
            return changes;
        }
        // A task that may start empty creates a directory. Without one, the loss must be reported, or the
        // volume's backups would fail forever.
        if self.is_disposable(named) && self.view.volume_user(named.id).is_some() {
            return Vec::new();
        }
        let stranger = actual.and_then(|_| self.set_aside(&named.name, actual));
        let changes: Vec<Change> = (!volume.is_missing).then(|| step(named.id, VolumeStep::Missing)).into_iter().chain(stranger).collect();
        if changes.is_empty() { changes } else { [require_unchanged(named)].into_iter().chain(changes).collect() }
    }

    /// Returns whether a volume may start empty: it is an unchanged copy, or its services allow that.
    fn is_disposable(&self, named: &Named) -> bool {
        file_copies::is_unchanged(named) || is_dispensable(self.view, &named.name)
    }

    /// Moves a volume's record here if its node was removed and this is the very directory that it had,
    /// as on a host that has left and joined again.
    fn return_to_volume(&mut self, namesakes: &[&Arc<Named>], generation: Option<Generation>) -> Option<Vec<Change>> {
        let is_orphan = |(_, volume): &(&Arc<Named>, &Volume)| {
            let is_settled = volume.moving.is_none() && volume.pending.is_none();
            is_settled && generation.is_some() && volume.generation == generation && volume.node.and_then(|it| self.view.node(it)).is_none()
        };
        let (named, volume) = namesakes.iter().filter_map(|named| Some((*named, named.content.volume()?))).find(is_orphan)?;
        Some(if volume.each_node {
            let removal = Change::Remove { key: ObjectKey::Named(named.id), expect: Some(named.meta.version) };
            vec![removal, self.per_node_volume(Named::clone(named), generation)]
        } else {
            vec![
                require_unchanged(named),
                Change::Named(named.id, NamedStep::Place(self.node)),
                step(named.id, VolumeStep::Identify(generation)),
            ]
        })
    }

    /// Makes a volume of a directory whose name belongs to volumes with other data.
    fn keep_beside(&mut self, namesakes: &[&Arc<Named>], generation: Option<Generation>) -> Vec<Change> {
        let Some(namesake) = namesakes.first() else { return Vec::new() };
        let is_of_other_node = |volume: &Volume| volume.each_node && volume.options.is_empty() && volume.node != Some(self.node);
        // Only a task can tell whether the copy of a file has data, and only a global service is sure to start one here.
        let is_unexamined = namesake.labels.contains_key(COPY_LABEL) && !file_copies::has_global_user(self.view, namesake);
        if !is_unexamined && namesakes.iter().all(|named| named.content.volume().is_some_and(is_of_other_node)) {
            let mut own = Named::clone(namesake);
            // A task that uses the copy reports whether it has been changed.
            own.labels.entry(COPY_LABEL.to_owned()).and_modify(|state| COPY_UNCHANGED.clone_into(state));
            return vec![self.per_node_volume(own, None)];
        }
        self.set_aside(&namesake.name, generation).map(|change| vec![require_unchanged(namesake), change]).unwrap_or_default()
    }

    fn per_node_volume(&mut self, like: Named, generation: Option<Generation>) -> Change {
        let content = NamedContent::Volume(Volume { node: Some(self.node), each_node: true, generation, ..Volume::default() });
        Change::Create(Object::Named(Arc::new(Named { meta: Meta::default(), id: self.ids.next_id(), content, ..like })))
    }

    /// Makes a volume of found data. It has its generation from the start, so that an early loss is noticed.
    fn set_aside(&mut self, name: &str, generation: Option<Generation>) -> Option<Change> {
        self.room = self.room.checked_sub(1)?;
        let mut kept = Arc::unwrap_or_clone(set_aside(self.view, self.now, self.ids.next_id(), (name, self.node), &self.new_names));
        kept.labels.insert(FOUND_LABEL.to_owned(), String::new());
        if let NamedContent::Volume(volume) = &mut kept.content {
            volume.generation = generation;
        }
        self.new_names.insert(kept.name.clone());
        Some(Change::Create(Object::Named(Arc::new(kept))))
    }
}
