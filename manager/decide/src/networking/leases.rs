//! Address block leases: leases blocks of attachable networks to nodes for their standalone
//! containers, releases them, and records the containers' DNS names (`docs/decisions/0032`). Called
//! by the dispatcher on behalf of a node, which is not trusted.
//!
//! The managers do not track how a node uses a block. `allocate` releases the blocks of removed
//! nodes.

use cluster_state::View;
use cluster_types::{BlockOwner, Change, LeasedNames, Network, NetworkId, NetworkStep, NodeId, publishable_names};

use crate::base::pools::Pools;

/// The maximum number of leased addresses with DNS names per network. The limit is needed because
/// any change sends the whole list to every host in the network.
const MAX_NAMED_ADDRESSES: usize = 1_024;

/// The reason why a lease request failed. Docker clients recognize the first words of each message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LeaseError {
    /// The reference matches no network, or more than one.
    #[error("network {0} not found")]
    Unknown(String),
    /// The network is not attachable, so only services can use it.
    #[error(
        "Could not attach to network {0}: network {0} not manually attachable: create it with `docker \
         network create -d overlay --attachable`, or set `attachable: true` in its stack"
    )]
    NotAttachable(String),
    /// The node has reached its limit, or the network has no free block.
    #[error("no available IPv4 addresses: {0}")]
    Exhausted(String),
}

/// Returns the changes that allocate a block to a lease, which must be applied atomically. Returns
/// no changes if the lease already has a block.
pub fn grant(view: &View, node: NodeId, reference: &str, lease_id: u64) -> Result<Vec<Change>, LeaseError> {
    let network = find_network(view, reference).ok_or_else(|| LeaseError::Unknown(reference.to_owned()))?;
    let (name, limit, owner) = (&network.spec.name, network.lease_limit(), BlockOwner::Leased { node, lease_id });
    if !network.spec.attachable {
        return Err(LeaseError::NotAttachable(name.clone()));
    }
    if network.blocks.values().any(|has| *has == owner) {
        return Ok(Vec::new());
    }
    if network.lease_count(node) >= limit {
        let most = limit * (network.subnet.size() / network.block_count().max(1));
        return Err(LeaseError::Exhausted(format!(
            "a host can have at most {most} standalone containers in network {name}: use another host, or a service"
        )));
    }
    let mut pools = Pools::default();
    pools.take_block(view, network.id, owner).map_err(|lack| LeaseError::Exhausted(lack.to_string()))?;
    Ok(pools.drain())
}

/// Returns the changes that release the given leases. Leases that the node does not hold are
/// ignored.
#[must_use]
pub fn release(view: &View, node: NodeId, lease_ids: &[u64]) -> Vec<Change> {
    let all = view.networks().flat_map(|network| network.leases().map(|(_, to, lease_id)| (network.id, to, lease_id)));
    let meant = all.filter(|(_, to, lease_id)| *to == node && lease_ids.contains(lease_id));
    meant.map(|(network, _, lease_id)| Change::Network(network, NetworkStep::TakeBack(node, lease_id))).collect()
}

/// Returns the change that sets the DNS names in a node's leased blocks of a network, or `None` if
/// they are unchanged.
pub fn update_names(view: &View, node: NodeId, network: NetworkId, told: &LeasedNames) -> Result<Option<Change>, LeaseError> {
    let network = view.network(network).ok_or_else(|| LeaseError::Unknown(network.to_string()))?;
    let own = |names: &LeasedNames| -> LeasedNames {
        let own = names.iter().filter(|(address, _)| network.lease_holder(**address) == Some(node));
        own.map(|(address, names)| (*address, publishable_names(names))).filter(|(_, names)| !names.is_empty()).collect()
    };
    let (old, new) = (own(&network.names), own(told));
    if network.names.len() - old.len() + new.len() > MAX_NAMED_ADDRESSES {
        return Err(LeaseError::Exhausted(format!(
            "network {} has reached its limit of {MAX_NAMED_ADDRESSES} named standalone containers",
            network.spec.name
        )));
    }
    Ok((old != new).then_some(Change::Network(network.id, NetworkStep::Names(node, new))))
}

fn find_network<'v>(view: &'v View, reference: &str) -> Option<&'v Network> {
    let mut begun = view.networks().filter(|network| network.id.matches_text(reference));
    let only = begun.next().filter(|_| begun.next().is_none());
    view.network_by_name(reference).or(only).map(|network| &**network)
}

#[cfg(test)]
mod tests;
