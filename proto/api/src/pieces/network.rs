//! The messages of a network view. Most of a view is the same for all nodes, and is put into words once for all of them.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use bytes::Bytes;
use cluster_types::{Delivered as _, Delivery, Turnover, Version, ViewItem, ViewItems};
use prost::Message as _;

use super::{Piece, cut};
use crate::pb;

/// Endpoints of a service in one item: with the longest host names they take two thirds of a piece.
const MOST_ENDPOINTS: usize = 4_000;

/// What was put into words so far. It forgets nothing: one is for the views of one state.
#[derive(Default)]
pub struct Wording {
    /// By where an item is in memory, and the one that it follows.
    steps: Mutex<HashMap<(usize, Option<usize>), Step>>,
}

struct Step {
    words: Vec<Bytes>,
    /// While these live, no other items get their places in memory.
    _items: (Weak<ViewItem>, Option<Weak<ViewItem>>),
}

impl Wording {
    /// The messages of a delivery, which leads to the view of the state at `version`. Of a service that is `known` they tell only the turnover,
    /// where that is all. The receiver joins the parts of a large service.
    #[must_use]
    pub fn pieces(&self, delivery: &Delivery<ViewItem>, known: Option<&ViewItems>, version: Version) -> Vec<pb::NetworkPiece> {
        let (mut steps, mut put) = (self.steps.lock().unwrap_or_else(PoisonError::into_inner), Vec::new());
        for item in &delivery.put {
            let before = known.filter(|_| matches!(**item, ViewItem::Service(_))).and_then(|known| known.get(&item.key()));
            let make = || Step { words: words(before.map(|it| &**it), item), _items: (Arc::downgrade(item), before.map(Arc::downgrade)) };
            put.extend_from_slice(&steps.entry((place(item), before.map(place))).or_insert_with(make).words);
        }
        drop(steps);
        let message = |Piece { full, more, put, remove }| pb::NetworkPiece { full, more, version: version.0, put, remove };
        cut(delivery.full, delivery.remove.iter().map(Into::into), put.into_iter()).into_iter().map(message).collect()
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
