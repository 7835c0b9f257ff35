//! Ranks the suitable nodes for a service's next task.
//!
//! Each criterion only breaks ties left by the earlier ones:
//! 1. No network fault or full disk, then no recent failures of the service (if they are many, or a task could
//!    not start). Nothing else matters on a node where the task does not run.
//! 2. The spread preferences, level by level ([`super::spread`]).
//! 3. The affinities. Explicit requests outrank default spreading; otherwise three replicas with an
//!    affinity for two nodes with fast disks would also use a third node.
//! 4. The fewest tasks of the service, not counting those being replaced. As in Swarm, a service is
//!    spread regardless of other load.
//! 5. The largest free share of the resources that the task reserves. Other resources are ignored,
//!    because a task that reserves nothing would not reduce the share, and all such tasks would
//!    land on one node.
//! 6. The fewest tasks in total.
//! 7. The image is present or was prefetched.
//! 8. The lowest node ID.
//!
//! A task that is being replaced does not count in 5 and 6 either, so in a tie its replacement
//! stays on the same node.
//!
//! With [`Ranking::Binpack`], the smallest free share comes first, then the most tasks in total,
//! and the service's own tasks are ignored.
//!
//! Affinity weights are summed and compared only with each other, never traded against tasks or
//! CPUs.

use cluster_types::Ranking;

use super::filters::TaskRequirements;
use super::node_set::NodeCapacity;
use super::service_stats::ServiceStats;

/// Free shares are measured in thousandths.
pub(super) const SHARE_SCALE: u32 = 1_000;
/// The penalty of a node on which no container would work. It outweighs any number of failed tasks.
const UNFIT_PENALTY: u32 = u32::MAX / 2;

/// A node's sort key, excluding spread preferences. Smaller is better.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    pub(super) malus: u32,
    /// The negated affinity score, so that a higher score sorts first.
    desired: i32,
    own: u32,
    share: u32,
    tasks: u32,
    lacks_image: bool,
    /// The node's index in the node set, which is sorted by ID.
    pub(super) index: u32,
}

impl Rank {
    /// Computes a node's current rank.
    pub(super) fn of(demand: &TaskRequirements, room: &NodeCapacity, stats: &ServiceStats, index: u32) -> Self {
        let place = index as usize;
        let leaving = stats.leaving[place];
        let (own, share, tasks) = match demand.placement.ranking {
            Ranking::Spread => (stats.staying(place), SHARE_SCALE - free_share(demand, room, leaving), room.tasks.saturating_sub(leaving)),
            Ranking::Binpack => (0, free_share(demand, room, 0), u32::MAX - room.tasks),
        };
        let fault = if room.is_unfit { UNFIT_PENALTY } else { 0 };
        let (malus, desired) = (stats.penalty(place).saturating_add(fault), -stats.affinity(place));
        Self { malus, desired, own, share, tasks, lacks_image: stats.lacks_image(place), index }
    }
}

/// Returns the free share of the scarcer reserved resource, in thousandths of the node's capacity.
/// The reservations of `leaving` tasks count as free.
pub(super) fn free_share(demand: &TaskRequirements, room: &NodeCapacity, leaving: u32) -> u32 {
    let (needs, free, has) = (demand.reservation, demand.available(room), room.node.description.capacity);
    let share = |needs: u64, free: u64, has: u64| {
        let free = free.saturating_add(needs.saturating_mul(u64::from(leaving)));
        if needs == 0 {
            u64::from(SHARE_SCALE)
        } else {
            (free.saturating_mul(u64::from(SHARE_SCALE)) / has.max(1)).min(u64::from(SHARE_SCALE))
        }
    };
    let scarcer = share(needs.nano_cpus, free.nano_cpus, has.nano_cpus).min(share(needs.memory, free.memory, has.memory));
    u32::try_from(scarcer).unwrap_or(SHARE_SCALE)
}
