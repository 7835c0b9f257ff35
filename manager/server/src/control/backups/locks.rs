//! The locks that keep the leader's own operations out of each other's way.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, Weak};

use cluster_types::NodeId;
use tokio::sync::{Mutex, RwLock, Semaphore};

/// The number of restores that the leader runs at once without a user's request.
const AUTOMATIC_RESTORES: usize = 4;

/// The locks of one manager.
pub(crate) struct BackupLocks {
    /// Held while a node captures volumes, so that pauses do not overlap.
    pub(super) nodes: LockTable<NodeId, Mutex<()>>,
    /// Held while a repository is changed, by the name of its record.
    pub(super) writers: LockTable<String, Mutex<()>>,
    /// Shared while a repository is read, and exclusive while backups are dropped from it.
    pub(super) readers: LockTable<String, RwLock<()>>,
    pub(super) automatic_restores: Semaphore,
}

impl Default for BackupLocks {
    fn default() -> Self {
        let (nodes, writers, readers) = (LockTable::new(), LockTable::new(), LockTable::new());
        Self { nodes, writers, readers, automatic_restores: Semaphore::new(AUTOMATIC_RESTORES) }
    }
}

/// A lock for each key, which exists only while it is in use.
pub(super) struct LockTable<K, L>(std::sync::Mutex<BTreeMap<K, Weak<L>>>);

impl<K: Ord, L: Default> LockTable<K, L> {
    fn new() -> Self {
        Self(std::sync::Mutex::default())
    }

    pub(super) fn get(&self, key: K) -> Arc<L> {
        let mut table = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        table.retain(|_, lock| lock.strong_count() > 0);
        let lock = table.get(&key).and_then(Weak::upgrade).unwrap_or_default();
        table.insert(key, Arc::downgrade(&lock));
        lock
    }
}
