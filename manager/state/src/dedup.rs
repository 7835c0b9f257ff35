//! Deduplicates atomic requests. The outcomes of recent requests are cached, so that a request that
//! is proposed again after a lost response is applied only once.
//!
//! The cache is a bounded FIFO and is part of the snapshot, so every manager evicts the same
//! request at the same index.

use std::sync::Arc;

use cluster_types::{Rejection, RequestId};
use imbl::{OrdMap, Vector};

/// The number of requests whose outcomes are cached. A proposal is retried for only a few seconds,
/// and it takes far longer for 10,000 newer requests to evict it.
pub const DEDUP_CAPACITY: usize = 10_000;

/// The result of each change in an entry.
pub(crate) type Outcomes = Vec<Result<(), Rejection>>;

/// The outcomes of recent requests, by request id.
#[derive(Debug, Clone, Default)]
pub(crate) struct DedupCache {
    outcomes: OrdMap<RequestId, Arc<Outcomes>>,
    order: Vector<RequestId>,
}

impl DedupCache {
    pub(crate) fn get(&self, request: RequestId) -> Option<&Outcomes> {
        self.outcomes.get(&request).map(|outcomes| &**outcomes)
    }

    /// Records a new request, and evicts the oldest ones if the cache is over capacity.
    pub(crate) fn insert(&mut self, request: RequestId, outcomes: Arc<Outcomes>) {
        if self.outcomes.insert(request, outcomes).is_none() {
            self.order.push_back(request);
        }
        while self.order.len() > DEDUP_CAPACITY {
            if let Some(oldest) = self.order.pop_front() {
                self.outcomes.remove(&oldest);
            }
        }
    }

    /// Iterates over the requests, oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (RequestId, &Arc<Outcomes>)> {
        self.order.iter().filter_map(|request| Some((*request, self.outcomes.get(request)?)))
    }

    /// Returns whether the map and the queue contain the same requests and are within capacity.
    pub(crate) fn is_consistent(&self) -> bool {
        self.order.len() <= DEDUP_CAPACITY && self.order.len() == self.outcomes.len() && self.iter().count() == self.order.len()
    }
}
