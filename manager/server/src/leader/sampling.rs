//! Samples the usage of all nodes, containers and routes at a fixed interval, and stores it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cluster_api::pb;
use cluster_history::{SAMPLE_INTERVAL_MS, Sampler};
use cluster_types::{NodeId, Timestamp};
use futures::StreamExt as _;

use crate::core::Core;
use crate::{history, usage};

/// Takes samples until the future is dropped.
pub(super) async fn run(core: &Arc<Core>) {
    let Some(history) = &core.history else { return std::future::pending().await };
    let mut sampler = Sampler::default();
    loop {
        let wall = core.clock.wall().0;
        let end = (wall + SAMPLE_INTERVAL_MS / 10).next_multiple_of(SAMPLE_INTERVAL_MS);
        tokio::time::sleep(Duration::from_millis(end - wall)).await;
        let now = core.clock.now();
        let (hosts, routers) = collect(core).await;
        let frame = sampler.sample(now, &hosts, &routers);
        let (start, was_failing) = (Timestamp(end - SAMPLE_INTERVAL_MS), history.failure().is_some());
        if !frame.0.is_empty()
            && let Err(error) = history::access(history, move |history| history.record_usage(start, &frame)).await
            && !was_failing
        {
            tracing::warn!(%error, "the history is not being recorded");
        }
    }
}

/// Returns the responses of the hosts and of the routers.
async fn collect(core: &Arc<Core>) -> (Vec<pb::UsageResponse>, Vec<pb::UsageResponse>) {
    let view = core.raft.view();
    let hosts = view.nodes().map(|node| (node.id, pb::UsageWanted { all: true, ..pb::UsageWanted::default() })).collect();
    // Without routes, no router runs and all counters are zero.
    if cluster_decide::routes::all(&view).next().is_none() {
        let idle = view.nodes().map(|node| pb::UsageResponse { node: node.id.to_string(), ..pb::UsageResponse::default() }).collect();
        return (responses(core, hosts).await, idle);
    }
    let (hosts, mut routers) = tokio::join!(responses(core, hosts), responses(core, usage::router_queries(&view, Vec::new())));
    // A node must not be able to create series with arbitrary names.
    let routes: BTreeSet<String> = cluster_decide::routes::all(&view).map(|(_, route)| route.name()).collect();
    let exists = |traffic: &pb::RouteTraffic| routes.contains(&traffic.route) && view.service_by_name(&traffic.service).is_some();
    routers.iter_mut().for_each(|response| response.routes.retain(exists));
    (hosts, routers)
}

async fn responses(core: &Arc<Core>, queries: BTreeMap<NodeId, pb::UsageWanted>) -> Vec<pb::UsageResponse> {
    let Ok(responses) = usage::query(core, queries) else { return Vec::new() };
    responses.filter_map(|response| std::future::ready(response.ok().filter(|response| response.silent.is_empty()))).collect().await
}
