//! Reconciles this node's blobs with the managers' assignment of blobs to nodes. It fetches
//! assigned blobs that are missing. It deletes blobs that are unreferenced, and blobs that are
//! assigned to other nodes once all of those nodes have a complete copy.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cluster_api::pb;
use cluster_registry::Digest;

use super::managers::{ManagerConnections, ask};
use super::now;
use super::replication::{ReplicationError, Replicator};

/// The average interval between reconciliations.
const RECONCILE_INTERVAL: Duration = Duration::from_secs(20);
/// The delay between two blob copies, which leaves bandwidth for other traffic.
const COPY_DELAY: Duration = Duration::from_millis(200);

/// Reconciles periodically until the daemon exits.
pub(super) async fn run(link: Arc<ManagerConnections>, copies: Arc<Replicator>) {
    loop {
        // Jitter keeps nodes that started together from sending their requests at the same time.
        tokio::time::sleep(RECONCILE_INTERVAL.mul_f64(rand::random_range(0.5..1.5))).await;
        if link.local_node().is_some()
            && let Err(error) = reconcile(&link, &copies).await
        {
            tracing::debug!(%error, "failed to reconcile this node's image blobs; retrying");
        }
    }
}

async fn reconcile(link: &ManagerConnections, copies: &Arc<Replicator>) -> Result<(), ReplicationError> {
    let content = copies.blob_store.list_blobs().await?;
    let has = content.iter().map(|(digest, _)| digest.to_string()).collect();
    let is_short = copies.blob_store.is_disk_low();
    let review = ask!(link, None, review_content(pb::ReviewContentRequest { has, is_short }))?;
    let mut gone: BTreeSet<Digest> = review.unneeded.iter().filter_map(|digest| digest.parse().ok()).collect();
    for digest in review.foreign.iter().filter_map(|digest| digest.parse().ok()) {
        if !copies.blob_store.is_leased(&digest, now()) && copies.is_fully_replicated(&digest).await {
            gone.insert(digest);
        }
    }
    let blob_store = Arc::clone(&copies.blob_store);
    let collecting = cluster_async::spawn_blocking(move || blob_store.collect_garbage(|digest| !gone.contains(digest), now()));
    let missing = review.missing.into_iter().filter_map(|blob| Some((blob.digest.parse::<Digest>().ok()?, blob.size)));
    for (digest, size) in missing {
        if !copies.copy(&digest, size).await? {
            tracing::warn!(%digest, "no reachable node has this image blob");
        }
        tokio::time::sleep(COPY_DELAY).await;
    }
    if let Ok(collected) = collecting.await {
        let collected = collected?;
        if collected.blobs > 0 {
            tracing::info!(contents = collected.blobs, bytes = collected.bytes, "deleted image blobs that this node no longer needs");
        }
    }
    Ok(())
}
