//! Has an operation on a `hosts` target use another node if one cannot store its copy, for example on a full disk.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cluster_api::ApiError;
use cluster_types::NodeId;

/// The nodes that could not store their copy of a repository during one operation, each with the reason.
#[derive(Clone, Default)]
pub(super) struct FailedHolders(Arc<Mutex<BTreeMap<NodeId, String>>>);

impl FailedHolders {
    pub(super) fn add(&self, node: NodeId, reason: &str) {
        self.lock().insert(node, reason.to_owned());
    }

    pub(super) fn nodes(&self) -> BTreeSet<NodeId> {
        self.lock().keys().copied().collect()
    }

    pub(super) fn reason(&self, node: NodeId) -> Option<String> {
        self.lock().get(&node).cloned()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Repeats a failed attempt for as long as each one finds another such node, which the next one then avoids.
    pub(super) async fn retry<T, F>(&self, attempt: impl Fn() -> F) -> Result<T, ApiError>
    where
        F: Future<Output = Result<T, ApiError>>,
    {
        loop {
            let known = self.nodes();
            let outcome = attempt().await;
            if outcome.is_ok() || self.nodes() == known {
                return outcome;
            }
        }
    }
}
