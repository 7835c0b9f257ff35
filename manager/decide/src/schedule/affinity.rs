//! Computes each node's affinity score for a service: the sum of the weights of the matching
//! affinities.
//!
//! A service affinity depends on whether that service has a task on the node, not on how many. An
//! affinity to a service that does not exist matches no node. A service may name itself, in which
//! case a node's score changes when it gets its first task.

use std::collections::BTreeSet;

use cluster_types::{Affinity, AffinityTarget, Constraint, ServiceId};

use super::node_set::NodeSet;
use crate::base::constraint;
use crate::base::draft::Draft;

/// The affinity scores of all nodes.
#[derive(Debug, Clone, Default)]
pub(super) struct Affinities {
    /// The part of each score that does not depend on the service's own tasks, in node set order.
    /// Empty if there are no affinities.
    fixed: Vec<i32>,
    /// The score added once a node has a task of the service itself.
    own: i32,
}

/// The nodes that run the service named by an affinity.
pub(super) enum AffinityPeers {
    /// The affinity names the service being scheduled.
    Own,
    /// The indexes of the nodes in the node set.
    On(BTreeSet<usize>),
}

impl Affinities {
    /// Computes the scores. `company` looks up a service by name or ID.
    pub(super) fn of(fleet: &mut NodeSet, preferences: &[Affinity], company: impl Fn(&NodeSet, &str) -> AffinityPeers) -> Self {
        let mut sums = Self::default();
        if !preferences.is_empty() {
            sums.fixed = vec![0; fleet.rooms.len()];
        }
        for desired in preferences {
            let weight = i32::from(desired.weight);
            match &desired.target {
                AffinityTarget::With(service) => sums.add_peers(weight, company(fleet, service)),
                AffinityTarget::Without(service) => sums.add_peers(-weight, company(fleet, service)),
                AffinityTarget::Node(constraint) => sums.add_nodes(weight, constraint, fleet),
            }
        }
        sums
    }

    /// Adds a node affinity. The constraint is evaluated once per distinct value.
    fn add_nodes(&mut self, weight: i32, constraint: &Constraint, fleet: &mut NodeSet) {
        let column = fleet.label_index(&constraint.key);
        let meets = |first: &usize| if constraint::holds(&fleet.rooms[*first].node, constraint) { weight } else { 0 };
        let weights: Vec<i32> = column.first.iter().map(meets).collect();
        for (sum, number) in self.fixed.iter_mut().zip(&column.numbers) {
            *sum += weights[*number as usize];
        }
    }

    fn add_peers(&mut self, weight: i32, company: AffinityPeers) {
        match company {
            AffinityPeers::Own => self.own += weight,
            AffinityPeers::On(nodes) => nodes.into_iter().for_each(|node| self.fixed[node] += weight),
        }
    }

    /// Returns the score of a node that has `own` tasks of the service.
    pub(super) fn at(&self, node: usize, own: u32) -> i32 {
        self.fixed.get(node).copied().unwrap_or(0) + if own > 0 { self.own } else { 0 }
    }
}

/// Returns the nodes that run a service, including the assignments of this pass.
pub(super) fn find_peers(draft: &Draft<'_>, fleet: &NodeSet, own: ServiceId, reference: &str) -> AffinityPeers {
    let named = draft.view.service_by_name(reference).map(|service| service.id);
    let Some(id) = named.or_else(|| reference.parse().ok()) else { return AffinityPeers::On(BTreeSet::new()) };
    if id == own {
        return AffinityPeers::Own;
    }
    let live = draft.tasks_of(id).into_iter().filter(|task| task.should_run() && task.holds_resources());
    AffinityPeers::On(live.filter_map(|task| fleet.find(task.node?)).collect())
}
