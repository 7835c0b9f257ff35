//! Notifies users when the cluster cannot write its state, which keeps the leader's alerts from
//! opening. It runs on every manager.

use std::time::Duration;

use cluster_decide::reports::alerts::{self, Outage, Watchdog};
use cluster_types::NamedId;
use futures::future::join_all;

use crate::core::{Core, LeaderLocation};

const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// How long another manager may take to respond. A distant or busy one must not count as lost.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Watches for outages until the future is dropped.
pub(crate) async fn run(core: &Core) {
    let mut watchdog = Watchdog::default();
    loop {
        cluster_async::tick(CHECK_INTERVAL).await;
        let view = core.raft.view();
        let is_watched = alerts::channels(&view).next().is_some() && core.superseded_by().is_none();
        let outage = if is_watched && !can_write(core).await { Some(describe_outage(core).await) } else { None };
        let deliveries = watchdog.step(&view, outage.as_ref(), core.clock.now(), NamedId::from_bits(rand::random()));
        let results =
            join_all(deliveries.iter().map(|delivery| cluster_notify::send(&delivery.channel, &delivery.notification, core.clock.wall())));
        for (delivery, result) in deliveries.iter().zip(results.await) {
            match result {
                Err(error) if !error.is_partial => tracing::warn!(reason = error.reason, "failed to deliver a notification"),
                _ => watchdog.delivered(delivery.channel_id),
            }
        }
    }
}

async fn can_write(core: &Core) -> bool {
    match core.leader() {
        LeaderLocation::Here => !core.raft.progress().disk_full && core.read_current().await.is_ok(),
        // A follower remembers its last leader until another one is elected.
        LeaderLocation::At(_) => {
            let view = core.raft.view();
            let reachable = core.probe_managers_within(&view, PROBE_TIMEOUT).await;
            reachable.len() > core.raft.membership().voters.len() / 2
        }
        LeaderLocation::Unknown => false,
    }
}

/// Describes why this manager cannot write.
pub(crate) async fn describe_outage(core: &Core) -> Outage {
    let (view, is_disk_full) = (core.raft.view(), core.raft.progress().disk_full);
    let reachable = core.probe_managers_within(&view, PROBE_TIMEOUT).await;
    let unreachable = view.nodes().filter(|node| node.manager.is_some() && !reachable.contains(&node.id));
    Outage {
        observer: view.node(core.node).map(|node| node.description.hostname.clone()).unwrap_or_default(),
        unreachable: unreachable.map(|node| node.description.hostname.clone()).collect(),
        is_disk_full,
        is_responsible: is_disk_full || reachable.first() == Some(&core.node),
    }
}
