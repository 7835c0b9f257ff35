//! Tombstones for removed nodes. A removed node's id cannot be reused while one of its certificates
//! may still be valid, regardless of the key or token presented.
//!
//! The tombstones are part of the snapshot, so every manager drops each of them at the same entry.

use std::time::Duration;

use cluster_types::{NodeId, Timestamp, limits};
use imbl::{OrdSet, Vector};
use serde::{Deserialize, Serialize};

/// How long a tombstone is kept: the maximum certificate lifetime, plus a month for certificates
/// that are renewed late.
const KEPT: Duration = limits::CERTIFICATE_MAX.saturating_add(Duration::from_secs(31 * 86_400));

/// A removed node and the time of its removal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Departure {
    pub(crate) node: NodeId,
    pub(crate) at: Timestamp,
}

/// The set of removed nodes.
#[derive(Debug, Clone, Default)]
pub(crate) struct Departed {
    nodes: OrdSet<NodeId>,
    /// Oldest first.
    order: Vector<Departure>,
}

impl Departed {
    pub(crate) fn has(&self, node: NodeId) -> bool {
        self.nodes.contains(&node)
    }

    /// Records a removed node, and drops the nodes whose last certificate has expired.
    pub(crate) fn insert(&mut self, departure: Departure) {
        if self.nodes.insert(departure.node).is_none() {
            self.order.push_back(departure);
        }
        while let Some(oldest) = self.order.front().copied().filter(|oldest| departure.at.since(oldest.at) > KEPT) {
            self.order.pop_front();
            self.nodes.remove(&oldest.node);
        }
    }

    /// Iterates over the removed nodes, oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Departure> {
        self.order.iter().copied()
    }

    /// Returns whether the set and the queue contain the same nodes.
    pub(crate) fn is_sound(&self) -> bool {
        self.order.len() == self.nodes.len() && self.iter().all(|departure| self.has(departure.node))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_remembered_until_its_last_certificate_has_ended() {
        let mut departed = Departed::default();
        let leave = |departed: &mut Departed, node, at| departed.insert(Departure { node: NodeId::from_bits(node), at });
        let start = Timestamp(1_000);
        leave(&mut departed, 1, start);
        leave(&mut departed, 2, start.plus(limits::CERTIFICATE_MAX));
        assert!(departed.has(NodeId::from_bits(1)) && departed.is_sound());
        leave(&mut departed, 3, start.plus(KEPT + Duration::from_secs(1)));
        assert!(!departed.has(NodeId::from_bits(1)) && departed.has(NodeId::from_bits(2)) && departed.is_sound());
    }
}
