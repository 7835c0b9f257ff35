//! Applies the latest network view to the data path in a separate task, so that the session never
//! waits for the kernel.
//!
//! If several views arrive while the applier is busy, only the latest is applied. A view that fails
//! to apply is retried until it succeeds or a newer view arrives, and is not acknowledged before
//! then. The session updates the view and reports the applied version to the manager.

use std::sync::Arc;
use std::time::Duration;

use cluster_types::{Misfit, Version, ViewDelivery, ViewItems};
use tokio::sync::watch;

use crate::data_path::DataPath;

/// The delay before a view that failed to apply is retried.
const RETRY: Duration = Duration::from_secs(1);

/// The node's latest network view. It outlives sessions, and a full view replaces it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Known {
    items: Arc<ViewItems>,
    stamp: Applied,
}

/// Identifies a complete network view.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Applied {
    /// The session that delivered the view. The version is acknowledged only in that session,
    /// because versions are not comparable across incarnations.
    pub(crate) session: u64,
    pub(crate) version: Version,
}

/// The session's handle for sending views to the applier.
pub(crate) struct Views {
    known: watch::Sender<Known>,
    applied: watch::Receiver<Applied>,
}

/// The task that applies views to the data path.
pub(crate) struct Applier {
    data_path: Arc<dyn DataPath>,
    known: watch::Receiver<Known>,
    applied: watch::Sender<Applied>,
}

/// Creates a view sender and its applier. Nothing is applied until the first view arrives.
pub(crate) fn applier(data_path: Arc<dyn DataPath>) -> (Views, Applier) {
    let (known, wanted) = watch::channel(Known::default());
    let (applied, done) = watch::channel(Applied::default());
    (Views { known, applied: done }, Applier { data_path, known: wanted, applied })
}

impl Views {
    /// Applies an update from a session, which produces the view with this version.
    pub(crate) fn take(&self, session: u64, version: Version, delivery: ViewDelivery) -> Result<(), Misfit> {
        let mut result = Ok(());
        self.known.send_if_modified(|known| {
            result = delivery.apply(Arc::make_mut(&mut known.items)).map(|()| known.stamp = Applied { session, version });
            result.is_ok()
        });
        result
    }

    /// Clears the view. Called when the node is removed from the cluster.
    pub(crate) fn forget(&self) {
        self.known.send_replace(Known::default());
    }

    /// Returns a receiver that is notified of each view applied from now on.
    pub(crate) fn applied(&self) -> watch::Receiver<Applied> {
        let mut applied = self.applied.clone();
        applied.mark_unchanged();
        applied
    }
}

impl Applier {
    /// Runs until the view sender is dropped.
    pub(crate) async fn run(mut self) {
        let mut trouble = None;
        while self.known.changed().await.is_ok() {
            let known = self.known.borrow_and_update().clone();
            let version = known.stamp.version.0;
            match self.data_path.apply(&known.items, known.stamp.version).await {
                Ok(()) => {
                    if trouble.take().is_some() {
                        tracing::info!(version, "applied the network view after earlier failures");
                    }
                    self.applied.send_replace(known.stamp);
                }
                Err(error) => {
                    if trouble.as_ref() != Some(&error) {
                        tracing::error!(%error, version, "failed to apply the network view; retrying");
                    }
                    trouble = Some(error);
                    self.pause().await;
                }
            }
        }
    }

    /// Waits for the retry delay or a newer view, then marks the view as pending.
    async fn pause(&mut self) {
        // A newer view is applied without delay. If the sender was dropped, the loop ends.
        let _ = tokio::time::timeout(RETRY, self.known.changed()).await;
        self.known.mark_changed();
    }
}

#[cfg(test)]
mod tests;
