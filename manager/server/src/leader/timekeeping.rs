//! Keeps this manager's clock at the cluster's time, by comparing the clocks of the nodes.
//!
//! The leader's tasks assume that time passes steadily, so the clock steps only while they do not run.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use cluster_api::pb::GetRootRequest;
use cluster_api::pb::ca_client::CaClient;
use cluster_decide::nodes::clocks::{self, Adjustment};
use cluster_decide::planning::future_times;
use cluster_state::EntryBatches;
use cluster_types::{ClockOffset, NodeId, Timestamp};

use crate::core::Core;

const COMPARISON_INTERVAL: Duration = Duration::from_secs(5);
const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// Keeps the time of a manager that does not lead, until the future is dropped.
pub(super) async fn follow(core: &Core) {
    loop {
        adjust(core).await;
        cluster_async::tick(COMPARISON_INTERVAL).await;
    }
}

/// Settles the time of a manager that was elected. It continues from the last entry, because delays and deadlines
/// rely on time not going backward.
pub(super) async fn take_over(core: &Core) {
    let is_confirmed = core.time_trust().is_confirmed;
    if !is_confirmed {
        adjust(core).await;
    }
    core.clock.advance_to(core.raft.view().time());
    core.time_trust().measure_ages(core.clock.now());
}

/// Keeps the time of the leader, until it must step to the returned time.
pub(super) async fn until_step(core: &Core) -> Timestamp {
    loop {
        if let Some(time) = compare(core).await {
            return time;
        }
        cluster_async::tick(COMPARISON_INTERVAL).await;
    }
}

/// Sets the clock. This manager must not be in a term.
pub(super) fn step(core: &Core, time: Timestamp) {
    tracing::warn!("setting the cluster's time, because the clocks are {} it", ClockOffset::between(time, core.clock.now()));
    let mut trust = core.time_trust();
    core.clock.step_to(time);
    trust.measure_ages(time);
}

/// Corrects the stored times that are in the future, including that of the log.
pub(super) async fn correct_stored_times(core: &Core) {
    let (view, now) = (core.raft.view(), core.clock.now());
    let mut entries = EntryBatches::split(future_times::correct(&view, now)).entries;
    if entries.is_empty() && view.time().is_ahead_of(now) {
        entries.push(Vec::new());
    }
    for changes in entries {
        if let Err(error) = core.propose_each(changes).await {
            // This leader has lost its quorum, and the next term tries again.
            return tracing::warn!(%error, "failed to correct the stored times");
        }
    }
}

async fn adjust(core: &Core) {
    if let Some(time) = compare(core).await {
        step(core, time);
    }
}

/// Compares the clocks once. Returns the time to which the clock must step, if it must.
async fn compare(core: &Core) -> Option<Timestamp> {
    let (others, mut offsets) = (read_other_managers(core).await, core.sessions.clock_offsets());
    let (now, wall, is_leading) = (core.clock.now(), core.clock.wall(), core.term().is_some());
    offsets.retain(|node, _| *node != core.node && !others.contains_key(node));
    let managers = Vec::from_iter([wall].into_iter().chain(others.values().map(|offset| offset.reading_at(now))));
    let workers = Vec::from_iter(offsets.values().map(|offset| offset.reading_at(now)));
    let (adjustment, unproven) = {
        let mut trust = core.time_trust();
        let verdict = clocks::verdict(now, &managers, &workers, trust.steering.is_resumed);
        let adjustment = trust.steering.next(now, verdict, is_leading);
        trust.is_confirmed = verdict.is_confirmed && adjustment != Adjustment::Wait;
        if let Some(ages) = trust.ages.as_mut().filter(|_| verdict.is_confirmed) {
            ages.confirm(verdict.time);
        }
        trust.measure_ages(now);
        (adjustment, trust.unproven)
    };
    if is_leading {
        offsets.extend(others.into_iter().chain([(core.node, ClockOffset::between(wall, now))]));
        let mut readings = core.readings();
        (readings.clocks, readings.unproven_time) = (offsets, unproven);
    }
    match adjustment {
        // Saving the time may have taken a while.
        Adjustment::Approach(time) => core.clock.approach(time.shifted(now, core.clock.now())),
        Adjustment::Step(time) => return Some(time),
        Adjustment::Wait => {}
    }
    None
}

async fn read_other_managers(core: &Core) -> BTreeMap<NodeId, ClockOffset> {
    let view = core.raft.view();
    let others = view.nodes().filter(|node| node.id != core.node).filter_map(|node| Some((node.id, node.manager.as_ref()?.address)));
    let reads = Vec::from_iter(others.map(|(node, address)| read_manager(core, node, address)));
    futures::future::join_all(reads).await.into_iter().flatten().collect()
}

async fn read_manager(core: &Core, node: NodeId, address: SocketAddr) -> Option<(NodeId, ClockOffset)> {
    let mut client = CaClient::new(core.channel(address).ok()?);
    let response = tokio::time::timeout(READ_TIMEOUT, client.get_root(GetRootRequest {})).await.ok()?.ok()?;
    Some((node, ClockOffset::between(Timestamp(response.get_ref().now_ms), core.clock.now())))
}
