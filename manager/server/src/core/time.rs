//! How far this manager can trust the cluster's time.

use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cluster_age_clock::AgeClock;
use cluster_decide::nodes::clocks::{self, Steering};
use cluster_types::{ClockOffset, Timestamp};

use super::Core;
use crate::clock::Clock;

/// What the comparisons of the clocks have shown.
pub(crate) struct TimeTrust {
    pub(crate) steering: Steering,
    /// Whether a majority of the clocks agreed with the cluster's time in the last comparison.
    pub(crate) is_confirmed: bool,
    /// The part of the cluster's time that no daemon has counted and no second clock has confirmed.
    pub(crate) unproven: Duration,
    /// Exists if this manager has a directory.
    pub(crate) ages: Option<AgeClock>,
}

impl TimeTrust {
    /// Sets the clock of a manager that starts. `logged` is the time of its last entry.
    pub(super) fn start(clock: &dyn Clock, directory: Option<&Path>, logged: Timestamp) -> Mutex<Self> {
        let path = directory.map(|directory| directory.join("clock"));
        let resumed = path.as_ref().and_then(|path| clocks::resumed_time(clock.wall(), AgeClock::last_given(path), logged));
        if let Some(at) = resumed {
            tracing::warn!("this host's clock is {} the cluster's last time; continuing from that", ClockOffset::between(clock.wall(), at));
            clock.step_to(at);
        }
        let ages = path.map(|path| AgeClock::open(path, clock.now()));
        let mut trust = Self { steering: Steering::new(resumed), is_confirmed: false, unproven: Duration::ZERO, ages };
        trust.measure_ages(clock.now());
        Mutex::new(trust)
    }

    /// Updates `unproven`, and now and then saves the time for the next start.
    pub(crate) fn measure_ages(&mut self, now: Timestamp) {
        self.unproven = self.ages.as_mut().map_or(Duration::ZERO, |ages| now.since(ages.read(now)));
    }
}

impl Core {
    /// Locks what is known about the time. The guard must not be held across an await.
    pub(crate) fn time_trust(&self) -> MutexGuard<'_, TimeTrust> {
        self.time_trust.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the earliest that the real time can be, by which data is deleted for its age.
    pub(crate) fn earliest_time(&self) -> Timestamp {
        let trust = self.time_trust();
        Timestamp(self.clock.now().0.saturating_sub(Timestamp::from_unix(trust.unproven).0))
    }

    /// Returns the latest that the real time can be, by which credentials expire.
    pub(crate) fn latest_time(&self) -> Timestamp {
        let (now, wall) = (self.clock.now(), self.clock.wall());
        if wall.is_ahead_of(now) && self.time_trust().is_confirmed { now } else { now.max(wall) }
    }
}
