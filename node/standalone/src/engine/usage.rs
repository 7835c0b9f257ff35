//! Keeps the summary of the ports, resources and volumes that standalone containers use up to date.

use std::sync::Arc;

use cluster_types::StandaloneUsage;
use futures::StreamExt as _;
use tokio::sync::watch;

use super::StandaloneEngine;

impl StandaloneEngine {
    /// Returns a receiver for the summary, which is notified only if the summary changes.
    #[must_use]
    pub fn watch_usage(self: &Arc<Self>) -> watch::Receiver<StandaloneUsage> {
        let mut changes = Box::pin(self.journal.changes());
        let (sender, receiver) = watch::channel(self.usage().bounded());
        let engine = Arc::downgrade(self);
        cluster_async::spawn(async move {
            let mut was_complete = true;
            while changes.next().await.is_some() && !sender.is_closed() {
                let Some(usage) = engine.upgrade().map(|engine| engine.usage()) else { return };
                let is_complete = usage.ports.len().max(usage.volumes.len()) <= StandaloneUsage::MAX_ITEMS;
                if std::mem::replace(&mut was_complete, is_complete) && !is_complete {
                    tracing::warn!(
                        limit = StandaloneUsage::MAX_ITEMS,
                        "standalone containers have more ports or volumes than the scheduler tracks"
                    );
                }
                let usage = usage.bounded();
                if *sender.borrow() != usage {
                    sender.send_replace(usage);
                }
            }
        });
        receiver
    }

    fn usage(&self) -> StandaloneUsage {
        let index = self.index();
        crate::usage::summarize(index.all(), index.volumes.values())
    }
}
