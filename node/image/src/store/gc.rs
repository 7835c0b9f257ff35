//! Garbage-collects unused images when the disk is nearly full.
//!
//! Until then, old images are kept so that a rollback needs no download. The build cache is evicted
//! first, then the least recently used images. A built or imported image is removed only if it
//! has lost its tags and the cluster's registry has it, because it could not be pulled again otherwise.

use cluster_oci::Digest;

use super::index::ImageRecord;
use super::reclaim::{self, Removed};
use super::{Inner, State};
use crate::error::ImageError;

/// The free space target is the disk size divided by this number, up to [`MAX_RESERVE_BYTES`].
const RESERVE_DISK_DIVISOR: u64 = 10;
const MAX_RESERVE_BYTES: u64 = 10 << 30;

impl Inner {
    /// Removes unused data until `bytes` are free in addition to the reserve, or nothing more can
    /// be removed.
    pub(crate) fn free_space(&self, bytes: u64) -> Result<Removed, ImageError> {
        let mut all = Removed::default();
        loop {
            let (free, size) = self.disk.space().map_err(|error| ImageError::io("failed to check free disk space", error))?;
            let missing = bytes.saturating_add((size / RESERVE_DISK_DIVISOR).min(MAX_RESERVE_BYTES)).saturating_sub(free);
            if missing == 0 {
                return Ok(all);
            }
            let removed = reclaim::change(self, |state| {
                let freed = state.cache.evict(&state.index, missing, 0, |_| false);
                let image = least_recently_used(self, state).filter(|_| freed == 0);
                Ok(image.map_or_else(|| Removed { freed, ..Removed::default() }, |digest| reclaim::remove_images(state, &[digest])))
            })?;
            if removed == Removed::default() {
                return Ok(all);
            }
            tracing::info!(images = ?removed.names, freed = removed.freed, "removed unused image data because the disk is nearly full");
            all.names.extend(removed.names);
            all.digests.extend(removed.digests);
            all.freed += removed.freed;
        }
    }
}

/// Returns the least recently used image that is not in use and can be pulled again.
fn least_recently_used(inner: &Inner, state: &State) -> Option<Digest> {
    // A name on this host would stop working, but a newer build has taken that of a replaced image.
    let is_replaced = |record: &ImageRecord| record.published && state.index.names_of(&record.digest).iter().all(|name| name.contains('@'));
    let unused =
        state.index.records().filter(|record| (record.fetched || is_replaced(record)) && !state.holds.contains_key(&record.digest));
    unused.min_by_key(|record| inner.disk.last_used(&record.digest)).map(|record| record.digest.clone())
}
