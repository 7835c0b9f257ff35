//! Remembers who made recent requests, so that the events that they cause can name their author.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, PoisonError};

use cluster_types::RequestId;

/// The number of requests that are remembered. Each is needed only until its entry is applied.
const CAPACITY: usize = 4_096;

tokio::task_local! {
    static AUTHOR: String;
}

/// Runs `work`, and attributes the changes that it proposes to `author`.
pub(crate) fn acting_as<F: Future>(author: String, work: F) -> impl Future<Output = F::Output> {
    AUTHOR.scope(author, work)
}

/// Returns a future that acts as the current author, if there is one, even in another task.
pub(crate) fn inherited<F: Future>(work: F) -> impl Future<Output = F::Output> {
    acting_as(AUTHOR.try_with(String::clone).unwrap_or_default(), work)
}

/// The authors of recent requests, and the order of those requests.
#[derive(Default)]
pub(crate) struct RequestAuthors(Mutex<(BTreeMap<RequestId, String>, VecDeque<RequestId>)>);

impl RequestAuthors {
    /// Attributes a request to the current author, if there is one.
    pub(crate) fn register(&self, request: RequestId) {
        let Some(author) = AUTHOR.try_with(String::clone).ok().filter(|author| !author.is_empty()) else { return };
        let (authors, order) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        authors.insert(request, author);
        order.push_back(request);
        for oldest in order.drain(..order.len().saturating_sub(CAPACITY)) {
            authors.remove(&oldest);
        }
    }

    /// Returns the author of a request, and forgets it.
    pub(crate) fn take(&self, request: RequestId) -> Option<String> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).0.remove(&request)
    }
}
