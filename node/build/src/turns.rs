//! Limits the number of concurrent steps across all builds, and deduplicates identical steps: the
//! first runs, and the others then find its result in the cache.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use cluster_dockerfile::Key;
use tokio::sync::{Mutex as Turn, OwnedMutexGuard, OwnedSemaphorePermit, Semaphore};

use crate::digests::Digests;

/// The minimum and maximum number of concurrent steps. Within this range there is one per CPU.
const STEPS: (usize, usize) = (2, 16);

/// The state that all builds on a host share.
#[derive(Debug, Clone)]
pub struct Turns {
    places: Arc<Semaphore>,
    running: Arc<Mutex<BTreeMap<Key, Weak<Turn<()>>>>>,
    pub(crate) digests: Digests,
}

impl Default for Turns {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self { places: Arc::new(Semaphore::new(cores.clamp(STEPS.0, STEPS.1))), running: Arc::default(), digests: Digests::default() }
    }
}

impl Turns {
    /// Waits until no step with the same cache key is running.
    pub(crate) async fn equal(&self, key: &Key) -> OwnedMutexGuard<()> {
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
    pub(crate) async fn place(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.places).acquire_owned().await.ok()
    }
}
