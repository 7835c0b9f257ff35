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
const RETENTION: Duration = limits::MAX_CERTIFICATE_LIFETIME.saturating_add(Duration::from_secs(31 * 86_400));

/// A removed node and the time of its removal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RemovedNode {
    pub(crate) node: NodeId,
    pub(crate) at: Timestamp,
}

/// The set of removed nodes.
#[derive(Debug, Clone, Default)]
pub(crate) struct RemovedNodes {
    nodes: OrdSet<NodeId>,
    /// Oldest first.
    order: Vector<RemovedNode>,
}

impl RemovedNodes {
    pub(crate) fn contains(&self, node: NodeId) -> bool {
        self.nodes.contains(&node)
    }

    /// Records a removed node, and drops the nodes whose last certificate has expired.
    pub(crate) fn insert(&mut self, departure: RemovedNode) {
        if self.nodes.insert(departure.node).is_none() {
            self.order.push_back(departure);
        }
        while let Some(oldest) = self.order.front().copied().filter(|oldest| departure.at.since(oldest.at) > RETENTION) {
            self.order.pop_front();
            self.nodes.remove(&oldest.node);
        }
    }

    /// Iterates over the removed nodes, oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = RemovedNode> {
        self.order.iter().copied()
    }

    /// Returns whether the set and the queue contain the same nodes.
    pub(crate) fn is_consistent(&self) -> bool {
        self.order.len() == self.nodes.len() && self.iter().all(|departure| self.contains(departure.node))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removed_node_is_kept_until_its_last_certificate_expires() {
        let mut departed = RemovedNodes::default();
        let leave = |departed: &mut RemovedNodes, node, at| departed.insert(RemovedNode { node: NodeId::from_bits(node), at });
        let start = Timestamp(1_000);
        leave(&mut departed, 1, start);
        leave(&mut departed, 2, start.plus(limits::MAX_CERTIFICATE_LIFETIME));
        assert!(departed.contains(NodeId::from_bits(1)) && departed.is_consistent());
        leave(&mut departed, 3, start.plus(RETENTION + Duration::from_secs(1)));
        assert!(!departed.contains(NodeId::from_bits(1)) && departed.contains(NodeId::from_bits(2)) && departed.is_consistent());
    }
}
