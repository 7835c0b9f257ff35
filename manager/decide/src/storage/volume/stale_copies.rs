//! Decides what happens to the second copy of a volume that a move leaves behind.
//!
//! A copy is deleted only while another node confirms that it has the volume. A recovered state is
//! older than the disks, so it never causes a deletion. A copy that may be the better one becomes a
//! listed volume, as the data that a restore replaces does.

use std::collections::BTreeSet;

use cluster_state::View;
use cluster_types::{Change, IdStream, Named, NamedKind, NodeId, Object, Timestamp, Volume, VolumeMove, VolumeStep};

use super::renames::set_aside;
use crate::queries::volumes::step;

/// What is known about a volume's directory on a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    /// The node has confirmed that it has the directory.
    Present,
    /// The node has confirmed that it does not.
    Absent,
    /// The node is down or was removed.
    Unknown,
}

/// Returns whether the stale copy on `node` may be deleted, given what the volume's own node has. Deleting an
/// absent copy discards the rest of an interrupted transfer.
#[must_use]
pub fn may_delete(named: &Named, node: NodeId, own: Presence, copy: Presence) -> bool {
    // After a restore or an empty start, the volume's directory does not have the data of the copy.
    let is_replaced = |volume: &Volume| volume.stale_generations.get(&node).is_some_and(|it| !volume.continues(Some(*it)));
    (own == Presence::Present && !named.content.volume().is_some_and(is_replaced)) || copy == Presence::Absent
}

/// Plans the changes that keep copies instead of deleting them.
pub struct Keeper<'v> {
    view: &'v View,
    now: Timestamp,
    ids: IdStream,
    names: BTreeSet<String>,
}

impl<'v> Keeper<'v> {
    /// `seed` generates the IDs of new volumes.
    #[must_use]
    pub fn new(view: &'v View, now: Timestamp, seed: u128) -> Self {
        Self { view, now, ids: IdStream::new(0, seed), names: BTreeSet::new() }
    }

    /// Returns the changes that turn a node's stale copy into a volume of its own. If a node is too
    /// old for that, the directory stays where it is.
    pub fn keep(&mut self, named: &Named, node: NodeId) -> Vec<Change> {
        let mut changes = vec![step(named.id, VolumeStep::Clear(node))];
        if self.view.node(node).is_some() {
            let kept = set_aside(self.view, self.now, self.ids.next_id(), (&named.name, node), &self.names);
            self.names.insert(kept.name.clone());
            changes.push(Change::Create(Object::Named(kept)));
        }
        changes
    }

    /// Returns the changes with which a recovery distrusts what its state says about moves.
    pub fn after_recovery(&mut self) -> Vec<Change> {
        let (view, mut changes) = (self.view, Vec::new());
        for named in view.named_of(NamedKind::Volume, "") {
            let Some(volume) = named.content.volume() else { continue };
            if let Some(moving) = volume.moving.as_ref().filter(|moving| !moving.is_restore) {
                let again = view.node(moving.to).map(|_| VolumeStep::Leave(VolumeMove { id: VolumeMove::RECOVERED, ..moving.clone() }));
                let steps = [VolumeStep::Stay(moving.id), VolumeStep::Clear(moving.to)].into_iter().chain(again);
                changes.extend(steps.map(|next| step(named.id, next)));
            }
            changes.extend(volume.remains.iter().flat_map(|node| self.keep(named, *node)));
        }
        changes
    }

