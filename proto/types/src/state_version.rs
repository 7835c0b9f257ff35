//! Versions of the replicated state that stay ordered across recoveries.
//!
//! Node certificates and the manager list carry the state version from which they were created. The
//! newer of two can then be determined without a clock, even after recovery from an older state,
//! because a recovery increases the incarnation.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{NodeId, Version};

/// A monotonically increasing version of the replicated state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct StateVersion {
    /// The cluster's incarnation, which increases with each recovery.
    pub incarnation: u64,
    /// The index of the last applied log entry.
    pub index: Version,
}

/// The list of managers, as received from a leader.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct KnownManagers {
    /// The state version from which the list was taken.
    pub edition: StateVersion,
    /// The managers' node ids.
    pub nodes: BTreeSet<NodeId>,
}

impl KnownManagers {
    /// Returns whether a node that presents a manager certificate is still a manager according to
    /// this list. `certificate` is the state version in that certificate. A removed or demoted node
    /// cannot get one that is newer than the list, and a node promoted later always has one.
    #[must_use]
    pub fn is_manager(&self, node: NodeId, certificate: StateVersion) -> bool {
        self.nodes.contains(&node) || certificate > self.edition
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manager_is_on_the_list_or_newer_than_it() {
        let edition = |incarnation, index| StateVersion { incarnation, index: Version(index) };
        let (listed, other) = (NodeId::from_bits(1), NodeId::from_bits(2));
        let known = KnownManagers { edition: edition(1, 50), nodes: [listed].into() };
        assert!(known.is_manager(listed, edition(1, 3)));
        assert!(!known.is_manager(other, edition(1, 50)), "the node is no longer a manager");
        assert!(known.is_manager(other, edition(1, 51)) && known.is_manager(other, edition(2, 0)));
        assert!(KnownManagers::default().is_manager(other, edition(1, 0)), "no list has been received yet");
    }
}
