//! Timestamps in milliseconds since the Unix epoch. This crate never reads a clock; the I/O layers
//! pass the time in.

mod monotonic;
mod offset;

use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use monotonic::{ClockReading, MonotonicClock};
pub use offset::ClockOffset;

/// Milliseconds since 1970-01-01T00:00:00Z. Zero means unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Timestamp(pub u64);

impl Timestamp {
    /// Converts a duration since the Unix epoch, saturating on overflow.
    #[must_use]
    pub fn from_unix(since_1970: Duration) -> Self {
        Self(u64::try_from(since_1970.as_millis()).unwrap_or(u64::MAX))
    }

    /// Adds a duration, saturating on overflow.
    #[must_use]
    pub fn plus(self, after: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(after.as_millis()).unwrap_or(u64::MAX)))
    }

    /// Returns the time that lies `before` earlier, or the epoch.
    #[must_use]
    pub fn minus(self, before: Duration) -> Self {
        Self(self.0.saturating_sub(u64::try_from(before.as_millis()).unwrap_or(u64::MAX)))
    }

    /// Translates this timestamp to another clock that reads `to` when the original clock reads
    /// `from`. An unknown timestamp stays unknown.
    #[must_use]
    pub fn shifted(self, from: Self, to: Self) -> Self {
        if self == Self::default() { self } else { Self(to.0.saturating_add(self.0).saturating_sub(from.0)) }
    }

    /// Returns the time elapsed since `earlier`, or zero if `earlier` is later.
    #[must_use]
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }

    /// Returns whether this is later than `now` by more than right clocks differ.
    #[must_use]
    pub fn is_ahead_of(self, now: Self) -> bool {
        self.since(now) > ClockOffset::TOLERANCE
    }

    /// Returns the time of a past event, or the unknown time if a clock that was ahead has dated it. A delay that
    /// counts from such an event is then over, and does not last until the wrong date.
    #[must_use]
    pub fn or_long_ago(self, now: Self) -> Self {
        if self.is_ahead_of(now) { Self::default() } else { self }
    }
}
