//! Collects the counters of autoscaled services, and proposes the decisions of `decide::autoscale`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster_api::pb;
use cluster_decide::services::autoscale::{self, Autoscaler, Counters};
use cluster_state::View;
use cluster_types::NodeId;
use tokio::time::{Instant, sleep_until};

use crate::core::Core;
use crate::usage;

const MIN_INTERVAL: Duration = Duration::from_millis(500);
/// In a large cluster, the interval grows so that the leader sends at most 500 queries per second.
const TIME_PER_QUERY: Duration = Duration::from_millis(2);

/// Runs until the future is dropped.
pub(super) async fn run(core: &Arc<Core>) {
    let mut autoscaler = Autoscaler::default();
    loop {
        let (start, view) = (Instant::now(), core.raft.view());
        let queries = queries(&view);
        let interval = MIN_INTERVAL.max(TIME_PER_QUERY * u32::try_from(queries.len()).unwrap_or(u32::MAX));
        let next = if queries.is_empty() { cluster_async::next_tick(interval) } else { start + interval };
        let responses = if queries.is_empty() { Vec::new() } else { usage::responses(core, queries).await };
        let counters = Counters { unreachable: core.readings().unreachable_tasks(), ..counters(&view, &responses) };
        // A change is rejected if its service has changed during the queries.
        let decisions = autoscaler.step(&view, &counters, core.clock.now());
        let changes = autoscale::changes(&view, &decisions);
        core.readings().scaling = decisions;
        changes.into_iter().for_each(|change| core.reports.push_change(change));
        drop(view);
        sleep_until(next).await;
    }
}

fn queries(view: &View) -> BTreeMap<NodeId, pb::UsageWanted> {
    let mut queries: BTreeMap<NodeId, pb::UsageWanted> = BTreeMap::new();
    for (service, policy) in view.services().filter_map(|service| Some((service, service.spec.autoscale()?))) {
        let serving = view.tasks_of_service(service.id).filter(|task| task.should_run() && task.status.is_serving());
        for (node, task) in serving.filter_map(|task| Some((task.node?, task.id))) {
            queries.entry(node).or_default().tasks.push(task.to_string());
        }
        if policy.needs_routers() {
            autoscale::routers(view).for_each(|node| queries.entry(node).or_default().loads.push(service.spec.name.clone()));
        }
    }
    queries
}

fn counters(view: &View, responses: &[pb::UsageResponse]) -> Counters {
    let mut counters = Counters::default();
    for response in responses {
        let task = |usage: &pb::TaskUsage| Some((usage.task.parse().ok()?, (usage.counters?.at_ns, usage.counters?.cpu_ns)));
        let load = |(name, load): (&String, &pb::RouterLoad)| {
            Some(((response.node.parse().ok()?, view.service_by_name(name)?.id), (*load).into()))
        };
        counters.tasks.extend(response.tasks.iter().filter_map(task));
        counters.in_use.extend(response.tasks.iter().filter(|usage| usage.is_in_use).filter_map(task).map(|(id, _)| id));
        counters.routers.extend(response.loads.iter().filter_map(load));
    }
    counters
}
