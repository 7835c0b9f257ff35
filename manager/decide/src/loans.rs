//! Lends nodes blocks of attachable networks, and takes them back (decision 32). Called by the dispatcher for the node that asks, which is not trusted.
//!
//! What a node does with a block is not known here. Those of a node that is gone are released by allocate.

use cluster_state::View;
use cluster_types::{BlockOwner, Change, Network, NetworkStep, NodeId};

use crate::allocate::pools::Pools;

/// Why nothing is lent. Clients of docker know the first words of each.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// No network, or more than one, is called so.
    #[error("network {0} not found")]
    Unknown(String),
    /// It is for services alone.
    #[error(
        "Could not attach to network {0}: network {0} not manually attachable: make it with `docker network create -d overlay --attachable`, or \
         `attachable: true` in its stack"
    )]
    Closed(String),
    /// The node has all that it may have, or the network has no block left.
    #[error("no available IPv4 addresses: {0}")]
    Spent(String),
}

/// The changes that give a loan its block, all or nothing; none when it has one.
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
            "a host has at most {most} plain containers in network {name}: use another host, or a service"
        )));
    }
    let mut pools = Pools::default();
    pools.take_block(view, network.id, owner).map_err(|lack| Refusal::Spent(lack.to_string()))?;
    Ok(pools.drain())
}

/// The changes that end those of these loans that a node has.
#[must_use]
pub fn take_back(view: &View, node: NodeId, loans: &[u64]) -> Vec<Change> {
    let all = view.networks().flat_map(|network| network.loans().map(|(_, to, loan)| (network.id, to, loan)));
    let meant = all.filter(|(_, to, loan)| *to == node && loans.contains(loan));
    meant.map(|(network, _, loan)| Change::Network(network, NetworkStep::TakeBack(node, loan))).collect()
}

fn named<'v>(view: &'v View, reference: &str) -> Option<&'v Network> {
    let mut begun = view.networks().filter(|network| network.id.is_written(reference));
    let only = begun.next().filter(|_| begun.next().is_none());
    view.network_by_name(reference).or(only).map(|network| &**network)
}

#[cfg(test)]
mod tests;
