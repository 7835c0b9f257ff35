//! Checks whether an unschedulable task would fit once the task that it replaces has stopped. The
//! rollout checks this first, so that it does not stop a running task for nothing.

use std::sync::Arc;

use cluster_types::{Service, ServiceSpec, Task};

use super::dependency;
use super::filters::TaskRequirements;
use super::node_set::NodeSet;
use super::service_stats::ServiceStats;
use crate::base::constraint;
use crate::base::draft::Draft;

/// A pending task and the running task that it replaces.
pub(crate) type ReplacementPair<'a> = (&'a Arc<Task>, &'a Arc<Task>);

/// Returns the pairs, all from one service, whose new task would fit on the old task's node if all
/// the old tasks stopped. Tasks that are or just were blocked by a dependency, such as a database
/// migration, are excluded: their old tasks keep serving until the new ones are prepared.
pub(crate) fn fits_instead<'a>(draft: &Draft<'_>, tasks: &[Arc<Task>], mut pairs: Vec<ReplacementPair<'a>>) -> Vec<ReplacementPair<'a>> {
    pairs.retain(|(new, _)| !dependency::is_blocking(draft, new));
    let Some((first, _)) = pairs.first() else { return pairs };
    let mut fleet = NodeSet::of(draft);
    let mut stats = ServiceStats::of(&fleet, tasks, first.spec_version, draft.now);
    let demand = |task: &Task| draft.spec_of(task).map(|spec| TaskRequirements::of(spec)).unwrap_or_default();
    for (new, old) in &pairs {
        fleet.load_usage(draft, &demand(new));
        let Some(place) = old.node.and_then(|node| fleet.find(node)) else { continue };
        fleet.rooms[place].release(&demand(old), old);
        stats.tasks[place] = stats.tasks[place].saturating_sub(1);
    }
    pairs.retain(|(new, old)| {
        let place = old.node.and_then(|node| fleet.find(node));
        // A count of 0 skips the max-replicas-per-node check, which does not apply to a global
        // service.
        let count = |place: usize| if new.slot == 0 { 0 } else { stats.tasks[place] };
        place.is_some_and(|place| demand(new).first_failure(&fleet.rooms[place], count(place)).is_none())
    });
    pairs
}

/// Returns whether any node has room for a task with another spec beside the tasks of a service.
pub(crate) fn fits_beside(draft: &Draft<'_>, service: &Service, spec: &ServiceSpec) -> bool {
    let (mut fleet, demand) = (NodeSet::of(draft), TaskRequirements::of(spec));
    fleet.load_usage(draft, &demand);
    let stats = ServiceStats::of(&fleet, &draft.tasks_of(service.id), service.spec_version, draft.now);
    fleet.rooms.iter().zip(stats.tasks).any(|(room, count)| demand.first_failure(room, count).is_none())
}

/// Returns the number of nodes that the placement of a spec admits.
pub(crate) fn eligible_nodes(draft: &Draft<'_>, spec: &ServiceSpec) -> usize {
    draft.nodes().filter(|node| node.is_schedulable() && constraint::is_eligible(node, &spec.task.placement)).count()
}
