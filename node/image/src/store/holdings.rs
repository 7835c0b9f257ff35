//! Reports the disk usage of images and the build cache.

use std::collections::BTreeSet;

use super::{ImageStore, State};
use crate::holding::{Holding, Holdings};

impl ImageStore {
    /// Returns the disk usage of images. An image is in use while it is leased.
    #[must_use]
    pub fn holdings(&self) -> Holdings {
        let state = self.inner.state();
        let thing = |record: &super::index::Record| {
            let image = state.index.image(record, &self.inner.disk);
            let is_used = state.holds.contains_key(&record.digest);
            Holding { id: image.id, name: image.names.join(","), size: image.size, is_used }
        };
        let things = state.index.records().map(thing).collect();
        let is_used = |record: &&super::index::Record| state.holds.contains_key(&record.digest);
        let used: BTreeSet<_> =
            state.index.records().filter(is_used).flat_map(|record| &record.layers).map(|layer| &layer.folder).collect();
        let used: u64 = used.into_iter().filter_map(|folder| state.index.layer(folder)).map(|layer| layer.size).sum();
        let size = state.index.bytes();
        Holdings { size, unused: size.saturating_sub(used), things }
    }

    /// Returns the disk usage of cached layers that belong to no image. A layer is in use while a
    /// running build uses it.
    #[must_use]
    pub fn cached(&self) -> Holdings {
        let state = self.inner.state();
        let State { index, cache, .. } = &*state;
        Holdings::of(
            cache
                .beyond(index)
                .map(|(folder, size, is_used)| Holding { id: folder.to_string(), size, is_used, ..Holding::default() })
                .collect(),
        )
    }
}
