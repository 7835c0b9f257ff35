//! The replacement of a volume's directory, by a copy on another node or by a restored backup.
//!
//! Each move has an id, so only the current move can be completed or aborted. The process that
//! copies the data is not part of the state. See docs/decisions/0026.

use serde::{Deserialize, Serialize};

use super::Volume;
use crate::{Generation, NodeId, RequestId, Timestamp};

/// The number of moves whose generations a volume remembers.
const MAX_REMEMBERED_MOVES: usize = 32;

/// A volume move in progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VolumeMove {
    /// The id of the move. Volumes that move together share it.
    pub id: RequestId,
    /// The destination node.
    pub to: NodeId,
    /// Whether the destination gets a backup instead of the current data. It may then be the
    /// volume's own node.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_restore: bool,
}

impl VolumeMove {
    /// The id that a recovery gives to the moves in its state, which may have ended either way since.
    pub const RECOVERED: RequestId = RequestId::from_bits(0);
}

/// A rename that a committed restore still requires. The leader repeats it until it has succeeded,
/// which for a lost node is when that node returns.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PendingRename {
    /// The volume's data is still in the directory of the volume with this name, which was restored.
    SetAside(String),
    /// The volume's data is still in the directory of the scratch volume with this name.
    Adopt(String),
}

/// A step of a volume move.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum VolumeStep {
    /// Starts the move. Tasks that use the volume are stopped, and no new task can use it.
    Leave(VolumeMove),
    /// Completes the move after all data has been copied to the destination.
    Arrive(RequestId),
    /// Aborts the move. The volume stays on its node.
    Stay(RequestId),
    /// Records that a node has deleted its stale copy.
    Clear(NodeId),
    /// Completes a restore. The data is in the scratch volume with this name.
    Restored(RequestId, String),
    /// Records that the volume's node has performed the pending rename.
    Renamed(PendingRename),
    /// Records which directory on the volume's node holds the data, if any does.
    Identify(Option<Generation>),
    /// Records that the volume's node lacks that directory.
    Missing,
    /// Records the time of a restore that could not keep the replaced data, or that a user has accepted it.
    Reverted(Option<Timestamp>),
    /// Adds the backup with this ID to [`Volume::held_backups`].
    Hold(String),
    /// Removes it from them.
    Release(String),
    /// Records that the directory is on this node, which is the owner of the volume's set. The tasks that were stopped
    /// for the set may start there, even if the node is being drained.
    Follow(NodeId),
}

impl Volume {
    /// Returns whether the volume's tasks are being stopped for a restore.
    #[must_use]
    pub fn is_being_restored(&self) -> bool {
        self.moving.as_ref().is_some_and(|moving| moving.is_restore)
    }

    /// Records that `node` now stores the data, and returns the previous node.
    pub fn set_node(&mut self, node: NodeId) -> Option<NodeId> {
        if self.node != Some(node) {
            (self.generation, self.is_missing) = (None, false);
        }
        self.returned = false;
        self.clear_copy(node);
        self.node.replace(node)
    }

    fn clear_copy(&mut self, node: NodeId) {
        self.remains.remove(&node);
        self.stale_generations.remove(&node);
    }

