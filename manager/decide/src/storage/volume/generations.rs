//! Decides which directories a node may start a task on, and which it may delete.

use std::collections::BTreeMap;

use cluster_state::View;
use cluster_types::backup::SCRATCH_LABEL;
use cluster_types::volume::{Deletion, VolumeInventory};
use cluster_types::{ContainerSpec, Generation, MountKind, Named, NamedKind, Node, NodeId, Task, bug};

use crate::queries::file_copies;
use crate::queries::standbys::awaits_conversion;
use crate::queries::users::may_start_empty;
use crate::queries::volumes::node_of;

/// Returns whether a node reports its directories. One without a registry has the fake runtime.
#[must_use]
pub fn has_inventory(node: &Node) -> bool {
    node.description.registry.is_some()
}

/// Returns whether the state records the generations of a node's directories.
fn is_tracked(view: &View, node: NodeId) -> bool {
    view.node(node).is_some_and(|node| has_inventory(node))
}

/// Returns the generation of each volume that a task must not start without. It is `None` for a new
/// volume, which must be recorded first. Otherwise the loss of its first writes would go unnoticed.
pub(crate) fn required_by(view: &View, task: &Task) -> BTreeMap<String, Option<Generation>> {
    let Some(spec) = view.spec_of(task) else { return BTreeMap::new() };
    let mounts = spec.task.container.volumes().zip(&task.volumes).filter_map(|(mount, id)| Some((mount, view.named(*id)?)));
    let required = mounts.filter(|(_, named)| !file_copies::is_unchanged(named) && !may_start_empty(view, spec, &named.name)).filter_map(
        |(mount, named)| {
            let generation = named.content.volume()?.generation.filter(|_| !awaits_conversion(view, named));
            let is_awaited = || !is_filled_at_launch(&spec.task.container, &mount.name) && will_be_recorded(view, named);
            (generation.is_some() || is_awaited()).then(|| (named.name.clone(), generation))
        },
    );
    required.collect()
}

/// Returns whether a spec has files without an upload,
/// which that only a volume without a directory gets.
fn is_filled_at_launch(container: &ContainerSpec, name: &str) -> bool {
    let mut mounts = container.mounts.iter().filter(|mount| matches!(&mount.kind, MountKind::Volume(volume) if volume.name == name));
    mounts.any(|mount| container.upload(&mount.target).is_none() && container.values.iter().any(|it| it.fills && it.target == mount.target))
}

/// Returns whether the next inventory of a volume's node gives it a generation.
fn will_be_recorded(view: &View, named: &Named) -> bool {
    let Some(node) = named.content.volume().filter(|volume| volume.options.is_empty()).and_then(|volume| volume.node) else { return false };
    // The node may also have directories that the state does not know.
    let is_crowded = || {
        let mut neighbors = view.named_of(NamedKind::Volume, "").filter(|other| node_of(other) == Some(node));
        neighbors.nth(VolumeInventory::MAX_DIRECTORIES / 2).is_some()
    };
    let is_listed = !named.labels.contains_key(SCRATCH_LABEL) && VolumeInventory::may_list(&named.name);
    is_listed && is_tracked(view, node) && !is_crowded() && !bug!(NewVolumeUnrecorded)
}

/// Returns whether a volume has a node, but no directory there yet.
pub(crate) fn is_unused(view: &View, named: &Named) -> bool {
    named.content.volume().is_some_and(|volume| volume.generation.is_none()) && will_be_recorded(view, named)
}

/// Returns what a node may delete as a volume's data or its stale copy. A disk that is mounted later can
/// have another directory with that name, which the next inventory then lists as found.
#[must_use]
pub fn deletion(view: &View, named: &Named, node: NodeId) -> Deletion {
    let Some(volume) = named.content.volume().filter(|_| is_tracked(view, node) && !bug!(CopyDeletedByName)) else {
        return Deletion::ByName;
    };
    if volume.node == Some(node) {
        volume.generation.map_or(Deletion::ByName, Deletion::Only)
    } else {
        volume.stale_generations.get(&node).copied().map_or(Deletion::Transfers, Deletion::Only)
    }
}
