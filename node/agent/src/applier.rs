//! Applies the latest network view to the data path in a separate task, so that the session never
//! waits for the kernel.
//!
//! If several views arrive while the applier is busy, only the latest is applied. A view that fails
//! to apply is retried until it succeeds or a newer view arrives, and is not acknowledged before
//! then. The session updates the view and reports the applied version to the manager.

use std::sync::Arc;
use std::time::Duration;

use cluster_types::{DeltaMismatch, Version, ViewItems, ViewUpdate};
use tokio::sync::watch;

use crate::data_path::DataPath;

/// The delay before a view that failed to apply is retried.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The node's latest network view. It is kept when the session with the leader ends. The leader
/// either sends changes to it or replaces it with a full view.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct DesiredView {
    items: Arc<ViewItems>,
    stamp: ViewStamp,
}

/// Identifies a complete network view.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct ViewStamp {
    /// The session that delivered the view. The version is acknowledged only in that session,
    /// because versions are not comparable across incarnations.
    pub(crate) session: u64,
    pub(crate) version: Version,
}

/// The session's handle for sending views to the applier.
pub(crate) struct ViewSender {
    known: watch::Sender<DesiredView>,
    applied: watch::Receiver<ViewStamp>,
}

/// The task that applies views to the data path.
pub(crate) struct Applier {
    data_path: Arc<dyn DataPath>,
    known: watch::Receiver<DesiredView>,
    applied: watch::Sender<ViewStamp>,
}

/// Creates a view sender and its applier. Nothing is applied until the first view arrives.
pub(crate) fn applier(data_path: Arc<dyn DataPath>) -> (ViewSender, Applier) {
    let (known, wanted) = watch::channel(DesiredView::default());
    let (applied, done) = watch::channel(ViewStamp::default());
    (ViewSender { known, applied: done }, Applier { data_path, known: wanted, applied })
}

impl ViewSender {
    /// Applies an update received in `session` to the desired view, and stamps the result with
    /// `version`.
    pub(crate) fn update(&self, session: u64, version: Version, delivery: ViewUpdate) -> Result<(), DeltaMismatch> {
        let mut result = Ok(());
        self.known.send_if_modified(|known| {
            result = delivery.apply(Arc::make_mut(&mut known.items)).map(|()| known.stamp = ViewStamp { session, version });
            result.is_ok()
        });
        result
    }

    /// Clears the view. Called when the node is removed from the cluster.
    pub(crate) fn clear(&self) {
        self.known.send_replace(DesiredView::default());
    }

    /// Returns a receiver that is notified of each view applied from now on.
    pub(crate) fn applied(&self) -> watch::Receiver<ViewStamp> {
        let mut applied = self.applied.clone();
        applied.mark_unchanged();
        applied
    }
}

impl Applier {
    /// Runs until the view sender is dropped.
    pub(crate) async fn run(mut self) {
        let mut last_error = None;
        while self.known.changed().await.is_ok() {
            let known = self.known.borrow_and_update().clone();
            let version = known.stamp.version.0;
            match self.data_path.apply(&known.items, known.stamp.version).await {
                Ok(()) => {
                    if last_error.take().is_some() {
                        tracing::info!(version, "applied the network view after earlier failures");
                    }
                    self.applied.send_replace(known.stamp);
                }
                Err(error) => {
                    if last_error.as_ref() != Some(&error) {
                        tracing::error!(%error, version, "failed to apply the network view; retrying");
                    }
                    last_error = Some(error);
                    self.wait_before_retry().await;
                }
            }
        }
    }

    /// Waits for the retry delay or a newer view, then marks the view as pending.
    async fn wait_before_retry(&mut self) {
        // A newer view is applied without delay. If the sender was dropped, the loop ends.
        let _ = tokio::time::timeout(RETRY_DELAY, self.known.changed()).await;
        self.known.mark_changed();
    }
}

#[cfg(test)]
mod tests;