    /// Returns the changes that end a recovered move, given what its two nodes have. The destination
    /// has a directory only once the copy is complete, and the source loses its own only after that.
    pub fn end_recovered_move(
        &mut self,
        named: &Named,
        (from, source): (NodeId, Presence),
        (to, target): (NodeId, Presence),
    ) -> Vec<Change> {
        let has_arrived =
            self.view.node(to).is_some() && (target == Presence::Present || (source, target) == (Presence::Absent, Presence::Unknown));
        let (end, other, presence) = if has_arrived {
            (VolumeStep::Arrive(VolumeMove::RECOVERED), from, source)
        } else {
            (VolumeStep::Stay(VolumeMove::RECOVERED), to, target)
        };
        let rest = if presence == Presence::Absent { vec![step(named.id, VolumeStep::Clear(other))] } else { self.keep(named, other) };
        [step(named.id, end)].into_iter().chain(rest).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use cluster_types::{Author, Generation, Meta, NamedContent, NamedId, NodeDescription, NodeStep, RequestId};

    use super::Presence::{Absent, Present, Unknown};
    use super::*;
    use crate::testbed::{Testbed, node_id};

    const DATA: NamedId = NamedId::from_bits(1);

    /// Returns a recovered cluster in whose state the volume `data` was moving from node 1 to node 2,
    /// and then took the `later` steps.
    fn recovered(later: &[VolumeStep]) -> Testbed {
        let mut bed = Testbed::new(2);
        let describe =
            |description: &NodeDescription| NodeDescription { format: cluster_types::FormatVersion::CURRENT, ..description.clone() };
        bed.apply(bed.view().nodes().map(|node| Change::Node(node.id, NodeStep::Describe(describe(&node.description)))).collect());
        let content = NamedContent::Volume(Volume { node: Some(node_id(1)), ..Volume::default() });
        let named = Named { meta: Meta::default(), id: DATA, name: "data".into(), labels: [].into(), author: Author::default(), content };
        let leave = VolumeStep::Leave(VolumeMove { id: RequestId::from_bits(9), to: node_id(2), is_restore: false });
        let steps = [&leave].into_iter().chain(later).map(|next| step(named.id, next.clone()));
        bed.apply([Change::Create(Object::Named(Arc::new(named.clone())))].into_iter().chain(steps).collect());
        bed.apply(Keeper::new(&bed.view(), bed.now, 1).after_recovery());
        bed
    }

    /// Returns the node of `data`, and then those of the volumes that keep its other copies.
    fn nodes(bed: &Testbed) -> Vec<u128> {
        let view = bed.view();
        let volumes: Vec<_> = view.named_of(NamedKind::Volume, "").filter_map(|named| named.content.volume()).collect();
        assert!(volumes.iter().all(|volume| volume.remains.is_empty() && volume.moving.is_none()), "nothing is left to delete");
        volumes.iter().map(|volume| volume.node.unwrap().bits()).collect()
    }

    #[test]
    fn a_recovered_move_ends_where_the_data_is_and_deletes_nothing() {
        for (source, target, expected) in [
            (Absent, Present, &[2][..]),
            (Absent, Unknown, &[2]),
            (Present, Present, &[2, 1]),
            (Unknown, Present, &[2, 1]),
            (Present, Absent, &[1]),
            (Unknown, Absent, &[1]),
            (Absent, Absent, &[1]),
            (Present, Unknown, &[1, 2]),
            (Unknown, Unknown, &[1, 2]),
        ] {
            let mut bed = recovered(&[]);
            let view = bed.view();
            let mut holder = Keeper::new(&view, bed.now, 2);
            bed.apply(holder.end_recovered_move(view.named(DATA).unwrap(), (node_id(1), source), (node_id(2), target)));
            assert_eq!(nodes(&bed), expected, "{source:?} to {target:?}");
        }
    }

    #[test]
    fn a_stale_copy_is_kept_if_the_volume_has_started_empty_since_the_move() {
        let ([from, to], id) = ([1, 2].map(node_id), RequestId::from_bits(9));
        let identify = |bits| VolumeStep::Identify(Some(Generation::from_bits(bits)));
        let mut volume = Volume { node: Some(from), ..Volume::default() };
        let mut is_deleted_after = |steps: &[VolumeStep]| {
            for next in steps {
                volume.step(next).unwrap();
            }
            let content = NamedContent::Volume(volume.clone());
            let named =
                Named { meta: Meta::default(), id: DATA, name: "data".into(), labels: [].into(), author: Author::default(), content };
            may_delete(&named, from, Present, Present)
        };
        let leave = VolumeStep::Leave(VolumeMove { id, to, is_restore: false });
        assert!(is_deleted_after(&[identify(1), leave, VolumeStep::Arrive(id), identify(2)]));
        assert!(!is_deleted_after(&[VolumeStep::Reverted(Some(Timestamp(5))), identify(3)]));
    }

    #[test]
    fn a_recovery_keeps_the_copies_that_its_state_calls_stale() {
        assert_eq!(nodes(&recovered(&[VolumeStep::Arrive(RequestId::from_bits(9))])), [2, 1]);
    }
}
