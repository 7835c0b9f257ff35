//! Computes the change to the peers of a network view once for all sessions that have the same peers.

use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use cluster_types::{AddedBlock, SyncUpdate, ViewItem, ViewItems};
use prost::Message as _;

use crate::pb;
use crate::pb::view_item::Item;

const MAX_BLOCKS_PER_ITEM: usize = 4_000;
/// Nearly all sessions have the peers of one of the last few rounds.
const MAX_CACHED_CHANGES: usize = 8;

/// The change from one set of peers to another.
pub struct PeerChange {
    /// The peers that are removed or sent in full.
    pub update: SyncUpdate<ViewItem>,
    /// The encoded items for the peers that have only gained blocks.
    pub added_blocks: Vec<Bytes>,
    between: [Arc<ViewItems>; 2],
}

/// A cache of recent changes.
#[derive(Default)]
pub struct PeerChanges(Mutex<Vec<Arc<PeerChange>>>);

impl PeerChanges {
    /// Returns the change for an agent that supports runs of blocks.
    pub fn between(&self, old: &Arc<ViewItems>, new: &Arc<ViewItems>) -> Arc<PeerChange> {
        let mut cached = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(change) = cached.iter().find(|change| Arc::ptr_eq(&change.between[0], old) && Arc::ptr_eq(&change.between[1], new)) {
            return Arc::clone(change);
        }
        let mut update = SyncUpdate::between(old, new);
        let encode =
            |blocks: &[AddedBlock]| pb::ViewItem { item: Some(Item::BlockRuns(pb::BlockRuns::pack(blocks))) }.encode_to_vec().into();
        let added_blocks = AddedBlock::take_from(&mut update, old).chunks(MAX_BLOCKS_PER_ITEM).map(encode).collect();
        let change = Arc::new(PeerChange { update, added_blocks, between: [old, new].map(Arc::clone) });
        cached.insert(0, Arc::clone(&change));
        cached.truncate(MAX_CACHED_CHANGES);
        change
    }
}
