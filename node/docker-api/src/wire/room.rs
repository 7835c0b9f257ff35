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
pub(super) const EACH: usize = 128;
/// The maximum number of connections of all readers together.
pub(super) const ALL: usize = 512;
/// The maximum number of requests that are processed concurrently for one reader.
const TURNS: usize = 2;
/// A request that takes longer than this is assumed to be waiting, and releases its slot for the
/// next one.
const TURN: Duration = Duration::from_millis(200);
/// After a request, its slot stays blocked for this multiple of the request's duration. This limits
/// a reader to half a CPU at any request rate.
const REST: u32 = 3;

/// The limits for the readers of one socket or port.
pub(crate) struct Room {
    seats: Arc<Semaphore>,
    readers: Mutex<HashMap<String, Weak<Reader>>>,
}

/// The quota of one reader.
struct Reader {
    seats: Arc<Semaphore>,
    turns: Arc<Semaphore>,
}

/// A permit for one connection.
pub(crate) struct Seat {
    pub(super) access: Access,
    reader: Option<(Arc<Reader>, [OwnedSemaphorePermit; 2])>,
}

impl Default for Room {
    fn default() -> Self {
        Self { seats: Arc::new(Semaphore::new(ALL)), readers: Mutex::default() }
    }
}

impl Room {
    /// Acquires a permit for a new connection from the client that `who` identifies. Returns `None`
    /// if that client or all readers together are at their limit.
    pub(crate) fn enter(&self, access: Access, who: impl FnOnce() -> String) -> Option<Seat> {
        if access == Access::Full {
            return Some(Seat { access, reader: None });
        }
        let (seat, who) = (Arc::clone(&self.seats).try_acquire_owned().ok()?, who());
        let mut readers = self.readers.lock().unwrap_or_else(PoisonError::into_inner);
        readers.retain(|_, reader| reader.strong_count() > 0);
        let new = || Arc::new(Reader { seats: Arc::new(Semaphore::new(EACH)), turns: Arc::new(Semaphore::new(TURNS)) });
        let reader = readers.get(&who).and_then(Weak::upgrade).unwrap_or_else(new);
        readers.insert(who, Arc::downgrade(&reader));
        let own = Arc::clone(&reader.seats).try_acquire_owned().ok()?;
        Some(Seat { access, reader: Some((reader, [seat, own])) })
    }
}

impl Seat {
    /// Runs a request handler once the caller has a free slot.
    pub(super) async fn in_turn<T>(&self, answer: impl Future<Output = T>) -> T {
        let Some((reader, _)) = &self.reader else { return answer.await };
        let (turn, begun, mut answer) = (Arc::clone(&reader.turns).acquire_owned().await, Instant::now(), pin!(answer));
        let Ok(made) = timeout(TURN, &mut answer).await else {
            drop(turn);
            return answer.await;
        };
        // Keep the quota alive during the cooldown, so that reconnecting does not reset it.
        let held = (turn, Arc::clone(reader));
        tokio::spawn(sleep(begun.elapsed() * REST).map(|()| drop(held)));
        made
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reader_has_a_share_and_the_operator_needs_none() {
        let room = Room::default();
        let fill = |who: usize| std::iter::from_fn(|| room.enter(Access::Read, || who.to_string())).collect::<Vec<Seat>>();
        let mut seats: Vec<Vec<Seat>> = (0..=ALL / EACH).map(fill).collect();
        assert_eq!(seats.iter().map(Vec::len).collect::<Vec<_>>(), [EACH, EACH, EACH, EACH, 0]);
        assert!(room.enter(Access::Full, String::new).is_some());
        seats[0].pop();
        assert_eq!((fill(1).len(), fill(0).len()), (0, 1));
    }

    #[tokio::test]
    async fn who_asks_without_end_waits_between_his_answers() {
        let seat = Room::default().enter(Access::Read, String::new).unwrap();
        assert_eq!(std::iter::from_fn(|| seat.in_turn(async {}).now_or_never()).take(100).count(), TURNS);
        seat.in_turn(async {}).await;
    }
}
