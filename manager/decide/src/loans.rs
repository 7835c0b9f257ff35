//! Address block leases: leases blocks of attachable networks to nodes for their standalone
//! containers, releases them, and records the containers' DNS names (`docs/decisions/0032`). Called
//! by the dispatcher on behalf of a node, which is not trusted.
//!
//! The managers do not track how a node uses a block. `allocate` releases the blocks of removed
//! nodes.

use cluster_state::View;
use cluster_types::{BlockOwner, Change, LentNames, Network, NetworkId, NetworkStep, NodeId, tellable_names};

use crate::allocate::pools::Pools;

/// The maximum number of named, leased addresses per network. Every host in the network receives
/// all of them when one changes.
const NAMED: usize = 1_024;

/// The reason why a lease request failed. Docker clients recognize the first words of each message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The reference matches no network, or more than one.
    #[error("network {0} not found")]
    Unknown(String),
    /// The network is not attachable, so only services can use it.
    #[error(
        "Could not attach to network {0}: network {0} not manually attachable: create it with `docker \
         network create -d overlay --attachable`, or set `attachable: true` in its stack"
    )]
    Closed(String),
    /// The node has reached its limit, or the network has no free block.
    #[error("no available IPv4 addresses: {0}")]
    Spent(String),
}

/// Returns the changes that allocate a block to a lease, which must be applied atomically. Returns
/// no changes if the lease already has a block.
pub fn lend(view: &View, node: NodeId, reference: &str, loan: u64) -> Result<Vec<Change>, Refusal> {
    let network = named(view, reference).ok_or_else(|| Refusal::Unknown(reference.to_owned()))?;
    let (name, limit, owner) = (&network.spec.name, network.loan_limit(), BlockOwner::Lent { node, loan });
    if !network.spec.attachable {
        return Err(Refusal::Closed(name.clone()));
    }
    if network.blocks.values().any(|has| *has == owner) {
        return Ok(Vec::new());
    }
    if network.lent_to(node) >= limit {
        let most = limit * (network.subnet.size() / network.block_count().max(1));
        return Err(Refusal::Spent(format!(
            "a host can have at most {most} standalone containers in network {name}: use another host, or a service"
        )));
    }
    let mut pools = Pools::default();
    pools.take_block(view, network.id, owner).map_err(|lack| Refusal::Spent(lack.to_string()))?;
    Ok(pools.drain())
}

/// Returns the changes that release the given leases. Leases that the node does not hold are
/// ignored.
#[must_use]
pub fn take_back(view: &View, node: NodeId, loans: &[u64]) -> Vec<Change> {
    let all = view.networks().flat_map(|network| network.loans().map(|(_, to, loan)| (network.id, to, loan)));
    let meant = all.filter(|(_, to, loan)| *to == node && loans.contains(loan));
    meant.map(|(network, _, loan)| Change::Network(network, NetworkStep::TakeBack(node, loan))).collect()
}

/// Returns the change that sets the DNS names in a node's leased blocks of a network, or `None` if
/// they are unchanged.
pub fn take_names(view: &View, node: NodeId, network: NetworkId, told: &LentNames) -> Result<Option<Change>, Refusal> {
    let network = view.network(network).ok_or_else(|| Refusal::Unknown(network.to_string()))?;
    let own = |names: &LentNames| -> LentNames {
        let own = names.iter().filter(|(address, _)| network.borrower(**address) == Some(node));
        own.map(|(address, names)| (*address, tellable_names(names))).filter(|(_, names)| !names.is_empty()).collect()
    };
    let (old, new) = (own(&network.names), own(told));
    if network.names.len() - old.len() + new.len() > NAMED {
        return Err(Refusal::Spent(format!("network {} has reached its limit of {NAMED} named standalone containers", network.spec.name)));
    }
    Ok((old != new).then_some(Change::Network(network.id, NetworkStep::Names(node, new))))
}

fn named<'v>(view: &'v View, reference: &str) -> Option<&'v Network> {
    let mut begun = view.networks().filter(|network| network.id.is_written(reference));
    let only = begun.next().filter(|_| begun.next().is_none());
    view.network_by_name(reference).or(only).map(|network| &**network)
}

#[cfg(test)]
mod tests;
