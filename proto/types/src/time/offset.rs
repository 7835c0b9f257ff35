//! The difference between two clocks.

use std::fmt;
use std::time::Duration;

use super::Timestamp;

/// The milliseconds by which a clock is ahead of another. It is negative if the clock is behind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ClockOffset(pub i64);

impl ClockOffset {
    /// Clocks that differ by no more than this agree. It leaves room for the delay of a message.
    pub const TOLERANCE: Duration = Duration::from_secs(10);

    /// Returns the offset of a clock that reads `reading` when the other one reads `reference`.
    #[must_use]
    pub fn between(reading: Timestamp, reference: Timestamp) -> Self {
        let distance = i64::try_from(reading.0.abs_diff(reference.0)).unwrap_or(i64::MAX);
        Self(if reading < reference { -distance } else { distance })
    }

    /// Returns whether the clocks disagree.
    #[must_use]
    pub fn is_significant(self) -> bool {
        Duration::from_millis(self.0.unsigned_abs()) > Self::TOLERANCE
    }

    /// Returns what the clock reads when the other one reads `reference`.
    #[must_use]
    pub fn reading_at(self, reference: Timestamp) -> Timestamp {
        Timestamp(reference.0.saturating_add_signed(self.0))
    }
}

/// Writes, for example, `4 days ahead of`.
impl fmt::Display for ClockOffset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (unit_ms, unit) = match self.0.unsigned_abs() / 1_000 {
            ..120 => (1_000, "seconds"),
            120..7_200 => (60_000, "minutes"),
            7_200..172_800 => (3_600_000, "hours"),
            _ => (86_400_000, "days"),
        };
        let count = (self.0.unsigned_abs() + unit_ms / 2) / unit_ms;
        write!(f, "{count} {unit} {}", if self.0 < 0 { "behind" } else { "ahead of" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_is_rounded_and_has_a_direction() {
        let words = |reading, reference| ClockOffset::between(Timestamp(reading), Timestamp(reference)).to_string();
        assert_eq!([words(4 * 86_400_000, 3), words(0, 30_000)], ["4 days ahead of", "30 seconds behind"]);
        assert_eq!(words(u64::MAX, 0), "106751991167 days ahead of");
    }
}
