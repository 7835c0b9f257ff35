//! Lends nodes blocks of attachable networks, takes them back, and takes in the names there (decision 32). Called by the dispatcher for the node that asks, which is not trusted.
//!
//! What else a node does with a block is not known here. Those of a node that is gone are released by allocate.

use cluster_state::View;
use cluster_types::{BlockOwner, Change, LentNames, Network, NetworkId, NetworkStep, NodeId, tellable_names};

use crate::allocate::pools::Pools;

/// Lent addresses with names that one network has at most: each host in it is sent all of them when one changes.
const NAMED: usize = 1_024;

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

/// The change that makes these the names in a node's blocks of a network; none when they are.
pub fn take_names(view: &View, node: NodeId, network: NetworkId, told: &LentNames) -> Result<Option<Change>, Refusal> {
    let network = view.network(network).ok_or_else(|| Refusal::Unknown(network.to_string()))?;
    let own = |names: &LentNames| -> LentNames {
        let own = names.iter().filter(|(address, _)| network.borrower(**address) == Some(node));
        own.map(|(address, names)| (*address, tellable_names(names))).filter(|(_, names)| !names.is_empty()).collect()
    };
    let (old, new) = (own(&network.names), own(told));
    if network.names.len() - old.len() + new.len() > NAMED {
        return Err(Refusal::Spent(format!("network {} has the names of {NAMED} plain containers already", network.spec.name)));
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
