//! Evaluates the alert rules, proposes their changes and delivers the notifications.

use std::time::Duration;

use cluster_decide::reports::alerts::{Alerter, Delivery};
use cluster_notify::Deferred;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::task::JoinSet;

use crate::core::Core;

const EVALUATION_INTERVAL: Duration = Duration::from_secs(5);
const MAX_DEFERRED_MAILS: usize = 200;

/// Runs until the future is dropped.
pub(super) async fn run(core: &Core) {
    let (mut alerter, mut sending, mut retrying) = (Alerter::default(), JoinSet::new(), FuturesUnordered::new());
    loop {
        let view = core.raft.view();
        let changes = alerter.step(&view, &core.readings(), core.clock.now(), rand::random());
        drop(view);
        if !changes.is_empty()
            && let Err(error) = core.propose_each(changes).await
        {
            tracing::info!(%error, "failed to record changes to alerts");
        }
        let mut deliveries = alerter.outbox.start(&core.raft.view(), core.clock.now());
        // A leader that was replaced without noticing must send nothing, not even a heartbeat.
        if !deliveries.is_empty() && core.read_current().await.is_err() {
            deliveries.drain(..).for_each(|delivery| alerter.outbox.cancel(&delivery));
        }
        for delivery in deliveries {
            let now = core.clock.wall();
            sending.spawn(async move {
                let mut deferred = Deferred::default();
                (cluster_notify::send_to(&delivery.channel, &delivery.notification, now, &mut deferred).await, delivery, deferred)
            });
        }
        tokio::select! {
            () = cluster_async::tick(EVALUATION_INTERVAL) => {}
            Some(()) = retrying.next() => {}
            Some(Ok((result, delivery, deferred))) = sending.join_next() => {
                if let Err(error) = &result {
                    tracing::warn!(reason = error.reason, "failed to deliver a notification");
                }
                alerter.outbox.finish(&delivery, result, core.clock.now());
                if !deferred.is_empty() && retrying.len() < MAX_DEFERRED_MAILS {
                    retrying.push(retry(core, delivery, deferred));
                }
            }
        }
    }
}

async fn retry(core: &Core, delivery: Delivery, deferred: Deferred) {
    let has_channel = || core.raft.view().named(delivery.channel_id).is_some();
    if let Err(error) = deferred.retry(&delivery.channel, &delivery.notification, has_channel).await {
        tracing::warn!(reason = error.reason, "gave up on some recipients of a notification");
    }
}
