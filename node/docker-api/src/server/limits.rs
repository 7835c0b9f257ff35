//! Limits the connections and concurrent requests of read-only clients ("readers"). Each reader has
//! its own quota, so that one container cannot starve another or the operator. Clients with full
//! access are not limited.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use cluster_listener::{ClientQuota, QuotaPermit};
use futures::FutureExt as _;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

use crate::wire::Access;

/// The maximum number of connections of one reader. A log collector needs one for each container on
/// its host.
pub(super) const MAX_CONNECTIONS_PER_READER: usize = 128;
/// The maximum number of connections of all readers together.
pub(super) const MAX_READER_CONNECTIONS: usize = 512;
/// The maximum number of requests that are processed concurrently for one reader.
const MAX_CONCURRENT_REQUESTS: usize = 2;
/// A request that takes longer than this is assumed to be waiting rather than using the CPU. It
/// releases its slot, so that the reader's next request can start.
const SLOT_TIMEOUT: Duration = Duration::from_millis(200);
/// After a request, its slot stays blocked for this multiple of the request's duration. This limits
/// a reader to half a CPU at any request rate.
const COOLDOWN_FACTOR: u32 = 3;

/// The limits for the readers of one socket or port.
pub(crate) struct ClientLimits {
    connections: Arc<ClientQuota<String>>,
    /// The request slots of each reader. An entry lives while the reader has a connection or one of
    /// its slots is still in cooldown.
    request_slots: Mutex<HashMap<String, Weak<Semaphore>>>,
}

/// A permit for one connection.
pub(crate) struct ConnectionPermit {
    pub(super) access: Access,
    /// A reader's request slots, and the permit that counts this connection.
    reader: Option<(Arc<Semaphore>, QuotaPermit<String>)>,
}

impl Default for ClientLimits {
    fn default() -> Self {
        Self { connections: ClientQuota::new(MAX_CONNECTIONS_PER_READER, MAX_READER_CONNECTIONS), request_slots: Mutex::default() }
    }
}

impl ClientLimits {
    /// Acquires a permit for a new connection from the client that `who` identifies. Returns `None`
    /// if that client or all readers together are at their limit.
    pub(crate) fn try_acquire(&self, access: Access, who: impl FnOnce() -> String) -> Option<ConnectionPermit> {
        if access == Access::Full {
            return Some(ConnectionPermit { access, reader: None });
        }
        let connection = self.connections.try_acquire(who)?;
        let mut readers = self.request_slots.lock().unwrap_or_else(PoisonError::into_inner);
        readers.retain(|_, slots| slots.strong_count() > 0);
        let slots = readers.get(connection.client()).and_then(Weak::upgrade);
        let slots = slots.unwrap_or_else(|| Arc::new(Semaphore::new(MAX_CONCURRENT_REQUESTS)));
        readers.insert(connection.client().clone(), Arc::downgrade(&slots));
        Some(ConnectionPermit { access, reader: Some((slots, connection)) })
    }
}

impl ConnectionPermit {
    /// Runs a request handler once the caller has a free slot.
    pub(super) async fn throttle<T>(&self, answer: impl Future<Output = T>) -> T {
        let Some((slots, _)) = &self.reader else { return answer.await };
        let (turn, begun, mut answer) = (Arc::clone(slots).acquire_owned().await, Instant::now(), pin!(answer));
        let Ok(made) = timeout(SLOT_TIMEOUT, &mut answer).await else {
            drop(turn);
            return answer.await;
        };
        // Holding the permit during the cooldown also keeps the reader's semaphore alive, so the
        // reader cannot skip the cooldown by reconnecting.
        cluster_async::spawn(sleep(begun.elapsed() * COOLDOWN_FACTOR).map(|()| drop(turn)));
        made
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readers_have_connection_limits_and_the_operator_is_exempt() {
        let room = ClientLimits::default();
        let fill =
            |who: usize| std::iter::from_fn(|| room.try_acquire(Access::Read, || who.to_string())).collect::<Vec<ConnectionPermit>>();
        let mut permits: Vec<Vec<ConnectionPermit>> = (0..=MAX_READER_CONNECTIONS / MAX_CONNECTIONS_PER_READER).map(fill).collect();
        assert_eq!(
            permits.iter().map(Vec::len).collect::<Vec<_>>(),
            [MAX_CONNECTIONS_PER_READER, MAX_CONNECTIONS_PER_READER, MAX_CONNECTIONS_PER_READER, MAX_CONNECTIONS_PER_READER, 0]
        );
        assert!(room.try_acquire(Access::Full, String::new).is_some());
        permits[0].pop();
        assert_eq!((fill(1).len(), fill(0).len()), (0, 1));
    }

    #[tokio::test]
    async fn a_reader_that_sends_requests_continuously_is_throttled() {
        let permit = ClientLimits::default().try_acquire(Access::Read, String::new).unwrap();
        assert_eq!(std::iter::from_fn(|| permit.throttle(async {}).now_or_never()).take(100).count(), MAX_CONCURRENT_REQUESTS);
        permit.throttle(async {}).await;
    }
}
