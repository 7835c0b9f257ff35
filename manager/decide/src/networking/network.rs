//! Chooses the subnet of a new network and reports a network's address usage. Called by the control
//! API. `allocate` assigns blocks and addresses.

use std::net::Ipv4Addr;

use cluster_state::{AddressHolder, View};
use cluster_types::{Network, NetworkSpec, Subnet};

use crate::validate::Problem;

/// The address ranges that no network may use, with their descriptions.
const RESERVED_RANGES: [(u8, u8, &str); 3] = [(0, 8, "this host"), (127, 8, "loopback"), (224, 3, "multicast and reserved addresses")];

/// The address usage of a network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct AddressUsage {
    /// Addresses used by scheduled tasks that have not finished.
    pub tasks: u64,
    /// Addresses used as service VIPs.
    pub services: u64,
    /// Addresses that are neither used nor leased to a node.
    pub free: u64,
}

/// Returns the subnet for a new network: the requested subnet if it is available, or the first free
/// subnet of the pool if none is requested.
pub fn subnet(view: &View, spec: &NetworkSpec) -> Result<Subnet, Problem> {
    match spec.subnet {
        Some(asked) => match conflict(view, asked) {
            None => Ok(asked),
            Some(reason) => Err(problem(format!("{asked} {reason}"))),
        },
        None => choose(view),
    }
}

/// Returns a network's address usage.
#[must_use]
pub fn usage(view: &View, network: &Network) -> AddressUsage {
    let mut usage = AddressUsage::default();
    for (_, holder) in view.addresses_within(network.subnet) {
        match holder {
            AddressHolder::Task(_) => usage.tasks += 1,
            AddressHolder::Service(_) => usage.services += 1,
        }
    }
    let leased: u64 = network.leases().filter_map(|(number, ..)| network.block(number)).map(Subnet::size).sum();
    usage.free = network.subnet.size().saturating_sub(usage.tasks + usage.services + leased);
    usage
}

fn conflict(view: &View, asked: Subnet) -> Option<String> {
    if let Some((_, what)) = reserved().find(|(range, _)| range.overlaps(asked)) {
        return Some(format!("overlaps a reserved range ({what})"));
    }
    let nodes = view.cluster().map(|cluster| cluster.network.nodes());
    if let Some(nodes) = nodes.filter(|nodes| nodes.overlaps(asked)) {
        return Some(format!("overlaps {nodes}, which is reserved for the addresses of the nodes"));
    }
    let other = view.networks().find(|other| other.subnet.overlaps(asked))?;
    Some(format!("overlaps {}, the subnet of network {}", other.subnet, other.spec.name))
}

fn reserved() -> impl Iterator<Item = (Subnet, &'static str)> {
    let ranges = RESERVED_RANGES.into_iter().map(|(first, prefix, what)| (Subnet::containing(Ipv4Addr::new(first, 0, 0, 0), prefix), what));
    let link_local = (Subnet::containing(Ipv4Addr::new(169, 254, 0, 0), 16), "link-local addresses");
    ranges.chain([link_local]).filter_map(|(range, what)| Some((range?, what)))
}

fn choose(view: &View) -> Result<Subnet, Problem> {
    let pool =
        view.cluster().map(|cluster| cluster.network).ok_or_else(|| problem("the cluster has not been initialized yet".to_owned()))?;
    let mut taken: Vec<Subnet> = view.networks().map(|network| network.subnet).chain([pool.nodes()]).collect();
    taken.sort_unstable();
    let mut index = 0;
    // Skip past each used subnet, so that there are no more iterations than networks.
    while let Some(part) = pool.pool.part(pool.network_prefix, index) {
        match taken.iter().find(|taken| taken.overlaps(part)) {
            None => return Ok(part),
            Some(taken) => index = 1 + pool.pool.index(*taken.range().end()).map_or(index, |last| index.max(last / part.size())),
        }
    }
    let (pool, prefix) = (pool.pool, pool.network_prefix);
    Err(problem(format!("the address pool {pool} has no free /{prefix} subnet: remove a network, or specify an unused subnet")))
}

fn problem(reason: String) -> Problem {
    Problem { field: "subnet".to_owned(), reason }
}

#[cfg(test)]
mod tests;
