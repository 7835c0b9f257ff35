//! How much of a daemon those get who may only read: so many connections, and so many answers in the making. Each reader has a share of his
//! own, so that one container is in the way of neither another nor the operator. Who may do everything is not bounded.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::endpoints::Access;

/// Connections of one reader: a collector of logs has one for each container of its host.
pub(super) const EACH: usize = 128;
/// Those of all readers.
pub(super) const ALL: usize = 512;
/// Answers that are made for one reader at a time.
const TURNS: usize = 2;
/// An answer that takes longer waits for something, and the next one is begun.
const TURN: Duration = Duration::from_millis(200);

/// The readers of one socket or port.
pub struct Room {
    seats: Arc<Semaphore>,
    /// The turns of each reader. Each of his connections holds them.
    readers: Mutex<HashMap<String, Weak<Semaphore>>>,
}

/// The place of one connection.
pub struct Seat {
    pub(super) access: Access,
    reader: Option<(Arc<Semaphore>, OwnedSemaphorePermit)>,
}

impl Default for Room {
    fn default() -> Self {
        Self { seats: Arc::new(Semaphore::new(ALL)), readers: Mutex::default() }
    }
}

impl Room {
    /// A place for one more connection of somebody; none when he, or all, have too many.
    pub fn enter(&self, access: Access, who: impl FnOnce() -> String) -> Option<Seat> {
        if access == Access::Full {
            return Some(Seat { access, reader: None });
        }
        let (seat, who) = (Arc::clone(&self.seats).try_acquire_owned().ok()?, who());
        let mut readers = self.readers.lock().unwrap_or_else(PoisonError::into_inner);
        readers.retain(|_, turns| turns.strong_count() > 0);
        let turns = readers.get(&who).and_then(Weak::upgrade).unwrap_or_else(|| Arc::new(Semaphore::new(TURNS)));
        readers.insert(who, Arc::downgrade(&turns));
        (Arc::strong_count(&turns) <= EACH).then(|| Seat { access, reader: Some((turns, seat)) })
    }
}

impl Seat {
    /// Makes an answer when it is this caller's turn.
    pub(super) async fn in_turn<T>(&self, answer: impl Future<Output = T>) -> T {
        let Some((turns, _)) = &self.reader else { return answer.await };
        let (turn, mut answer) = (turns.acquire().await, pin!(answer));
        let early = timeout(TURN, &mut answer).await;
        drop(turn);
        match early {
            Ok(answer) => answer,
            Err(_) => answer.await,
        }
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
}
