//! Reports the disk usage of images and the build cache.

use std::collections::BTreeSet;

use super::{ImageStore, State};
use crate::disk_usage::{DiskUsage, DiskUsageItem};

impl ImageStore {
    /// Returns the disk usage of images. An image is in use while it is leased.
    #[must_use]
    pub fn image_usage(&self) -> DiskUsage {
        let state = self.inner.state();
        let thing = |record: &super::index::ImageRecord| {
            let image = state.index.image(record, &self.inner.disk);
            let is_used = state.holds.contains_key(&record.digest);
            DiskUsageItem { id: image.id, name: image.names.join(","), size: image.size, is_used }
        };
        let things = state.index.records().map(thing).collect();
        let is_used = |record: &&super::index::ImageRecord| state.holds.contains_key(&record.digest);
        let used: BTreeSet<_> =
            state.index.records().filter(is_used).flat_map(|record| &record.layers).map(|layer| &layer.directory).collect();
        let used: u64 = used.into_iter().filter_map(|directory| state.index.layer(directory)).map(|layer| layer.size).sum();
        let size = state.index.bytes();
        DiskUsage { size, unused: size.saturating_sub(used), things }
    }

    /// Returns the disk usage of cached layers that belong to no image. A layer is in use while a
    /// running build uses it.
    #[must_use]
    pub fn build_cache_usage(&self) -> DiskUsage {
        let state = self.inner.state();
        let State { index, cache, .. } = &*state;
        DiskUsage::from_items(
            cache
                .cache_only_layers(index)
                .map(|(directory, size, is_used)| DiskUsageItem { id: directory.to_string(), size, is_used, ..DiskUsageItem::default() })
                .collect(),
        )
    }
}
