//! Limits open connections per client and in total, by rejecting new ones.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Counts the open connections of clients that are identified by a key of type `K`.
pub struct ClientQuota<K> {
    per_client: usize,
    total: Arc<Semaphore>,
    /// The number of connections of each client that has any.
    counts: Mutex<HashMap<K, usize>>,
}

/// Counts one connection against its client until it is dropped.
pub struct QuotaPermit<K: Eq + Hash> {
    quota: Arc<ClientQuota<K>>,
    client: K,
    _total: OwnedSemaphorePermit,
}

impl<K: Eq + Hash> ClientQuota<K> {
    /// Creates a quota with a limit for each client and one for all clients together.
    #[must_use]
    pub fn new(per_client: usize, total: usize) -> Arc<Self> {
        Arc::new(Self { per_client, total: Arc::new(Semaphore::new(total)), counts: Mutex::default() })
    }

    /// Acquires a permit for a new connection, or returns `None` if a limit has been reached. The
    /// `client` closure is not called once the total limit is reached, so rejecting a flood of
    /// connections is cheap.
    pub fn try_acquire(self: &Arc<Self>, client: impl FnOnce() -> K) -> Option<QuotaPermit<K>>
    where
        K: Clone,
    {
        let total = Arc::clone(&self.total).try_acquire_owned().ok()?;
        let client = client();
        let mut counts = self.counts();
        let count = counts.get(&client).copied().unwrap_or_default();
        if count >= self.per_client {
            return None;
        }
        counts.insert(client.clone(), count + 1);
        Some(QuotaPermit { quota: Arc::clone(self), client, _total: total })
    }

    fn counts(&self) -> MutexGuard<'_, HashMap<K, usize>> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<K: Eq + Hash> QuotaPermit<K> {
    /// Returns the client that holds this permit.
    pub fn client(&self) -> &K {
        &self.client
    }
}

impl<K: Eq + Hash> Drop for QuotaPermit<K> {
    fn drop(&mut self) {
        let mut counts = self.quota.counts();
        if let Some(count) = counts.get_mut(&self.client) {
            *count -= 1;
            if *count == 0 {
                counts.remove(&self.client);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_are_limited_per_client_and_in_total() {
        let quota = ClientQuota::new(2, 3);
        let fill = |client: u8| std::iter::from_fn(|| quota.try_acquire(|| client)).collect::<Vec<_>>();
        let mut permits = [1, 2, 3].map(fill);
        assert_eq!(permits.each_ref().map(Vec::len), [2, 1, 0]);
        permits[1].clear();
        assert_eq!((fill(1).len(), fill(3).len()), (0, 1));
        drop(permits);
        assert!(quota.counts().is_empty());
    }
}
