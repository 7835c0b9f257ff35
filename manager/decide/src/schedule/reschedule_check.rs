//! Checks whether a task on a lost node could be rescheduled. If not, it is better left in place,
//! because its node may return and a replacement could only wait. Called by `enforce`; it assigns
//! no nodes.

use std::collections::BTreeMap;

use cluster_types::{NodeId, ServiceId, Task};

use super::filters::TaskRequirements;
use super::node_set::NodeSet;
use super::volumes;
use crate::base::draft::Draft;

/// The remaining capacity, which shrinks as replacements reserve it.
pub(crate) struct RescheduleCheck {
    fleet: NodeSet,
    services: BTreeMap<ServiceId, Search>,
}

/// The progress of the search for one service. Each search resumes at the node where the last one
/// ended: capacity only shrinks, so a node that rejected one replica would also reject the next.
struct Search {
    demand: TaskRequirements,
    counts: BTreeMap<NodeId, u32>,
    next: usize,
}

impl RescheduleCheck {
    /// Starts from the capacity that is free now.
    pub(crate) fn of(draft: &Draft<'_>) -> Self {
        Self { fleet: NodeSet::of(draft), services: BTreeMap::new() }
    }

    /// Reserves capacity for a task's replacement, and returns false if there is none. Returns true
    /// if the service was removed, because no replacement is needed.
    pub(crate) fn try_reserve(&mut self, draft: &Draft<'_>, task: &Task) -> bool {
        let Some(service) = draft.service(task.service) else { return true };
        if volumes::binds_to_node(draft, task) {
            return false;
        }
        let search = self.services.entry(task.service).or_insert_with(|| {
            let mut counts = BTreeMap::new();
            let nodes = draft.tasks_of(task.service).into_iter().filter(|task| task.should_run()).filter_map(|task| task.node);
            nodes.for_each(|node| *counts.entry(node).or_default() += 1);
            Search { demand: TaskRequirements::of(&service.spec), counts, next: 0 }
        });
        self.fleet.load_usage(draft, &search.demand);
        for room in &mut self.fleet.rooms[search.next..] {
            let count = search.counts.entry(room.node.id).or_default();
            if search.demand.admits(&room.node) && search.demand.fits(room, *count) {
                *count += 1;
                room.take(&search.demand);
                return true;
            }
            search.next += 1;
        }
        false
    }
}
