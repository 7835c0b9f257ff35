//! Changes to the peers in a network view. A service that spreads over the cluster gives each node a
//! new address block, and every other node needs only that block instead of the whole peer.

use std::sync::Arc;

use crate::{PeerView, Subnet, SyncItem as _, SyncUpdate, ViewItem, ViewItems};

/// An address block that a peer has gained.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AddedBlock {
    /// The peer's overlay number.
    pub peer: u16,
    /// The block.
    pub block: Subnet,
}

impl AddedBlock {
    /// Removes the peers from `update` that differ from `known` only by additional blocks, and returns
    /// those blocks in order.
    pub fn take_from(update: &mut SyncUpdate<ViewItem>, known: &ViewItems) -> Vec<Self> {
        let mut added = Vec::new();
        update.put.retain(|item| {
            let (Some(ViewItem::Peer(old)), ViewItem::Peer(new)) = (known.get(&item.key()).map(Arc::as_ref), &**item) else { return true };
            let (kept, gained): (Vec<_>, Vec<_>) = new.blocks.iter().partition(|block| old.blocks.binary_search(block).is_ok());
            let has_other_changes = *old != PeerView { blocks: kept, ..new.clone() };
            if !has_other_changes {
                added.extend(gained.into_iter().map(|block| Self { peer: new.number, block }));
            }
            has_other_changes
        });
        added.sort_by_key(|added| added.block);
        added
    }

    /// Adds the blocks to their peers. All nodes receive the same blocks, so a node also receives its own,
    /// for which it has no peer.
    pub(crate) fn apply(mut blocks: Vec<Self>, items: &mut ViewItems) {
        blocks.sort_by_key(|added| added.peer);
        for item in items.values_mut().take(if blocks.is_empty() { 0 } else { usize::MAX }) {
            let ViewItem::Peer(PeerView { number, .. }) = **item else { continue };
            for added in blocks[blocks.partition_point(|added| added.peer < number)..].iter().take_while(|added| added.peer == number) {
                if let ViewItem::Peer(peer) = Arc::make_mut(item)
                    && let Err(index) = peer.blocks.binary_search(&added.block)
                {
                    peer.blocks.reserve_exact(1);
                    peer.blocks.insert(index, added.block);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, btree_set};
    use proptest::prelude::*;

    use super::*;
    use crate::{NodeId, ViewKey, ViewUpdate};

    fn peer(node: u128, number: u16, blocks: impl IntoIterator<Item = u32>) -> (ViewKey, Arc<ViewItem>) {
        let blocks = blocks.into_iter().map(|block| Subnet::containing((block << 8).into(), 24).unwrap()).collect();
        let item = ViewItem::Peer(PeerView {
            node: NodeId::from_bits(node),
            number: number * 4 + u16::try_from(node).unwrap(),
            underlay: None,
            blocks,
            tunnel: None,
        });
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
