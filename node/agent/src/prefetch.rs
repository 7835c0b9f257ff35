//! Image prefetching. The agent pulls an image before the tasks that need it are assigned, and
//! keeps it on the host until the managers withdraw the request. The requests arrive over the
//! session, and stay in effect while the agent is disconnected.
//!
//! The requests are not persisted, because the managers resend them after a restart. If a pull
//! fails, the task that needs the image retries the pull and reports the error.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_runtime::Runtime;
use cluster_types::{ImagePrefetch, ServiceId, SyncSet, SyncUpdate};
use tokio_util::task::AbortOnDropHandle;

/// Pulls the images that the managers ask this node to prefetch and protects them from garbage
/// collection.
pub(crate) struct ImagePrefetcher {
    runtime: Arc<dyn Runtime>,
    wanted: SyncSet<ImagePrefetch>,
    /// For each service, the background task that pulls and then holds its image.
    lease_holders: BTreeMap<ServiceId, AbortOnDropHandle<()>>,
}

impl ImagePrefetcher {
    pub(crate) fn new(runtime: Arc<dyn Runtime>) -> Self {
        Self { runtime, wanted: SyncSet::new(), lease_holders: BTreeMap::new() }
    }

    /// Applies an update from the managers: pulls new images and releases those that are no longer
    /// requested.
    pub(crate) fn apply(&mut self, delivery: &SyncUpdate<ImagePrefetch>) {
        let mut wanted = self.wanted.clone();
        delivery.apply(&mut wanted);
        self.lease_holders.retain(|service, _| wanted.get(service) == self.wanted.get(service));
        for (service, image) in &wanted {
            let keep = || AbortOnDropHandle::new(cluster_async::spawn(prefetch_and_hold(Arc::clone(&self.runtime), Arc::clone(image))));
            self.lease_holders.entry(*service).or_insert_with(keep);
        }
        self.wanted = wanted;
    }

    /// Releases all images. Called when the node is removed from the cluster.
    pub(crate) fn clear(&mut self) {
        self.apply(&SyncUpdate::full(&SyncSet::new()));
    }
}

/// Pulls an image and holds it until this future is dropped.
async fn prefetch_and_hold(runtime: Arc<dyn Runtime>, ahead: Arc<ImagePrefetch>) {
    let ImagePrefetch { service, image } = &*ahead;
    match runtime.prefetch(image).await {
        Ok(_hold) => {
            tracing::info!(%service, image, "prefetched image");
            std::future::pending::<()>().await;
        }
        Err(error) => tracing::info!(%service, %error, "failed to prefetch image; the task that needs it will retry the pull"),
    }
}
