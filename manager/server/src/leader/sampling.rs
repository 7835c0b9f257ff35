//! Samples the usage of all nodes, containers and routes at a fixed interval, for the history and the
//! alert rules.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cluster_api::pb;
use cluster_decide::reports::alerts::{NodeReading, Readings, ReplicaReading, disk_pressures};
use cluster_history::{Frame, SAMPLE_INTERVAL_MS, Sampler};
use cluster_types::Timestamp;

use crate::core::Core;
use crate::history;
use crate::usage::{self, activity, responses};

/// The number of samples that a new leader takes at short intervals, so that it soon knows of failing requests.
const EARLY_SAMPLES: usize = 2;
const EARLY_INTERVAL: Duration = Duration::from_secs(2);

/// Takes samples until the future is dropped.
pub(super) async fn run(core: &Arc<Core>) {
    let Some(history) = &core.history else { return std::future::pending().await };
    let mut sampler = Sampler::default();
    for _ in 0..EARLY_SAMPLES {
        tokio::time::sleep(EARLY_INTERVAL).await;
        take_sample(core, &mut sampler).await;
    }
    loop {
        let now = core.clock.now().0;
        let end = (now + SAMPLE_INTERVAL_MS / 10).next_multiple_of(SAMPLE_INTERVAL_MS);
        tokio::time::sleep(Duration::from_millis(end - now)).await;
        let frame = take_sample(core, &mut sampler).await;
        let (start, was_failing) = (Timestamp(end - SAMPLE_INTERVAL_MS), history.failure().is_some());
        if !frame.0.is_empty()
            && let Err(error) = history::access(history, move |history| history.record_usage(start, &frame)).await
            && !was_failing
        {
            tracing::warn!(%error, "the history is not being recorded");
        }
        core.readings().history_failure = history.failure();
    }
}

/// Updates the readings, and returns what was measured since the previous sample.
async fn take_sample(core: &Arc<Core>, sampler: &mut Sampler) -> Frame {
    let now = core.clock.now();
    let (hosts, routers) = collect(core).await;
    let frame = sampler.sample(now, &hosts, &routers);
    update_readings(&mut core.readings(), now, &hosts, &frame);
    let pressures = disk_pressures(&core.raft.view(), &core.readings());
    core.readings().disk_pressures = Arc::new(pressures);
    activity::record(core, &hosts);
    core.readings().ejections = ejections(&routers);
    frame
}

fn update_readings(readings: &mut Readings, now: Timestamp, hosts: &[pb::UsageResponse], frame: &Frame) {
    readings.expire(now);
    for (node, host) in hosts.iter().filter_map(|host| Some((host.node.parse().ok()?, host))) {
        let memory = (host.host.unwrap_or_default().memory, host.capacity.unwrap_or_default().memory);
        let inodes = host.headroom.map(|disk| (disk.inodes_used, disk.inodes)).unwrap_or_default();
        readings.add_node(now, node, NodeReading { memory, disk: (host.disk_used, host.usable_disk_size()), inodes });
    }
    for (name, point) in frame.of_kind(pb::SeriesKind::Replica) {
        readings.add_replica(now, name, ReplicaReading { cpus: point.cpus(), memory: point.memory });
    }
    frame.of_kind(pb::SeriesKind::Route).for_each(|(name, point)| readings.add_responses(now, name, point.responses()));
}

/// Returns the hosts and the replicas that their routers have ejected, by service.
fn ejections(routers: &[pb::UsageResponse]) -> BTreeMap<String, BTreeSet<(String, String)>> {
    let mut all: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for (node, traffic) in routers.iter().flat_map(|node| node.routes.iter().map(move |traffic| (node, traffic))) {
        let ejected = traffic.ejected.iter().map(|replica| (node.node_hostname.clone(), replica.clone()));
        all.entry(traffic.service.clone()).or_default().extend(ejected);
    }
    all
}

/// Returns the responses of the hosts and of the routers.
async fn collect(core: &Arc<Core>) -> (Vec<pb::UsageResponse>, Vec<pb::UsageResponse>) {
    let view = core.raft.view();
    let mut hosts = view.nodes().map(|node| (node.id, pb::UsageWanted { all: true, ..pb::UsageWanted::default() })).collect();
    view.services().for_each(|service| activity::add_to_queries(&view, service, &mut hosts));
    // Without routes, no router runs and all counters are zero.
    if cluster_decide::queries::routes::all(&view).next().is_none() {
        let idle = view.nodes().map(|node| pb::UsageResponse { node: node.id.to_string(), ..pb::UsageResponse::default() }).collect();
        return (responses(core, hosts).await, idle);
    }
    let (hosts, mut routers) = tokio::join!(responses(core, hosts), responses(core, usage::router_queries(&view, Vec::new())));
    // A node must not be able to create series with arbitrary names.
    let routes: BTreeSet<String> = cluster_decide::queries::routes::all(&view).map(|(_, route)| route.name()).collect();
    let exists = |traffic: &pb::RouteTraffic| routes.contains(&traffic.route) && view.service_by_name(&traffic.service).is_some();
    routers.iter_mut().for_each(|response| response.routes.retain(exists));
    (hosts, routers)
}
