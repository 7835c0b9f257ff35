//! Limits the number of concurrent steps across all builds, and deduplicates identical steps: the
//! first runs, and the others then find its result in the cache.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use cluster_dockerfile::CacheKey;
use tokio::sync::{Mutex as Turn, OwnedMutexGuard, OwnedSemaphorePermit, Semaphore};

use crate::digests::DigestCache;

/// The lower and upper bounds of the concurrency limit. Within these bounds, the limit is one step
/// per CPU.
const CONCURRENT_STEPS_RANGE: (usize, usize) = (2, 16);

/// The state that all builds on a host share.
#[derive(Debug, Clone)]
pub struct BuildConcurrency {
    places: Arc<Semaphore>,
    running: Arc<Mutex<BTreeMap<CacheKey, Weak<Turn<()>>>>>,
    pub(crate) digests: DigestCache,
}

impl Default for BuildConcurrency {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            places: Arc::new(Semaphore::new(cores.clamp(CONCURRENT_STEPS_RANGE.0, CONCURRENT_STEPS_RANGE.1))),
            running: Arc::default(),
            digests: DigestCache::default(),
        }
    }
}

impl BuildConcurrency {
    /// Waits until no step with the same cache key is running.
    pub(crate) async fn lock_key(&self, key: &CacheKey) -> OwnedMutexGuard<()> {
        let turn = {
            let mut running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
            running.retain(|_, turn| turn.strong_count() > 0);
            let known = running.get(key).and_then(Weak::upgrade);
            known.unwrap_or_else(|| {
                let turn = Arc::default();
                running.insert(key.clone(), Arc::downgrade(&turn));
                turn
            })
        };
        turn.lock_owned().await
    }

    /// Waits for a free slot. The semaphore is never closed, so this always returns a permit.
    pub(crate) async fn acquire_slot(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.places).acquire_owned().await.ok()
    }
}
