//! The distribution of one service over its eligible nodes, and the choice of the next task to
//! move.
//!
//! Nodes are grouped by the spread preferences, level by level, with single nodes as the last
//! level. A move goes from the fullest branch to the emptiest branch with capacity, at the first
//! level where that improves the balance.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_types::{Ranking, Service, ServiceId, ServiceMode, Task, TaskId, Timestamp};

use super::Move;
use crate::base::draft::Draft;
use crate::queries::replacements::must_move;
use crate::schedule::{NodeSet, TaskRequirements};

/// The distribution of a replicated service over its eligible nodes.
pub(super) struct Spread {
    service: ServiceId,
    demand: TaskRequirements,
    levels: usize,
    /// The eligible nodes, by their index in the node set.
    candidates: BTreeMap<usize, NodeReplicas>,
}

/// The service's replicas on one node.
struct NodeReplicas {
    /// The node's value for each spread preference.
    labels: Vec<String>,
    /// The number of the service's tasks.
    count: u32,
    /// The tasks that may be moved, oldest first.
    movable: Vec<TaskId>,
}

impl Spread {
    /// Returns `None` if the service must not be rebalanced now. `settled` filters nodes by the
    /// time of their last state change.
    pub(super) fn of(
        draft: &mut Draft<'_>,
        fleet: &mut NodeSet,
        service: &Service,
        settled: impl FnMut(Timestamp) -> bool,
    ) -> Option<Self> {
        let slots = draft.slots(service.id);
        if !can_rebalance(draft, service) || slots.tasks().iter().any(|task| must_move(draft, task)) {
            return None;
        }
        let demand = TaskRequirements::of(&service.spec);
        fleet.prepare(draft, &demand);
        let mut candidates = eligible_nodes(fleet, &demand, settled);
        let mut tasks: Vec<&Arc<Task>> = slots.tasks().iter().filter(|task| task.should_run() && task.holds_resources()).collect();
        tasks.sort_by_key(|task| (task.meta.created, task.id));
        for task in tasks {
            let Some(candidate) = task.node.and_then(|node| fleet.index_of(node)).and_then(|index| candidates.get_mut(&index)) else {
                continue;
            };
            candidate.count += 1;
            candidate.movable.extend(task.status.is_serving().then_some(task.id));
        }
        let levels = service.spec.task.placement.preferences.len();
        Some(Self { service: service.id, demand, levels, candidates })
    }

    /// Returns the moves in order, and reserves their capacity.
    pub(super) fn even_out(&mut self, fleet: &mut NodeSet) -> Vec<Move> {
        std::iter::from_fn(|| self.next(fleet)).collect()
    }

    /// Returns whether more capacity would allow another move.
    pub(super) fn needs_capacity(&self) -> bool {
        let all: Vec<usize> = self.candidates.keys().copied().collect();
        self.find(&all, 0, &|_| true).is_some()
    }

    fn next(&mut self, fleet: &mut NodeSet) -> Option<Move> {
        let all: Vec<usize> = self.candidates.keys().copied().collect();
        let takes = |index: usize| fleet.has_capacity(index, &self.demand, self.candidates[&index].count);
        let (from, to) = self.find(&all, 0, &takes)?;
        let giver = self.candidates.get_mut(&from)?;
        giver.count -= 1;
        let task = giver.movable.pop()?;
        self.candidates.get_mut(&to)?.count += 1;
        fleet.reserve(to, &self.demand);
        Some(Move { service: self.service, task, from: fleet.node_at(from), to: fleet.node_at(to) })
    }

    /// Finds a source and a target among nodes that are in the same branch at all earlier levels.
    fn find(&self, nodes: &[usize], level: usize, takes: &dyn Fn(usize) -> bool) -> Option<(usize, usize)> {
        let branches = self.branches(nodes, level);
        let fullest = branches.iter().filter_map(|branch| Some((self.count(branch), Reverse(self.source_node(branch, level + 1)?)))).max();
        let emptiest = branches.iter().filter_map(|branch| Some((self.count(branch), self.target_node(branch, level + 1, takes)?))).min();
        let ((most, Reverse(from)), (least, to)) = (fullest?, emptiest?);
        if most >= least + 2 {
            return Some((from, to));
        }
        if level >= self.levels {
            return None;
        }
        branches.iter().find_map(|branch| self.find(branch, level + 1, takes))
    }

    /// Splits nodes by the label of a level. Past the last label, each node is its own branch.
    fn branches(&self, nodes: &[usize], level: usize) -> Vec<Vec<usize>> {
        if level >= self.levels {
            return nodes.iter().map(|node| vec![*node]).collect();
        }
        let mut branches: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for node in nodes {
            branches.entry(&self.candidates[node].labels[level]).or_default().push(*node);
        }
        branches.into_values().collect()
    }

    fn count(&self, nodes: &[usize]) -> u32 {
        nodes.iter().map(|node| self.candidates[node].count).sum()
    }

    /// Returns the node in a branch to move a task from.
    fn source_node(&self, nodes: &[usize], level: usize) -> Option<usize> {
        if let [node] = nodes {
            return (!self.candidates[node].movable.is_empty()).then_some(*node);
        }
        let branches = self.branches(nodes, level);
        let givers = branches.iter().filter_map(|branch| Some((self.count(branch), Reverse(self.source_node(branch, level + 1)?))));
        givers.max().map(|(_, Reverse(node))| node)
    }

    /// Returns the node in a branch to move a task to.
    fn target_node(&self, nodes: &[usize], level: usize, takes: &dyn Fn(usize) -> bool) -> Option<usize> {
        if let [node] = nodes {
            return takes(*node).then_some(*node);
        }
        let branches = self.branches(nodes, level);
        let takers = branches.iter().filter_map(|branch| Some((self.count(branch), self.target_node(branch, level + 1, takes)?)));
        takers.min().map(|(_, node)| node)
    }
}

/// Returns whether the service can be rebalanced: it is not being updated, and its placement
/// depends only on task counts, not on volumes, affinities or a network parent.
fn can_rebalance(draft: &Draft<'_>, service: &Service) -> bool {
    let placement = &service.spec.task.placement;
    matches!(service.spec.mode, ServiceMode::Replicated { .. })
        && placement.ranking == Ranking::Spread
        && placement.affinities.is_empty()
        && service.spec.task.container.volumes().all(cluster_types::VolumeMount::is_copy)
        && crate::queries::file_copies::first_changed(draft, &service.spec).is_none()
        && cluster_types::host_use::tying_path(&service.spec).is_none()
        && service.spec.task.parent().is_none()
        && service.update.as_ref().is_none_or(|update| !update.state.is_running())
}

fn eligible_nodes(fleet: &NodeSet, demand: &TaskRequirements, mut settled: impl FnMut(Timestamp) -> bool) -> BTreeMap<usize, NodeReplicas> {
    let eligible = fleet.indexed_nodes().filter(|(index, node)| fleet.admits(*index, demand) && settled(node.status.since));
    eligible.map(|(index, _)| (index, NodeReplicas { labels: fleet.branch_of(index, demand), count: 0, movable: Vec::new() })).collect()
}
