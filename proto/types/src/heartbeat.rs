//! The timing of heartbeats on which agents and managers agree.

use std::time::Duration;

/// The least time by which a heartbeat may be late. A longer period allows all of itself but this much.
pub const HEARTBEAT_MARGIN: Duration = Duration::from_millis(500);

/// Returns the time without a message after which the other side of a session counts as silent.
#[must_use]
pub fn silence_limit(period: Duration) -> Duration {
    period + period.saturating_sub(HEARTBEAT_MARGIN).max(period.min(HEARTBEAT_MARGIN))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_heartbeat_may_always_be_late_by_a_part_of_its_period() {
        let limits = [20, 500, 1_000, 5_000].map(|period| silence_limit(Duration::from_millis(period)).as_millis());
        assert_eq!(limits, [40, 1_000, 1_500, 9_500]);
    }
}
