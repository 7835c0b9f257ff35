//! The managers' clock. It is a trait, so that tests and simulations can supply their own.
//!
//! The decision logic needs time that only moves forward, at the rate of real time. The wall clock
//! does not guarantee that, because an operator or NTP may step it by hours. [`SystemClock::now`]
//! therefore runs on the monotonic clock, and `leader::timekeeping` adjusts it.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use cluster_types::{ClockReading, MonotonicClock, Timestamp};

/// The manager's source of time.
pub trait Clock: Send + Sync + 'static {
    /// Returns the time for timestamps and decisions. It jumps only between two terms of this manager.
    fn now(&self) -> Timestamp;
    /// Advances the clock to another manager's timestamp if that is later, so that cluster time
    /// does not go backward when the leader changes.
    fn advance_to(&self, at: Timestamp);
    /// Returns the time of this host's wall clock, which may be wrong.
    fn wall(&self) -> Timestamp;
    /// Adjusts the clock gradually, because it should read `at` now. A clock that a test controls ignores this.
    fn approach(&self, _at: Timestamp) {}
    /// Sets the clock. A clock that a test controls ignores this.
    fn step_to(&self, _at: Timestamp) {}
}

/// A [`Clock`] that starts at the host's wall clock.
#[derive(Debug)]
pub struct SystemClock {
    begun: Instant,
    /// The clock, and the time toward which it adjusts as of some earlier moment.
    state: Mutex<(MonotonicClock, ClockReading)>,
}

impl Default for SystemClock {
    fn default() -> Self {
        let start = ClockReading { running: Duration::ZERO, wall: wall() };
        Self { begun: Instant::now(), state: Mutex::new((MonotonicClock::new(start), start)) }
    }
}

impl SystemClock {
    /// Locks the state, and returns it with the current target. Sampling under the lock keeps the readings in order.
    fn lock_and_sample(&self) -> (MutexGuard<'_, (MonotonicClock, ClockReading)>, ClockReading) {
        let state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let (running, target) = (self.begun.elapsed(), state.1);
        (state, ClockReading { running, wall: target.wall + running.saturating_sub(target.running) })
    }
}

impl Clock for SystemClock {
    fn now(&self) -> Timestamp {
        let (mut state, target) = self.lock_and_sample();
        state.0.read(target)
    }

    fn advance_to(&self, at: Timestamp) {
        let (mut state, target) = self.lock_and_sample();
        state.0.advance_to(at, target);
    }

    fn wall(&self) -> Timestamp {
        Timestamp::from_unix(wall())
    }

    fn approach(&self, at: Timestamp) {
        let (mut state, target) = self.lock_and_sample();
        state.0.read(target);
        state.1 = ClockReading { wall: Duration::from_millis(at.0), ..target };
    }

    fn step_to(&self, at: Timestamp) {
        let (mut state, target) = self.lock_and_sample();
        let target = ClockReading { wall: Duration::from_millis(at.0), ..target };
        *state = (MonotonicClock::new(target), target);
    }
}

fn wall() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_readings_are_monotonic() {
        let clock = SystemClock::default();
        let readings: Vec<Timestamp> = (0..1000).map(|_| clock.now()).collect();
        assert!(readings.is_sorted());
    }
}
