//! The managers' clock. It is a trait, so that tests and simulations can supply their own.
//!
//! The decision logic needs time that only moves forward, at the rate of real time. The wall clock
//! does not guarantee that, because an operator or NTP may step it by hours. [`SystemClock::now`]
//! therefore runs on the monotonic clock and only slews toward the wall clock.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use cluster_types::{ClockReading, MonotonicClock, Timestamp};

/// The manager's source of time.
pub trait Clock: Send + Sync + 'static {
    /// Returns the time for timestamps and decisions. It never goes backward and never jumps.
    fn now(&self) -> Timestamp;
    /// Advances the clock to another manager's timestamp if that is later, so that cluster time
    /// does not go backward when the leader changes.
    fn advance_to(&self, at: Timestamp);
    /// Returns the wall-clock time, which is used for certificates.
    fn wall(&self) -> Timestamp;
}

/// A [`Clock`] based on the host's clocks.
#[derive(Debug)]
pub struct SystemClock {
    begun: Instant,
    steady: Mutex<MonotonicClock>,
}

impl Default for SystemClock {
    fn default() -> Self {
        Self { begun: Instant::now(), steady: Mutex::new(MonotonicClock::new(ClockReading { running: Duration::ZERO, wall: wall() })) }
    }
}

impl SystemClock {
    /// Locks the clock state and samples the host's clocks. Sampling under the lock keeps the
    /// readings in order.
    fn lock_and_sample(&self) -> (MutexGuard<'_, MonotonicClock>, ClockReading) {
        let steady = self.steady.lock().unwrap_or_else(PoisonError::into_inner);
        (steady, ClockReading { running: self.begun.elapsed(), wall: wall() })
    }
}

impl Clock for SystemClock {
    fn now(&self) -> Timestamp {
        let (mut steady, now) = self.lock_and_sample();
        steady.read(now)
    }

    fn advance_to(&self, at: Timestamp) {
        let (mut steady, now) = self.lock_and_sample();
        steady.advance_to(at, now);
    }

    fn wall(&self) -> Timestamp {
        Timestamp::from_unix(wall())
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
