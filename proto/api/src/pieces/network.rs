//! Encodes network views. Most of a view is the same for all nodes, so each item is encoded once
//! and cached.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use bytes::Bytes;
use cluster_types::{Delivered as _, Delivery, Turnover, Version, ViewItem, ViewItems};
use prost::Message as _;

use super::{Piece, cut};
use crate::pb;

/// The maximum number of endpoints in one item. With the longest host names they fill two thirds of
/// a chunk.
const MOST_ENDPOINTS: usize = 4_000;

/// The approximate size of a cache entry, excluding the encoded data.
const STEP_BYTES: usize = 256;

/// A cache of encoded items for the views of one state.
#[derive(Default)]
pub struct Wording {
    steps: Mutex<Steps>,
}

#[derive(Default)]
struct Steps {
    /// The entries, keyed by the memory addresses of the item and of its previous version.
    known: HashMap<(usize, Option<usize>), Step>,
    bytes: usize,
    /// The size of the cache after unreachable entries were last evicted.
    swept: usize,
}

struct Step {
    words: Vec<Bytes>,
    /// The weak references prevent other items from reusing these memory addresses.
    item: Weak<ViewItem>,
    _before: Option<Weak<ViewItem>>,
}

impl Wording {
    /// Splits an update, which produces the view at `version`, into messages. For a service in
    /// `known` whose endpoints are the only change, just the endpoint delta is sent. The receiver
    /// joins the parts of a large service.
    #[must_use]
    pub fn pieces(&self, delivery: &Delivery<ViewItem>, known: Option<&ViewItems>, version: Version) -> Vec<pb::NetworkPiece> {
        let mut put = Vec::new();
        for item in &delivery.put {
            let before = known.filter(|_| matches!(**item, ViewItem::Service(_))).and_then(|known| known.get(&item.key()));
            self.say(before, item, &mut put);
        }
        let message = |Piece { full, more, put, remove }| pb::NetworkPiece { full, more, version: version.0, put, remove };
        cut(delivery.full, delivery.remove.iter().map(Into::into), put.into_iter()).into_iter().map(message).collect()
    }

    /// Appends the encoded item to `put`. The lock is not held during encoding, so other sessions
    /// do not wait.
    fn say(&self, before: Option<&Arc<ViewItem>>, item: &Arc<ViewItem>, put: &mut Vec<Bytes>) {
        let key = (place(item), before.map(place));
        if let Some(step) = self.steps().known.get(&key) {
            return put.extend_from_slice(&step.words);
        }
        let words = words(before.map(|it| &**it), item);
        put.extend_from_slice(&words);
        self.steps().keep(key, Step { words, item: Arc::downgrade(item), _before: before.map(Arc::downgrade) });
    }

    fn steps(&self) -> MutexGuard<'_, Steps> {
        self.steps.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Steps {
    /// Inserts an entry, and evicts unreachable entries whenever the size has doubled. Some items
    /// belong to a single session, and a node may open any number of sessions in a row.
    fn keep(&mut self, key: (usize, Option<usize>), step: Step) {
        self.bytes += step.bytes();
        self.known.insert(key, step);
        if self.bytes > 2 * self.swept {
            self.known.retain(|_, step| step.item.strong_count() > 0);
            self.swept = self.known.values().map(Step::bytes).sum();
            self.bytes = self.swept;
        }
    }
}

impl Step {
    fn bytes(&self) -> usize {
        STEP_BYTES + self.words.iter().map(Bytes::len).sum::<usize>()
    }
}

fn place(item: &Arc<ViewItem>) -> usize {
    Arc::as_ptr(item).addr()
}

fn words(before: Option<&ViewItem>, item: &ViewItem) -> Vec<Bytes> {
    let encode = |item: pb::ViewItem| Bytes::from(item.encode_to_vec());
    let ViewItem::Service(service) = item else { return vec![encode(item.into())] };
    if let Some(ViewItem::Service(before)) = before
        && let Some(turnovers) = Turnover::between(before, service)
    {
        return turnovers.iter().flat_map(|turnover| turnover.parts(MOST_ENDPOINTS)).map(|part| encode(part.into())).collect();
    }
    service.parts(MOST_ENDPOINTS).into_iter().map(|part| encode((&ViewItem::Service(part)).into())).collect()
}

#[cfg(test)]
mod tests {
    use cluster_types::RoutingView;

    use super::*;

    #[test]
    fn what_was_made_for_sessions_that_ended_is_not_kept() {
        let wording = Wording::default();
        for _ in 0..1_000 {
            let put = vec![Arc::new(ViewItem::Routing(RoutingView::default()))];
            assert_eq!(wording.pieces(&Delivery { full: true, put, remove: Vec::new() }, None, Version(1)).len(), 1);
        }
        assert!(wording.steps().known.len() <= 2);
    }
}
