//! The node set queries that rebalancing needs: which nodes are eligible, and which have capacity.
//! Planned moves reserve capacity, so the scheduler's filters apply to them too.

use std::sync::Arc;

use cluster_types::{Node, NodeId};

use super::filters::TaskRequirements;
use super::node_set::NodeSet;
use crate::base::constraint;
use crate::base::draft::Draft;

impl NodeSet {
    /// Returns the nodes with their indexes, sorted by ID.
    pub(crate) fn indexed_nodes(&self) -> impl Iterator<Item = (usize, &Arc<Node>)> {
        self.rooms.iter().map(|room| &room.node).enumerate()
    }

    /// Returns the ID of the node at an index.
    pub(crate) fn node_at(&self, place: usize) -> NodeId {
        self.rooms[place].node.id
    }

    /// Returns a node's index.
    pub(crate) fn index_of(&self, node: NodeId) -> Option<usize> {
        self.find(node)
    }

    /// Loads the usage data that the filters need for these requirements.
    pub(crate) fn prepare(&mut self, draft: &Draft<'_>, demand: &TaskRequirements) {
        self.load_usage(draft, demand);
    }

    /// Returns whether a node is eligible, regardless of its free capacity.
    pub(crate) fn admits(&self, place: usize, demand: &TaskRequirements) -> bool {
        demand.admits(&self.rooms[place].node)
    }

    /// Returns a node's value at each level of the spread preferences.
    pub(crate) fn branch_of(&self, place: usize, demand: &TaskRequirements) -> Vec<String> {
        demand.levels.iter().map(|level| constraint::value(&self.rooms[place].node, level).into_owned()).collect()
    }

    /// Returns whether one more task fits on a node that has `count` tasks of the service.
    pub(crate) fn has_capacity(&self, place: usize, demand: &TaskRequirements, count: u32) -> bool {
        demand.fits(&self.rooms[place], count)
    }

    /// Reserves capacity for one task.
    pub(crate) fn reserve(&mut self, place: usize, demand: &TaskRequirements) {
        self.rooms[place].take(demand);
    }
}
