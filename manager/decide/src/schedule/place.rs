//! The core of the scheduler: assigns identical tasks to nodes.
//!
//! The best suitable node gets the next task; [`super::rank`] defines the order. Suitable nodes are
//! kept in heaps, so each task only examines their tops.

use cluster_types::{GenericGrant, NodeId};

use super::filters::{FilterFailure, TaskRequirements};
use super::node_set::{NodeCapacity, NodeSet};
use super::rank::Rank;
use super::service_stats::ServiceStats;
use super::spread::{Branches, Group, OfferOutcome};

/// A task's node and the generic resources that it gets there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TaskPlacement {
    pub(super) node: NodeId,
    pub(super) generic: GenericGrant,
}

/// Returns nodes for up to `count` identical tasks, in order, and reserves their capacity. Returns
/// fewer if capacity runs out.
pub fn place(fleet: &mut NodeSet, demand: &TaskRequirements, stats: &mut ServiceStats, count: usize) -> Vec<NodeId> {
    place_with(fleet, demand, stats, count, |_, _| true).into_iter().map(|spot| spot.node).collect()
}

/// Like [`place`], but `agrees` must approve each choice. It receives the task's index and the
/// node. A node that is declined once gets no further task of the group.
pub(super) fn place_with(
    fleet: &mut NodeSet,
    demand: &TaskRequirements,
    stats: &mut ServiceStats,
    count: usize,
    mut agrees: impl FnMut(usize, NodeId) -> bool,
) -> Vec<TaskPlacement> {
    let mut placed = Vec::with_capacity(count);
    if count == 0 {
        return placed;
    }
    let mut group = candidates(fleet, demand, stats);
    while placed.len() < count {
        let outcome = group.step(&mut |index| {
            let room = &mut fleet.rooms[index as usize];
            if !demand.fits_generic(room) || !agrees(placed.len(), room.node.id) {
                return OfferOutcome::Declined;
            }
            placed.push(TaskPlacement { node: room.node.id, generic: room.take(demand) });
            let own = &mut stats.tasks[index as usize];
            *own += 1;
            OfferOutcome::Took(demand.fits(room, *own).then(|| Rank::of(demand, room, stats, index)))
        });
        if outcome.is_none() {
            break;
        }
    }
    placed
}

/// Admits a task that is bound to a node, or returns the reason why it cannot run there. `takes` is
/// the final check.
pub(super) fn admit(
    fleet: &mut NodeSet,
    demand: &TaskRequirements,
    stats: &mut ServiceStats,
    node: Option<NodeId>,
    takes: impl FnOnce(NodeId) -> Option<FilterFailure>,
) -> Result<TaskPlacement, String> {
    let index = node.and_then(|node| fleet.find(node)).ok_or("its node was removed")?;
    let room = &mut fleet.rooms[index];
    // Pass a task count of 0 to skip the max-replicas-per-node check, because a global service has
    // one task per node anyway.
    if let Some(refusal) = demand.first_failure(room, 0).or_else(|| takes(room.node.id)) {
        return Err(format!("its node {} {refusal}", room.node.description.hostname));
    }
    stats.tasks[index] += 1;
    Ok(TaskPlacement { node: room.node.id, generic: room.take(demand) })
}

/// Returns the nodes that pass all filters except the one for generic resources.
fn candidates(fleet: &mut NodeSet, demand: &TaskRequirements, stats: &ServiceStats) -> Group {
    let branches = Branches::of(fleet, demand, stats);
    let fits = |room: &NodeCapacity, count| demand.fits_except_generic(room, count);
    Group::of(ranks_of(fleet, demand, stats, fits), &branches)
}

/// Returns the ranks of the nodes that could run one more task, in ID order.
pub(super) fn ranks(fleet: &NodeSet, demand: &TaskRequirements, stats: &ServiceStats) -> impl Iterator<Item = Rank> {
    ranks_of(fleet, demand, stats, |room, count| demand.fits(room, count))
}

fn ranks_of(
    fleet: &NodeSet,
    demand: &TaskRequirements,
    stats: &ServiceStats,
    fits: impl Fn(&NodeCapacity, u32) -> bool,
) -> impl Iterator<Item = Rank> {
    let fitting =
        (0..).zip(&fleet.rooms).filter(move |(index, room)| fits(room, stats.tasks[*index as usize]) && demand.admits(&room.node));
    fitting.map(|(index, room)| Rank::of(demand, room, stats, index))
}
