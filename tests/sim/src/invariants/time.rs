//! Invariant: the cluster's time never goes backward, regardless of the leader and its wall clock,
//! and is never ahead of all wall clocks so far. Delays, deadlines and schedules depend on this.

use cluster_types::{Entry, Timestamp};

use super::CheckResult;
use crate::clock::WallClock;

#[derive(Default)]
pub(super) struct Time {
    last: Timestamp,
    /// The wall clock that has been furthest ahead.
    fastest: WallClock,
}

impl Time {
    pub(super) fn follow(&mut self, entry: &Entry) -> CheckResult {
        if entry.at < self.last {
            return Err(format!("an entry's timestamp is {} ms before that of the previous entry", self.last.since(entry.at).as_millis()));
        }
        self.last = entry.at;
        Ok(())
    }
    /// Records that a manager's wall clock was changed.
    pub(super) fn set(&mut self, wall: WallClock) {
        self.fastest.offset = self.fastest.offset.max(wall.offset);
    }

    /// Checks a new leader, whose clock reads `time`.
    pub(super) fn begins(&self, time: Timestamp, now: u64) -> CheckResult {
        let ahead = time.since(self.fastest.now(now));
        if ahead.is_zero() { Ok(()) } else { Err(format!("a new leader's time is {} ms ahead of every clock", ahead.as_millis())) }
    }
}