    /// Applies a step of a move.
    ///
    /// # Errors
    /// Returns the reason that the step is invalid, and leaves the volume unchanged.
    pub fn step(&mut self, step: &VolumeStep) -> Result<(), String> {
        match step {
            VolumeStep::Leave(next) => self.begin_move(next)?,
            VolumeStep::Arrive(id) => {
                let to = self.end_move(*id)?;
                self.stale_generations.extend(self.node.zip(self.generation));
                self.moved_from.extend(self.generation);
                self.moved_from.drain(..self.moved_from.len().saturating_sub(MAX_REMEMBERED_MOVES));
                let left = self.set_node(to);
                self.remains.extend(left.filter(|_| !crate::bug!(OldCopyStays)));
            }
            VolumeStep::Stay(id) => {
                // A restore leaves no partial copy under the volume's name.
                let has_copy = !self.is_being_restored();
                let to = self.end_move(*id)?;
                self.remains.extend(has_copy.then_some(to));
                self.returned = true;
            }
            VolumeStep::Restored(id, scratch) => {
                let to = self.end_move(*id)?;
                // The tasks may return to their node even if it is being drained.
                self.returned = self.set_node(to) == Some(to);
                self.pending = Some(PendingRename::Adopt(scratch.clone()));
                (self.generation, self.is_missing, self.reverted) = (None, false, None);
                self.moved_from.clear();
            }
            VolumeStep::Identify(generation) => (self.generation, self.is_missing) = (*generation, false),
            VolumeStep::Missing => self.is_missing = self.generation.is_some(),
            VolumeStep::Reverted(None) => self.reverted = None,
            VolumeStep::Reverted(at) => (self.reverted, self.moved_from) = (*at, Vec::new()),
            VolumeStep::Hold(id) => drop(self.held_backups.insert(id.clone())),
            VolumeStep::Release(id) => drop(self.held_backups.remove(id)),
            VolumeStep::Renamed(done) => drop(self.pending.take_if(|pending| pending == done)),
            VolumeStep::Clear(node) => self.clear_copy(*node),
            VolumeStep::Follow(node) => {
                self.returned = self.node.replace(*node) == Some(*node);
                self.is_missing &= self.returned;
            }
        }
        Ok(())
    }

    fn begin_move(&mut self, next: &VolumeMove) -> Result<(), String> {
        if self.moving.as_ref().is_some_and(|moving| moving != next) {
            return Err("the volume is already being moved".to_owned());
        }
        let is_in_place = next.is_restore && self.node == Some(next.to);
        if (self.each_node && !is_in_place) || !self.options.is_empty() {
            return Err("per-node volumes and volumes with mount options cannot be moved".to_owned());
        }
        if !next.is_restore && (self.pending.is_some() || self.node.is_none_or(|node| node == next.to)) {
            return Err(format!("there is no data to move to node {}", next.to));
        }
        if self.remains.contains(&next.to) {
            return Err(format!("node {} still has a stale copy of the volume, which is being deleted", next.to));
        }
        self.moving = Some(next.clone());
        Ok(())
    }

    /// Ends the move with the given id and returns its destination.
    fn end_move(&mut self, id: RequestId) -> Result<NodeId, String> {
        let ended = self.moving.take_if(|moving| moving.id == id);
        ended.map(|moving| moving.to).ok_or_else(|| "the volume move is no longer in progress".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_active_migration_can_finish_and_stale_copies_are_tracked() {
        let [one, two, three] = [1, 2, 3].map(NodeId::from_bits);
        let [first, second] = [1, 2].map(RequestId::from_bits);
        let leave = |id, to| VolumeStep::Leave(VolumeMove { id, to, is_restore: false });
        let generation = Generation::from_bits(5);
        let mut volume = Volume { node: Some(one), generation: Some(generation), ..Volume::default() };
        assert!(volume.step(&leave(first, one)).is_err(), "the volume is already on that node");
        volume.step(&leave(first, two)).unwrap();
        assert!(volume.step(&leave(second, three)).is_err(), "two moves at once");
        assert!(volume.step(&VolumeStep::Arrive(second)).is_err());
        volume.step(&VolumeStep::Stay(first)).unwrap();
        assert_eq!((volume.node, &volume.moving, volume.remains.contains(&two)), (Some(one), &None, true));
        assert!(volume.step(&VolumeStep::Arrive(first)).is_err(), "the move was aborted");
        assert!(volume.step(&leave(second, two)).is_err(), "the stale copy must be deleted first");
        volume.step(&VolumeStep::Clear(two)).unwrap();
        volume.step(&leave(second, two)).unwrap();
        volume.step(&VolumeStep::Arrive(second)).unwrap();
        assert_eq!((volume.node, &volume.remains), (Some(two), &[one].into()));
        assert_eq!(volume.stale_generations, [(one, generation)].into());
        volume.step(&VolumeStep::Clear(one)).unwrap();
        assert!(volume.stale_generations.is_empty());
    }
}
