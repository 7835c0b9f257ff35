//! A clock that only moves forward, at nearly the real rate, even if the wall clock is changed.
//!
//! It performs no I/O. Managers and agents pass in their readings of the system clocks.

use std::time::Duration;

use super::Timestamp;

/// A timestamp from another node is ignored if it is at least this far ahead of this clock.
const MAX_ADVANCE: Duration = Duration::from_secs(24 * 60 * 60);

/// A simultaneous reading of a host's monotonic clock and wall clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClockReading {
    /// The time elapsed since an arbitrary starting point. This clock cannot be set.
    pub running: Duration,
    /// The wall clock time since the Unix epoch. This clock can be set at any time.
    pub wall: Duration,
}

/// A clock that gradually adjusts toward the wall clock, and does not jump when the wall clock is
/// set. It stores its last reading and the monotonic time at which that reading was taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MonotonicClock {
    /// The last reading, as the time since the Unix epoch.
    reading: Duration,
    made_at: Duration,
}

impl MonotonicClock {
    /// Creates a clock that starts at the wall clock time.
    #[must_use]
    pub fn new(now: ClockReading) -> Self {
        Self { reading: now.wall, made_at: now.running }
    }

    /// Returns the current time. The clock follows the wall clock at 0.9 to 1.1 times the real
    /// rate.
    pub fn read(&mut self, now: ClockReading) -> Timestamp {
        let passed = now.running.saturating_sub(self.made_at);
        self.reading = now.wall.clamp(self.reading + passed * 9 / 10, self.reading + passed * 11 / 10);
        self.made_at = now.running;
        Timestamp::from_unix(self.reading)
    }

    /// Advances the clock to `at`, a timestamp from another node, if that is later. A timestamp
    /// that is a day or more ahead must come from a misconfigured clock and is ignored.
    pub fn advance_to(&mut self, at: Timestamp, now: ClockReading) {
        // Update our own reading first. The last reading may be a day old, and comparing against it
        // would make a correct timestamp appear to be too far ahead.
        self.read(now);
        let at = Duration::from_millis(at.0);
        if at < self.reading + MAX_ADVANCE {
            self.reading = self.reading.max(at);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    fn moment(running: Duration, wall: Duration) -> ClockReading {
        ClockReading { running, wall }
    }

    #[test]
    fn a_wall_clock_jump_is_applied_gradually() {
        let after_a_second = |wall| {
            let mut steady = MonotonicClock::new(moment(Duration::ZERO, HOUR));
            steady.read(moment(Duration::from_secs(1), wall)).since(Timestamp::from_unix(HOUR))
        };
        assert_eq!(after_a_second(2 * HOUR), Duration::from_millis(1100));
        assert_eq!(after_a_second(Duration::ZERO), Duration::from_millis(900));
        assert_eq!(after_a_second(HOUR + Duration::from_millis(1001)), Duration::from_millis(1001));
    }

    #[test]
    fn the_clock_advances_to_a_later_time_unless_it_is_too_far_ahead() {
        let now = moment(HOUR, 10 * HOUR);
        let reached = |at| {
            let mut steady = MonotonicClock::new(now);
            steady.advance_to(Timestamp::from_unix(at), now);
            steady.read(now)
        };
        assert_eq!(reached(11 * HOUR), Timestamp::from_unix(11 * HOUR));
        assert_eq!(reached(9 * HOUR), Timestamp::from_unix(10 * HOUR));
        assert_eq!(reached(34 * HOUR), Timestamp::from_unix(10 * HOUR));
    }

    proptest! {
        #[test]
        fn the_clock_is_monotonic_and_within_ten_percent_of_the_real_rate(steps in prop::collection::vec((0u64..10_000, 0u64..100_000_000), 1..100)) {
            let mut steady = MonotonicClock::new(moment(Duration::ZERO, HOUR));
            let (mut last, mut real) = (Timestamp::from_unix(HOUR), Duration::ZERO);
            for (passed, wall) in steps {
                real += Duration::from_millis(passed);
                let now = steady.read(moment(real, Duration::from_millis(wall)));
                prop_assert!(now >= last, "{last:?}, then {now:?}");
                last = now;
            }
            let read = last.since(Timestamp::from_unix(HOUR)).as_secs_f64();
            let real = real.as_secs_f64();
            prop_assert!((0.9 * real - 0.002..=1.1 * real + 0.002).contains(&read), "{read} s in {real} s");
        }

        /// Each manager's wall clock is accurate to 50 ms. Only the leader reads its clock, so a
        /// follower's last reading may be days old.
        #[test]
        fn leader_time_tracks_the_wall_clock_across_leader_changes(
            wrong in prop::array::uniform3(0u64..50),
            terms in prop::collection::vec((0usize..3, 0u64..200_000_000), 20..120),
        ) {
            let right = |real: Duration| Timestamp::from_unix(HOUR + real);
            let of = |manager: usize, real: Duration| moment(real, HOUR + real + Duration::from_millis(wrong[manager]));
            let mut managers = [0, 1, 2].map(|manager| MonotonicClock::new(of(manager, Duration::ZERO)));
            let (mut real, mut stamp) = (Duration::ZERO, Timestamp::default());
            for (leader, lasts) in terms {
                managers[leader].advance_to(stamp, of(leader, real));
                real += Duration::from_millis(lasts);
                stamp = managers[leader].read(of(leader, real));
                prop_assert!(stamp.since(right(real)) <= Duration::from_millis(100), "{stamp:?} at {:?}", right(real));
                prop_assert!(stamp >= right(real), "no clock is behind");
            }
        }
    }
}
