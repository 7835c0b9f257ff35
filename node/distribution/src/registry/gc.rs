//! Keeps on this node what belongs here, by the managers' word: fetches what it lacks, and deletes what nobody needs, or what is at home elsewhere.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cluster_api::pb;
use cluster_registry::Digest;

use super::managers::{Link, ask};
use super::now;
use super::replication::{Copies, CopyError};

/// How often it is looked.
const AGAIN: Duration = Duration::from_secs(20);
/// Between two contents that are copied after a loss: who uses the network comes first.
const BREATH: Duration = Duration::from_millis(200);

/// Looks again and again for as long as the daemon runs.
pub(super) async fn run(link: Arc<Link>, copies: Arc<Copies>) {
    loop {
        // Nodes that started together do not all ask at once.
        tokio::time::sleep(AGAIN.mul_f64(rand::random_range(0.5..1.5))).await;
        if link.place().is_some()
            && let Err(error) = look(&link, &copies).await
        {
            tracing::debug!(%error, "images that belong here could not all be brought here; trying again");
        }
    }
}

async fn look(link: &Link, copies: &Arc<Copies>) -> Result<(), CopyError> {
    let content = copies.depot.list_blobs().await?;
    let has = content.iter().map(|(digest, _)| digest.to_string()).collect();
    let is_short = copies.depot.is_disk_low();
    let review = ask!(link, None, review_content(pb::ReviewContentRequest { has, is_short }))?;
    let mut gone: BTreeSet<Digest> = review.unneeded.iter().filter_map(|digest| digest.parse().ok()).collect();
    for digest in review.foreign.iter().filter_map(|digest| digest.parse().ok()) {
        if !copies.depot.is_leased(&digest, now()) && copies.is_home(&digest).await {
            gone.insert(digest);
        }
    }
    let depot = Arc::clone(&copies.depot);
    let collecting = tokio::task::spawn_blocking(move || depot.collect_garbage(|digest| !gone.contains(digest), now()));
    let missing = review.missing.into_iter().filter_map(|blob| Some((blob.digest.parse::<Digest>().ok()?, blob.size)));
    for (digest, size) in missing {
        if !copies.copy(&digest, size).await? {
            tracing::warn!(%digest, "no node that answers has this part of an image");
        }
        tokio::time::sleep(BREATH).await;
    }
    if let Ok(collected) = collecting.await {
        let collected = collected?;
        if collected.blobs > 0 {
            tracing::info!(contents = collected.blobs, bytes = collected.bytes, "deleted parts of images that are not needed here");
        }
    }
    Ok(())
}
