//! Releases the address blocks of removed nodes once none of their addresses is in use. Tasks can
//! briefly outlive their node.

use std::collections::BTreeSet;

use cluster_types::{BlockOwner, Network, NetworkId};

use crate::base::draft::Draft;
use crate::base::pools::Pools;

/// Releases unused blocks of removed nodes, either when the node is removed or when the block's
/// last address is freed.
pub(super) fn release(draft: &Draft<'_>, pools: &mut Pools) {
    for (network, number) in orphaned(draft) {
        let is_idle = |network: &Network| network.block(number).is_some_and(|block| draft.view.addresses_within(block).next().is_none());
        if draft.view.network(network).is_some_and(|network| is_idle(network)) {
            pools.release(draft.view, network, number);
        }
    }
}

/// Returns the blocks of removed nodes whose usage may have changed.
fn orphaned(draft: &Draft<'_>) -> BTreeSet<(NetworkId, u32)> {
    let is_gone = |owner: &BlockOwner| owner.node().is_some_and(|node| draft.node(node).is_none());
    if draft.is_full() || draft.nodes_due().iter().any(|node| draft.node(*node).is_none()) {
        let blocks = draft.view.networks().flat_map(|network| network.blocks.iter().map(|(number, owner)| (network.id, *number, owner)));
        return blocks.filter(|(_, _, owner)| is_gone(owner)).map(|(network, number, _)| (network, number)).collect();
    }
    let freed = draft.freed().iter().filter_map(|freed| {
        let network = draft.view.network(freed.network)?;
        let number = network.block_of(freed.address)?;
        network.blocks.get(&number).filter(|owner| is_gone(owner)).map(|_| (network.id, number))
    });
    freed.collect()
}
