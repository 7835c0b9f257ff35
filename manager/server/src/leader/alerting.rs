//! Evaluates the alert rules, proposes their changes and delivers the notifications.

use std::time::Duration;

use cluster_decide::reports::alerts::Alerter;
use tokio::task::JoinSet;

use crate::core::Core;

const EVALUATION_INTERVAL: Duration = Duration::from_secs(5);

/// Runs until the future is dropped.
pub(super) async fn run(core: &Core) {
    let (mut alerter, mut sending) = (Alerter::default(), JoinSet::new());
    loop {
        let changes = alerter.step(&core.raft.view(), &core.readings(), core.clock.now(), rand::random());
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
            sending.spawn(async move { (cluster_notify::send(&delivery.channel, &delivery.notification, now).await, delivery) });
        }
        tokio::select! {
            () = tokio::time::sleep(EVALUATION_INTERVAL) => {}
            Some(Ok((result, delivery))) = sending.join_next() => {
                if let Err(error) = &result {
                    tracing::warn!(reason = error.reason, "failed to deliver a notification");
                }
                alerter.outbox.finish(&delivery, result, core.clock.now());
            }
        }
    }
}
