//! Prunes unused images and the build cache on this host. The cluster's images and tags are kept,
//! so pruning one host does not affect the others.

use std::sync::Arc;

use http::StatusCode;
use jiff::{SignedDuration, Timestamp};
use serde_json::json;

use super::catalog::{Catalog, Entry, unix_seconds};
use super::{emit_event, image_error, remove};
use crate::engine::Engine;
use crate::wire::{ApiError, ApiResult, Call, Filters, nanoseconds, reply};

pub(super) async fn images(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let filters = call.filters(&["dangling", "label", "label!", "until"])?;
    let (is_all, until) = (filters.flag("dangling")? == Some(false), until(&filters)?.unwrap_or(i64::MAX));
    let (catalog, used) = (Catalog::read(engine).await?, remove::used_image_ids(engine.image_store()?));
    let is_free = |entry: &&Entry| !entry.here.is_empty() && !used.contains(&entry.id) && (is_all || entry.tags.is_empty());
    let (mut done, mut freed) = (Vec::new(), 0);
    for entry in catalog.entries.iter().filter(is_free).filter(|entry| entry.created < until && filters.allows_labels(&entry.labels)) {
        let (deleted, bytes) = match remove::delete(engine, entry).await {
            // Skip the image if a container started using it in the meantime, or if it was already
            // removed.
            Err(fault) if [StatusCode::CONFLICT, StatusCode::NOT_FOUND].contains(&fault.status) => continue,
            deleted => deleted?,
        };
        for name in entry.tags.difference(&entry.shared) {
            emit_event(engine, "untag", &entry.id, &entry.id);
            done.push(json!({ "Untagged": name.familiar() }));
        }
        done.push(deleted);
        freed += bytes;
    }
    reply::json(&json!({ "ImagesDeleted": Some(done).filter(|done| !done.is_empty()), "SpaceReclaimed": freed }))
}

pub(super) async fn build_cache(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let filters = call.filters(&["label", "label!", "until"])?;
    let bytes = |key: &str| call.number::<u64>(key).map(Option::unwrap_or_default);
    let reserved = bytes("keep-storage")?.max(bytes("reserved-space")?);
    let sizes = CacheSizes { reserved, most: bytes("max-used-space")?, free: bytes("min-free-space")? };
    // Build cache entries have no labels, so a `label` filter matches nothing.
    let gone = if filters.values("label").is_empty() { prune_build_cache(engine, until(&filters)?, sizes).await? } else { Vec::new() };
    let (ids, sizes): (Vec<String>, Vec<u64>) = gone.into_iter().unzip();
    reply::json(&json!({ "CachesDeleted": Some(ids).filter(|ids| !ids.is_empty()), "SpaceReclaimed": sizes.iter().sum::<u64>() }))
}

/// The sizes in bytes to which the build cache is pruned. Zero stands for no limit.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) struct CacheSizes {
    /// The size that is always kept.
    pub(super) reserved: u64,
    pub(super) most: u64,
    /// The free disk space to reach.
    pub(super) free: u64,
}

impl CacheSizes {
    /// Returns how many bytes of a cache of `size` must go, or `None` if all must.
    fn excess(self, size: u64, free: u64) -> Option<u64> {
        let too_large = if self.most == 0 { 0 } else { size.saturating_sub(self.most) };
        let wanted = if (self.most, self.free) == (0, 0) { size } else { too_large.max(self.free.saturating_sub(free)) };
        (self != Self::default()).then(|| wanted.min(size.saturating_sub(self.reserved)))
    }
}

/// Prunes the build cache, the least recently used steps first, and only those created before `until`. Returns the ID
/// and size of each removed entry.
pub(super) async fn prune_build_cache(engine: &Engine, until: Option<i64>, sizes: CacheSizes) -> Result<Vec<(String, u64)>, ApiError> {
    let builder = engine.builder()?;
    let before = build_cache_entries(engine).await?;
    let excess = sizes.excess(before.iter().map(|entry| entry.size).sum(), builder.images.free_bytes());
    let stays = move |made: &str| until.is_some_and(|until| unix_seconds(made) >= until);
    let freed = builder.images.prune_build_cache(excess, stays).await.map_err(image_error)?.freed;
    // Cache mounts have no last-used time, so they go last and together.
    if until.is_none() && excess.is_none_or(|excess| freed < excess) {
        builder.clear_cache_mounts().await.map_err(ApiError::internal)?;
    }
    let left: std::collections::BTreeSet<String> = build_cache_entries(engine).await?.into_iter().map(|thing| thing.id).collect();
    Ok(before.into_iter().filter(|thing| !left.contains(&thing.id)).map(|thing| (thing.id, thing.size)).collect())
}

/// Returns the cached layers that belong to no image, and the cache mounts.
pub(super) async fn build_cache_entries(engine: &Engine) -> Result<Vec<cluster_image::DiskUsageItem>, ApiError> {
    let builder = engine.builder()?;
    Ok([builder.images.build_cache_usage().things, builder.cache_mounts().await.map_err(ApiError::internal)?.things].concat())
}

/// Parses the `until` filter into seconds since the epoch. It may be a Unix timestamp, an RFC 3339
/// time, a date or a duration.
pub(super) fn until(filters: &Filters) -> Result<Option<i64>, ApiError> {
    let Some(text) = filters.values("until").first() else { return Ok(None) };
    let exact = || nanoseconds(text).and_then(|nanoseconds| i64::try_from(nanoseconds / 1_000_000_000).ok());
    let ago = || Some(Timestamp::now().as_second().saturating_sub(text.parse::<SignedDuration>().ok()?.as_secs()));
    let time = || ["", "Z", "T00:00:00Z"].iter().find_map(|end| format!("{text}{end}").parse().ok()).map(Timestamp::as_second);
    exact().or_else(ago).or_else(time).map(Some).ok_or_else(|| ApiError::bad_request(format!("invalid filter 'until={text}'")))
}

#[cfg(test)]
mod tests {
    use super::CacheSizes;

    #[test]
    fn the_reserved_size_outweighs_the_other_limits() {
        let excess = |reserved, most, free| CacheSizes { reserved, most, free }.excess(100, 50);
        assert_eq!([excess(0, 0, 0), excess(30, 0, 0), excess(200, 0, 0)], [None, Some(70), Some(0)]);
        assert_eq!([excess(0, 80, 0), excess(0, 80, 90), excess(0, 0, 40), excess(70, 10, 0)], [Some(20), Some(40), Some(0), Some(30)]);
    }
}
