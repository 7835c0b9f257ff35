//! The agent's clock. It is a trait so that a simulation can control time.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use cluster_types::{ClockReading, MonotonicClock, Timestamp};

/// A source of the current time.
pub trait Clock: Send + Sync + 'static {
    /// Returns the monotonic time. It never goes back or jumps, so changing the host's clock does
    /// not affect delays.
    fn now(&self) -> Timestamp;
    /// Returns the host's wall-clock time, which the runtime uses for its timestamps and which an
    /// operator can change.
    fn wall(&self) -> Timestamp;
}

/// The host's real clock.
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

impl Clock for SystemClock {
    fn now(&self) -> Timestamp {
        let mut steady = self.steady.lock().unwrap_or_else(PoisonError::into_inner);
        // The clocks are read under the lock so that readings are ordered.
        steady.read(ClockReading { running: self.begun.elapsed(), wall: wall() })
    }

    fn wall(&self) -> Timestamp {
        Timestamp::from_unix(wall())
    }
}

fn wall() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}
