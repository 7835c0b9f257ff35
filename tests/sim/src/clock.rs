//! Simulated wall clocks, which may be wrong, and the monotonic clocks that processes derive from
//! them.

use std::time::Duration;

use cluster_types::{ClockReading, MonotonicClock, Timestamp};

/// The start time of every simulation. It is long after 1970, so that clocks can be set back.
const EPOCH: u64 = 1_700_000_000_000;

/// The wall clock of a machine.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct WallClock {
    /// The clock's error, in milliseconds.
    pub(crate) offset: i64,
}

impl WallClock {
    pub(crate) fn now(self, now: u64) -> Timestamp {
        Timestamp((EPOCH + now).saturating_add_signed(self.offset))
    }

    fn reading(self, now: u64) -> ClockReading {
        ClockReading { running: Duration::from_millis(now), wall: Duration::from_millis(self.now(now).0) }
    }
}

/// A process's clock: the real monotonic clock implementation, driven by simulated time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SlewedClock(MonotonicClock);

impl SlewedClock {
    /// Creates the clock of a process that starts now.
    pub(crate) fn new(now: u64, wall: WallClock) -> Self {
        Self(MonotonicClock::new(wall.reading(now)))
    }

    /// Advances the clock to a later timestamp received from another node.
    pub(crate) fn advance_to(&mut self, at: Timestamp, now: u64, wall: WallClock) {
        self.0.advance_to(at, wall.reading(now));
    }

    pub(crate) fn read(&mut self, now: u64, wall: WallClock) -> Timestamp {
        self.0.read(wall.reading(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn how_often_a_clock_is_read_does_not_change_its_rate() {
        for offset in [-3_600_000, 3_600_000] {
            let wall = WallClock { offset };
            let mut often = SlewedClock::new(0, WallClock::default());
            let mut once = often;
            let readings: Vec<Timestamp> = (1..=1_000).map(|now| often.read(now, wall)).collect();
            assert_eq!(readings.last(), Some(&once.read(1_000, wall)));
        }
    }
}
