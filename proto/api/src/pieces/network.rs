//! The messages of a network view. Most of a view is the same for all nodes, and is put into words once for all of them.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use bytes::Bytes;
use cluster_types::{Delivered as _, Delivery, Turnover, Version, ViewItem, ViewItems};
use prost::Message as _;

use super::{Piece, cut};
use crate::pb;

/// Endpoints of a service in one item: with the longest host names they take two thirds of a piece.
const MOST_ENDPOINTS: usize = 4_000;

/// What a step takes beside its words, in bytes, roughly.
const STEP_BYTES: usize = 256;

/// What was put into words, for the views of one state.
#[derive(Default)]
pub struct Wording {
    steps: Mutex<Steps>,
}

#[derive(Default)]
struct Steps {
    /// By where an item is in memory, and the one that it follows.
    known: HashMap<(usize, Option<usize>), Step>,
    bytes: usize,
    /// What they took when those were last dropped that nobody can ask for again.
    swept: usize,
}

struct Step {
    words: Vec<Bytes>,
    /// While these are held, no other items get their places in memory.
    item: Weak<ViewItem>,
    _before: Option<Weak<ViewItem>>,
}

impl Wording {
    /// The messages of a delivery, which leads to the view of the state at `version`. Of a service that is `known` they tell only the turnover,
    /// where that is all. The receiver joins the parts of a large service.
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

    /// Others do not wait while something is encoded.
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
    /// Some items are made for one session, and a node may open one session after the other.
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
