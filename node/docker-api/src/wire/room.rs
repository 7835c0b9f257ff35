//! How much of a daemon those get who may only read: so many connections, and so many answers in the making. Each reader has a share of his
//! own, so that one container is in the way of neither another nor the operator. Who may do everything is not bounded.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use futures::FutureExt as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, timeout};

use crate::endpoints::Access;

/// Connections of one reader: a collector of logs has one for each container of its host.
pub(super) const EACH: usize = 128;
/// Those of all readers.
pub(super) const ALL: usize = 512;
/// Answers that are made for one reader at a time.
const TURNS: usize = 2;
/// An answer that takes longer waits for something, and the next one is begun.
const TURN: Duration = Duration::from_millis(200);
/// A turn rests so many times as long as its answer took: a reader gets half a processor, however fast he asks.
const REST: u32 = 3;

/// The readers of one socket or port.
pub(crate) struct Room {
    seats: Arc<Semaphore>,
    readers: Mutex<HashMap<String, Weak<Reader>>>,
}

/// The share of one of them.
struct Reader {
    seats: Arc<Semaphore>,
    turns: Arc<Semaphore>,
}

/// The place of one connection.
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
    /// A place for one more connection of somebody; none when he, or all, have too many.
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
    /// Makes an answer when it is this caller's turn.
    pub(super) async fn in_turn<T>(&self, answer: impl Future<Output = T>) -> T {
        let Some((reader, _)) = &self.reader else { return answer.await };
        let (turn, begun, mut answer) = (Arc::clone(&reader.turns).acquire_owned().await, Instant::now(), pin!(answer));
        let Ok(made) = timeout(TURN, &mut answer).await else {
            drop(turn);
            return answer.await;
        };
        // He is remembered meanwhile: he gets no new turns by connecting again.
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
