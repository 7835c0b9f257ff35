//! Computes the load of a service from the growth of the nodes' counters.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cluster_state::View;
use cluster_types::scaling::RouterLoad;
use cluster_types::{NodeId, NodeState, Service, TaskId, Timestamp};

use super::Load;

/// How long the CPU time of a replica is ignored after it starts to serve.
const WARM_UP: Duration = Duration::from_secs(5);
const NANO_CPUS_PER_CORE: u64 = 1_000_000_000;

/// The counters that the nodes have reported in one round.
#[derive(Debug, Clone, Default)]
pub struct Counters {
    /// The time of each task's reading and its CPU time, in nanoseconds.
    pub tasks: BTreeMap<TaskId, (u64, u64)>,
    /// The tasks to which a client has an exec or a similar request open.
    pub in_use: BTreeSet<TaskId>,
    /// The tasks that do not listen on the port of one of their routes.
    pub unreachable: BTreeSet<TaskId>,
    /// The counters of each node's routers.
    pub routers: BTreeMap<(NodeId, cluster_types::ServiceId), RouterLoad>,
}

/// The previous counters of one service.
#[derive(Debug, Default)]
pub(super) struct Meter {
    /// When each task's warm-up ends, and its last reading. It is `None` before the first round.
    tasks: Option<BTreeMap<TaskId, TaskMeter>>,
    routers: BTreeMap<NodeId, RouterLoad>,
}

#[derive(Debug, Clone, Copy)]
struct TaskMeter {
    warm_at: Timestamp,
    reading: Option<(u64, u64)>,
}

/// Returns the nodes whose routers can receive requests.
pub fn routers(view: &View) -> impl Iterator<Item = NodeId> {
    view.nodes().filter(|node| node.spec.serves_routes() && node.status.state != NodeState::Down).map(|node| node.id)
}

impl Meter {
    pub(super) fn measure(&mut self, view: &View, service: &Service, counters: &Counters, now: Timestamp) -> Load {
        let is_active = counters.in_use.iter().filter_map(|id| view.task(*id)).any(|task| task.service == service.id);
        let mut load = Load { is_active, ..Load::default() };
        self.add_cpu(&mut load, view, service, counters, now);
        if service.spec.autoscale().is_some_and(|policy| policy.needs_routers()) {
            self.routers.retain(|node, _| view.node(*node).is_some());
            routers(view).for_each(|node| self.add_requests(&mut load, node, counters.routers.get(&(node, service.id))));
        }
        load
    }

    fn add_cpu(&mut self, load: &mut Load, view: &View, service: &Service, counters: &Counters, now: Timestamp) {
        let sizes = [service.spec.task.reservation.nano_cpus, service.spec.task.limits.nano_cpus];
        let cores = sizes.into_iter().find(|size| *size > 0).unwrap_or(NANO_CPUS_PER_CORE) as f64 / NANO_CPUS_PER_CORE as f64;
        let new = TaskMeter { warm_at: if self.tasks.is_some() { now.plus(WARM_UP) } else { now }, reading: None };
        let (before, mut after) = (self.tasks.take().unwrap_or_default(), BTreeMap::new());
        for task in view.tasks_of_service(service.id).filter(|task| task.should_run() && task.status.is_serving()) {
            let (meter, reading) = (before.get(&task.id).copied().unwrap_or(new), counters.tasks.get(&task.id).copied());
            match meter.reading.zip(reading).filter(|(old, new)| new.0 > old.0) {
                _ if now < meter.warm_at => {}
                Some((old, new)) => load.cores += new.1.saturating_sub(old.1) as f64 / (new.0 - old.0) as f64,
                None => load.is_incomplete = true,
            }
            after.insert(task.id, TaskMeter { reading: reading.or(meter.reading), ..meter });
        }
        (self.tasks, load.cpu) = (Some(after), 100.0 * load.cores / cores);
    }

    fn add_requests(&mut self, load: &mut Load, node: NodeId, new: Option<&RouterLoad>) {
        load.is_active |= new.is_some_and(|new| new.open > 0);
        // Counters that have decreased belong to a new router.
        let pair = new.and_then(|new| Some((self.routers.insert(node, *new)?, new)));
        let Some((old, new)) = pair.filter(|(old, new)| new.at_us >= old.at_us && new.requests >= old.requests) else {
            load.is_incomplete = true;
            return;
        };
        let per_microsecond =
            |new_count: u64, old_count| new_count.saturating_sub(old_count) as f64 / (new.at_us - old.at_us).max(1) as f64;
        load.in_flight += per_microsecond(new.waited_us, old.waited_us);
        load.rate += 1e6 * per_microsecond(new.requests, old.requests);
        load.throughput += 1e6 * per_microsecond(new.answered, old.answered);
        load.is_active |= new.requests > old.requests;
    }
}
