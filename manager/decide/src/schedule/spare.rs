//! Counts the extra tasks that an update can start beside the old ones without crowding a node.
//!
//! The count is that of the fullest node. It therefore holds wherever the scheduler puts the tasks,
//! and a full node does not lose its share of the replicas to the others.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_types::{BlockOwner, NodeId, Reservation, Service, Task};

use super::filters::TaskRequirements;
use super::is_pending;
use super::node_set::{NodeCapacity, NodeSet};
use super::service_stats::ServiceStats;
use crate::base::draft::Draft;
use crate::base::measurements::MemoryUse;
use crate::base::pools::Pools;
use crate::queries::replacements::is_updating;

/// Extra tasks never use the last quarter of a node's memory, or of what can be reserved there.
const HEADROOM_DIVISOR: u64 = 4;
const NANO_CPUS_PER_CPU: u64 = 1_000_000_000;

/// The size of an update's next batch, before the nodes' capacity limits it.
#[derive(Clone, Copy)]
pub(crate) struct ExtraTasks {
    /// The number of tasks that the update would start.
    pub(crate) wanted: u64,
    /// The number of its tasks that are still starting.
    pub(crate) starting: u64,
}

/// Returns how many of the wanted tasks may start now. `tasks` are those of the service, sorted by slot.
pub(crate) fn spare_tasks(draft: &Draft<'_>, service: &Service, tasks: &[Arc<Task>], memory: &MemoryUse, extra: ExtraTasks) -> u64 {
    let demand = TaskRequirements::of(&service.spec);
    let Some(size) = task_size(service, tasks, memory) else { return 0 };
    if tasks.iter().any(|task| is_pending(task)) || competes_for_reservations(draft, service) {
        return 0;
    }
    let mut fleet = NodeSet::of(draft);
    fleet.load_usage(draft, &demand);
    let stats = ServiceStats::of(&fleet, tasks, service.spec_version, draft.now);
    let candidates =
        fleet.rooms.iter().zip(stats.tasks).filter(|(room, count)| demand.admits(&room.node) && (*count > 0 || demand.fits(room, 0)));
    let (hosts, others): (Vec<_>, Vec<_>) = candidates.partition(|(_, count)| *count > 0);
    let growth = expected_growth(draft, memory);
    let by_memory = hosts.iter().chain(&others).map(|(room, _)| spare_memory(room, memory, &growth) / size);
    let by_reservations = hosts.iter().map(|(room, count)| unreserved_tasks(&demand, room, *count));
    // A program that starts usually keeps a CPU busy, which the old replicas need too.
    let cpus: u64 = hosts.iter().map(|(room, _)| room.node.description.capacity.nano_cpus / NANO_CPUS_PER_CPU).sum();
    let most = by_memory.chain(by_reservations).fold(extra.wanted.min(cpus.saturating_sub(extra.starting)), u64::min);
    addressable_tasks(draft, service, &Vec::from_iter(hosts.iter().map(|(room, _)| room.node.id)), most)
}

/// Returns the memory that a new task is expected to need: that of the service's largest task, and at least its
/// reservation. Returns `None` if no task has been measured.
fn task_size(service: &Service, tasks: &[Arc<Task>], memory: &MemoryUse) -> Option<u64> {
    let largest = tasks.iter().filter_map(|task| memory.tasks.get(&task.id).copied()).max()?;
    Some(largest.max(service.spec.task.reservation.memory).max(1))
}

/// Returns the memory that the new tasks of all updates are expected to use in addition to their measured use, by
/// node. The key `None` stands for the tasks that have no node yet.
fn expected_growth(draft: &Draft<'_>, memory: &MemoryUse) -> BTreeMap<Option<NodeId>, u64> {
    let mut growth = BTreeMap::<_, u64>::new();
    for service in draft.services().filter(|service| is_updating(service)) {
        let tasks = draft.tasks_of(service.id);
        let Some((size, update)) = task_size(service, &tasks, memory).zip(service.update.as_ref()) else { continue };
        for task in tasks.iter().filter(|task| task.should_run() && task.spec_version > update.base) {
            let sum = growth.entry(task.node).or_default();
            *sum = sum.saturating_add(size.saturating_sub(memory.tasks.get(&task.id).copied().unwrap_or(0)));
        }
    }
    growth
}

/// A node that has not reported its use has no spare memory.
fn spare_memory(room: &NodeCapacity, memory: &MemoryUse, growth: &BTreeMap<Option<NodeId>, u64>) -> u64 {
    let (node, total) = (room.node.id, room.node.description.capacity.memory);
    let used = memory.nodes.get(&node).unwrap_or(&total);
    let taken = [Some(used), growth.get(&Some(node)), growth.get(&None)].into_iter().flatten().copied();
    taken.fold(total - total / HEADROOM_DIVISOR, u64::saturating_sub)
}

/// Returns how many more tasks the scheduler could put on a node that has `count` of them, without its headroom.
fn unreserved_tasks(demand: &TaskRequirements, room: &NodeCapacity, count: u32) -> u64 {
    let (available, total) = (demand.available(room), room.node.description.capacity);
    let free = Reservation {
        nano_cpus: available.nano_cpus.saturating_sub(total.nano_cpus / HEADROOM_DIVISOR),
        memory: available.memory.saturating_sub(total.memory / HEADROOM_DIVISOR),
    };
    let fitting = demand.max_tasks(&NodeCapacity { free, ..room.clone() });
    match demand.placement.max_per_node {
        0 => fitting,
        limit => fitting.min(limit.saturating_sub(count.into())),
    }
}

/// Returns whether another service waits for resources that extra tasks could take from it.
fn competes_for_reservations(draft: &Draft<'_>, service: &Service) -> bool {
    let reserves = |service: &Service| service.spec.task.reservation != Reservation::default() || !service.spec.task.generic.is_empty();
    let waits = |other: &Service| draft.tasks_of(other.id).iter().any(|task| is_pending(task));
    reserves(service) && draft.services().any(|other| reserves(other) && waits(other))
}

/// Returns how many tasks, up to `most`, could get their addresses on each of the nodes. One more address is
/// left on each node, for the updates of other services.
fn addressable_tasks(draft: &Draft<'_>, service: &Service, nodes: &[NodeId], most: u64) -> u64 {
    let mut pools = Pools::default();
    let mut take = |node: &NodeId| pools.take(draft.view, service.spec.task.network_ids(), BlockOwner::Node(*node), 0).is_ok();
    (0..=most).take_while(|_| nodes.iter().all(&mut take)).last().unwrap_or(0)
}
