//! Versions of the replicated state that stay ordered across recoveries from quorum loss.
//!
//! Node certificates and the manager list each carry the state version at which they were created.
//! Comparing those versions shows which is newer, without relying on a clock. This works even after
//! a recovery from an older state, because every recovery increases the incarnation.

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
    #[serde(rename = "edition")]
    pub state_version: StateVersion,
    /// The managers' node ids.
    pub nodes: BTreeSet<NodeId>,
}

impl KnownManagers {
    /// Returns whether a node that presents a manager certificate is still a manager according to
    /// this list. `certificate` is the state version in that certificate.
    ///
    /// A node that is not in the list is accepted only if its certificate is newer than the list.
    /// That is always true for a node that was promoted after the list was taken. It is never true
    /// for a node that had already been removed or demoted by then.
    #[must_use]
    pub fn is_manager(&self, node: NodeId, certificate: StateVersion) -> bool {
        self.nodes.contains(&node) || certificate > self.state_version
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_a_manager_if_listed_or_if_its_state_is_newer_than_the_list() {
        let state_version = |incarnation, index| StateVersion { incarnation, index: Version(index) };
        let (listed, other) = (NodeId::from_bits(1), NodeId::from_bits(2));
        let known = KnownManagers { state_version: state_version(1, 50), nodes: [listed].into() };
        assert!(known.is_manager(listed, state_version(1, 3)));
        assert!(!known.is_manager(other, state_version(1, 50)), "the node is no longer a manager");
        assert!(known.is_manager(other, state_version(1, 51)) && known.is_manager(other, state_version(2, 0)));
        assert!(KnownManagers::default().is_manager(other, state_version(1, 0)), "no list has been received yet");
    }
}
