//! Changes to the peers in a network view. A service that spreads over the cluster gives each node a
//! new address block, and every other node needs only that block instead of the whole peer.

use std::sync::Arc;

use crate::{NodeId, PeerView, Subnet, SyncItem as _, SyncUpdate, ViewItem, ViewItems, ViewKey};

/// An address block that a peer has gained.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AddedBlock {
    /// The peer.
    pub node: NodeId,
    /// The block.
    pub block: Subnet,
}

impl AddedBlock {
    /// Removes the peers from `update` that differ from `known` only by additional blocks, and returns
    /// those blocks.
    pub fn take_from(update: &mut SyncUpdate<ViewItem>, known: &ViewItems) -> Vec<Self> {
        let mut added = Vec::new();
        update.put.retain(|item| {
            let (Some(ViewItem::Peer(old)), ViewItem::Peer(new)) = (known.get(&item.key()).map(Arc::as_ref), &**item) else { return true };
            let (kept, gained): (Vec<_>, Vec<_>) = new.blocks.iter().partition(|block| old.blocks.binary_search(block).is_ok());
            let has_other_changes = *old != PeerView { blocks: kept, ..new.clone() };
            if !has_other_changes {
                added.extend(gained.into_iter().map(|block| Self { node: new.node, block }));
            }
            has_other_changes
        });
        added
    }

    /// Adds the block to its peer. All nodes receive the same blocks, so a node also receives its own,
    /// for which it has no peer.
    pub(crate) fn apply(self, items: &mut ViewItems) {
        if let Some(ViewItem::Peer(peer)) = items.get_mut(&ViewKey::Peer(self.node)).map(Arc::make_mut)
            && let Err(index) = peer.blocks.binary_search(&self.block)
        {
            peer.blocks.reserve_exact(1);
            peer.blocks.insert(index, self.block);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, btree_set};
    use proptest::prelude::*;

    use super::*;
    use crate::ViewUpdate;

    fn peer(node: u128, number: u16, blocks: impl IntoIterator<Item = u32>) -> (ViewKey, Arc<ViewItem>) {
        let blocks = blocks.into_iter().map(|block| Subnet::containing((block << 8).into(), 24).unwrap()).collect();
        let item = ViewItem::Peer(PeerView { node: NodeId::from_bits(node), number, underlay: None, blocks, tunnel: None });
        (item.key(), Arc::new(item))
    }

    fn peers() -> impl Strategy<Value = ViewItems> {
        btree_map(0..4_u128, (1..3_u16, btree_set(0..4_u32, 0..4)), 0..4)
            .prop_map(|peers| peers.into_iter().map(|(node, (number, blocks))| peer(node, number, blocks)).collect())
    }

    proptest! {
        #[test]
        fn an_update_with_added_blocks_turns_any_peers_into_any_others(mut known in peers(), wanted in peers()) {
            let mut items = SyncUpdate::between(&known, &wanted);
            let blocks = AddedBlock::take_from(&mut items, &known);
            ViewUpdate { items, blocks, ..ViewUpdate::default() }.apply(&mut known).unwrap();
            prop_assert_eq!(known, wanted);
        }
    }

    #[test]
    fn a_peer_that_only_gains_blocks_is_not_sent_again() {
        let known = [peer(1, 1, [2])].into();
        let mut update = SyncUpdate::between(&known, &[peer(1, 1, [1, 2, 3])].into());
        assert_eq!((AddedBlock::take_from(&mut update, &known).len(), update.is_empty()), (2, true));
    }
}
