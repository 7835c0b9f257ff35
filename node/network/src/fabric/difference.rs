//! Computes the ordered operations that turn the actual kernel state into the desired state.

use std::collections::BTreeSet;

use cluster_types::Subnet;

use super::{FabricEntry, PolicyRule, RouteTarget};
use crate::naming::Mac;

/// One change to the kernel's tables.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Operation {
    /// Adds an entry, replacing any entry with the same key.
    Put(FabricEntry),
    /// Removes an entry.
    Remove(FabricEntry),
}

/// The key by which the kernel identifies an entry. There is at most one entry per key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Tunnel(Mac),
    Neighbour(std::net::Ipv4Addr),
    /// A route's table, its destination, and whether it is an unreachable route. Unreachable routes
    /// have their own metric, so the kernel treats them as distinct from other routes to the same
    /// destination.
    Route(u32, Subnet, bool),
    Policy(PolicyRule),
    Ipv6(Box<Key>),
}

/// Returns the operations that turn `old` into `new`. Additions come first, so that an entry that
/// stays is never missing. Removals follow in reverse creation order.
#[must_use]
pub fn difference(old: &BTreeSet<FabricEntry>, new: &BTreeSet<FabricEntry>) -> Vec<Operation> {
    let kept: BTreeSet<Key> = new.iter().map(key).collect();
    let puts = new.difference(old).cloned().map(Operation::Put);
    let gone = old.difference(new).filter(|entry| !kept.contains(&key(entry)));
    puts.chain(gone.collect::<Vec<_>>().into_iter().rev().cloned().map(Operation::Remove)).collect()
}

fn key(entry: &FabricEntry) -> Key {
    match entry {
        FabricEntry::Tunnel { mac, .. } => Key::Tunnel(*mac),
        FabricEntry::Neighbour { address, .. } => Key::Neighbour(*address),
        FabricEntry::Route { table, destination, target } => Key::Route(*table, *destination, *target == RouteTarget::Unreachable),
        FabricEntry::Policy(policy) => Key::Policy(*policy),
        FabricEntry::Ipv6(entry) => Key::Ipv6(Box::new(key(entry))),
    }
}

impl Operation {
    /// Returns the kind of entry, for messages.
    #[must_use]
    pub fn entry_kind(&self) -> &'static str {
        let (Self::Put(entry) | Self::Remove(entry)) = self;
        match entry {
            FabricEntry::Tunnel { .. } => "tunnel",
            FabricEntry::Neighbour { .. } => "neighbour",
            FabricEntry::Route { .. } => "route",
            FabricEntry::Policy(_) => "policy rule",
            FabricEntry::Ipv6(_) => "routing setting",
        }
    }
}
