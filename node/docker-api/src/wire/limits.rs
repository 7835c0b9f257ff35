//! Limits the connections and concurrent requests of read-only clients ("readers"). Each reader has
//! its own quota, so that one container cannot starve another or the operator. Clients with full
//! access are not limited.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use futures::FutureExt as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, timeout};

use crate::endpoints::Access;

/// The maximum number of connections of one reader. A log collector needs one for each container on
/// its host.
pub(super) const MAX_CONNECTIONS_PER_READER: usize = 128;
/// The maximum number of connections of all readers together.
pub(super) const MAX_READER_CONNECTIONS: usize = 512;
/// The maximum number of requests that are processed concurrently for one reader.
const MAX_CONCURRENT_REQUESTS: usize = 2;
/// A request that takes longer than this is assumed to be waiting, and releases its slot for the
/// next one.
const SLOT_TIMEOUT: Duration = Duration::from_millis(200);
/// After a request, its slot stays blocked for this multiple of the request's duration. This limits
/// a reader to half a CPU at any request rate.
const COOLDOWN_FACTOR: u32 = 3;

/// The limits for the readers of one socket or port.
pub(crate) struct ClientLimits {
    seats: Arc<Semaphore>,
    readers: Mutex<HashMap<String, Weak<ReaderQuota>>>,
}

/// The quota of one reader.
struct ReaderQuota {
    seats: Arc<Semaphore>,
    turns: Arc<Semaphore>,
}

/// A permit for one connection.
pub(crate) struct ConnectionPermit {
    pub(super) access: Access,
    reader: Option<(Arc<ReaderQuota>, [OwnedSemaphorePermit; 2])>,
}

impl Default for ClientLimits {
    fn default() -> Self {
        Self { seats: Arc::new(Semaphore::new(MAX_READER_CONNECTIONS)), readers: Mutex::default() }
    }
}

impl ClientLimits {
    /// Acquires a permit for a new connection from the client that `who` identifies. Returns `None`
    /// if that client or all readers together are at their limit.
    pub(crate) fn try_acquire(&self, access: Access, who: impl FnOnce() -> String) -> Option<ConnectionPermit> {
        if access == Access::Full {
            return Some(ConnectionPermit { access, reader: None });
        }
        let (seat, who) = (Arc::clone(&self.seats).try_acquire_owned().ok()?, who());
        let mut readers = self.readers.lock().unwrap_or_else(PoisonError::into_inner);
        readers.retain(|_, reader| reader.strong_count() > 0);
        let new = || {
            Arc::new(ReaderQuota {
                seats: Arc::new(Semaphore::new(MAX_CONNECTIONS_PER_READER)),
                turns: Arc::new(Semaphore::new(MAX_CONCURRENT_REQUESTS)),
            })
        };
        let reader = readers.get(&who).and_then(Weak::upgrade).unwrap_or_else(new);
        readers.insert(who, Arc::downgrade(&reader));
        let own = Arc::clone(&reader.seats).try_acquire_owned().ok()?;
        Some(ConnectionPermit { access, reader: Some((reader, [seat, own])) })
    }
}

impl ConnectionPermit {
    /// Runs a request handler once the caller has a free slot.
    pub(super) async fn throttle<T>(&self, answer: impl Future<Output = T>) -> T {
        let Some((reader, _)) = &self.reader else { return answer.await };
        let (turn, begun, mut answer) = (Arc::clone(&reader.turns).acquire_owned().await, Instant::now(), pin!(answer));
        let Ok(made) = timeout(SLOT_TIMEOUT, &mut answer).await else {
            drop(turn);
            return answer.await;
        };
        // Keep the quota alive during the cooldown, so that reconnecting does not reset it.
        let held = (turn, Arc::clone(reader));
        tokio::spawn(sleep(begun.elapsed() * COOLDOWN_FACTOR).map(|()| drop(held)));
        made
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reader_has_a_share_and_the_operator_needs_none() {
        let room = ClientLimits::default();
        let fill =
            |who: usize| std::iter::from_fn(|| room.try_acquire(Access::Read, || who.to_string())).collect::<Vec<ConnectionPermit>>();
        let mut seats: Vec<Vec<ConnectionPermit>> = (0..=MAX_READER_CONNECTIONS / MAX_CONNECTIONS_PER_READER).map(fill).collect();
        assert_eq!(
            seats.iter().map(Vec::len).collect::<Vec<_>>(),
            [MAX_CONNECTIONS_PER_READER, MAX_CONNECTIONS_PER_READER, MAX_CONNECTIONS_PER_READER, MAX_CONNECTIONS_PER_READER, 0]
        );
        assert!(room.try_acquire(Access::Full, String::new).is_some());
        seats[0].pop();
        assert_eq!((fill(1).len(), fill(0).len()), (0, 1));
    }

    #[tokio::test]
    async fn a_reader_that_sends_requests_continuously_is_throttled() {
        let seat = ClientLimits::default().try_acquire(Access::Read, String::new).unwrap();
        assert_eq!(std::iter::from_fn(|| seat.throttle(async {}).now_or_never()).take(100).count(), MAX_CONCURRENT_REQUESTS);
        seat.throttle(async {}).await;
    }
}
