//! Encodes network views. Most of a view is the same for all nodes, so each item is encoded once
//! and cached.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use bytes::Bytes;
use cluster_types::{EndpointDelta, ServiceView, SyncItem as _, SyncUpdate, Version, ViewItem, ViewItems};
use prost::Message as _;

use super::{Chunk, split};
use crate::pb;
use crate::pb::view_item::Item;

/// The maximum number of endpoints in one item. Even with the longest host names, that many
/// endpoints fill only two thirds of a chunk.
const MAX_ENDPOINTS_PER_ITEM: usize = 4_000;

/// The approximate size of a cache entry, excluding the encoded data.
const ENTRY_OVERHEAD_BYTES: usize = 256;

/// A cache of encoded items for the views of one state.
#[derive(Default)]
pub struct EncodeCache {
    steps: Mutex<CacheEntries>,
}

#[derive(Default)]
struct CacheEntries {
    /// The entries, keyed by the memory addresses of the item and of its previous version.
    known: HashMap<(usize, Option<usize>), CacheEntry>,
    bytes: usize,
    /// The size of the cache after unreachable entries were last evicted.
    swept: usize,
}

struct CacheEntry {
    words: Vec<Bytes>,
    /// Weak references to the item and its previous version. They keep other items from being
    /// allocated at the same memory addresses, which form the cache key.
    item: Weak<ViewItem>,
    _before: Option<Weak<ViewItem>>,
}

impl EncodeCache {
    /// Splits an update into messages. `version` is the version of the view after the update, and
    /// `known` is the view that the receiver already has. If only the endpoints of a service in
    /// `known` have changed, just the endpoint delta is sent. A large service is split into parts,
    /// which the receiver joins.
    #[must_use]
    pub fn chunks(&self, delivery: &SyncUpdate<ViewItem>, known: Option<&ViewItems>, version: Version) -> Vec<pb::NetworkPiece> {
        self.chunks_after(Vec::new(), delivery, known, version)
    }

    /// Like [`EncodeCache::chunks`], but starts with the encoded items in `put`.
    #[must_use]
    pub fn chunks_after(
        &self,
        mut put: Vec<Bytes>,
        delivery: &SyncUpdate<ViewItem>,
        known: Option<&ViewItems>,
        version: Version,
    ) -> Vec<pb::NetworkPiece> {
        for item in &delivery.put {
            let before = known.filter(|_| matches!(**item, ViewItem::Service(_))).and_then(|known| known.get(&item.key()));
            self.encode_cached(before, item, &mut put);
        }
        let message = |Chunk { full, more, put, remove }| pb::NetworkPiece { full, more, version: version.0, put, remove };
        split(delivery.full, delivery.remove.iter().map(Into::into), put.into_iter()).into_iter().map(message).collect()
    }

    /// Appends the encoded item to `put`. The lock is not held during encoding, so other sessions
    /// do not wait.
    fn encode_cached(&self, before: Option<&Arc<ViewItem>>, item: &Arc<ViewItem>, put: &mut Vec<Bytes>) {
        let key = (address_of(item), before.map(address_of));
        if let Some(step) = self.entries().known.get(&key) {
            return put.extend_from_slice(&step.words);
        }
        let words = encode_item(before.map(|it| &**it), item);
        put.extend_from_slice(&words);
        self.entries().insert(key, CacheEntry { words, item: Arc::downgrade(item), _before: before.map(Arc::downgrade) });
    }

    fn entries(&self) -> MutexGuard<'_, CacheEntries> {
        self.steps.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl CacheEntries {
    /// Inserts an entry. Whenever the cache has doubled in size, evicts the entries whose items
    /// have been dropped. Eviction is needed because some items belong to a single session, and a
    /// node may open any number of sessions in a row.
    fn insert(&mut self, key: (usize, Option<usize>), step: CacheEntry) {
        self.bytes += step.bytes();
        self.known.insert(key, step);
        if self.bytes > 2 * self.swept {
            self.known.retain(|_, step| step.item.strong_count() > 0);
            self.swept = self.known.values().map(CacheEntry::bytes).sum();
            self.bytes = self.swept;
        }
    }
}

impl CacheEntry {
    fn bytes(&self) -> usize {
        ENTRY_OVERHEAD_BYTES + self.words.iter().map(Bytes::len).sum::<usize>()
    }
}

fn address_of(item: &Arc<ViewItem>) -> usize {
    Arc::as_ptr(item).addr()
}

fn encode_item(before: Option<&ViewItem>, item: &ViewItem) -> Vec<Bytes> {
    let encode = |item: pb::ViewItem| Bytes::from(item.encode_to_vec());
    let ViewItem::Service(service) = item else { return vec![encode(item.into())] };
    if let Some(ViewItem::Service(before)) = before
        && let Some(endpoint_deltas) = EndpointDelta::between(before, service)
    {
        let parts = endpoint_deltas.iter().flat_map(|endpoint_delta| endpoint_delta.split(MAX_ENDPOINTS_PER_ITEM));
        return parts.map(|part| encode(pack_delta(part))).collect();
    }
    let parts = service.split(MAX_ENDPOINTS_PER_ITEM).into_iter();
    parts.map(|part| encode(pack_service(part))).collect()
}

fn pack_delta(mut delta: EndpointDelta) -> pb::ViewItem {
    let packed = pb::PackedEndpoints::take_from(&mut delta.come);
    pb::ViewItem { item: Some(Item::EndpointDelta(pb::EndpointDelta { packed, ..delta.into() })) }
}

fn pack_service(mut service: ServiceView) -> pb::ViewItem {
    let networks = std::mem::take(&mut service.networks).into_iter().map(|mut network| {
        let packed = pb::PackedEndpoints::take_from(&mut network.endpoints);
        pb::ServiceNetworkView { packed, ..(&network).into() }
    });
    pb::ViewItem { item: Some(Item::Service(pb::ServiceView { networks: networks.collect(), ..(&service).into() })) }
}

#[cfg(test)]
mod tests {
    use cluster_types::RoutingView;

    use super::*;

    #[test]
    fn entries_of_ended_sessions_are_evicted() {
        let wording = EncodeCache::default();
        for _ in 0..1_000 {
            let put = vec![Arc::new(ViewItem::Routing(RoutingView::default()))];
            assert_eq!(wording.chunks(&SyncUpdate { full: true, put, remove: Vec::new() }, None, Version(1)).len(), 1);
        }
        assert!(wording.entries().known.len() <= 2);
    }
}
