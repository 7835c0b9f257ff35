//! Delays the effect of a lower node timeout. Each node learns its shorter heartbeat period only from the response to
//! its next heartbeat, which may be due after the new timeout.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use cluster_types::Timestamp;

/// The time within which every node has sent a heartbeat at its former period.
const TRANSITION: Duration = Duration::from_secs(10);

/// The last configured grace period, and the longer one that applies until a time.
#[derive(Debug, Default)]
pub(super) struct GraceTransition(Mutex<(Duration, Option<(Duration, Timestamp)>)>);

impl GraceTransition {
    /// Returns the grace period that applies now.
    pub(super) fn effective(&self, configured: Duration, now: Timestamp) -> Duration {
        let (last, longer) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let current = longer.filter(|(_, until)| now < *until).map(|(grace, _)| grace).unwrap_or_default();
        let before = std::mem::replace(last, configured);
        if configured >= before {
            return configured.max(current);
        }
        let grace = before.max(current).min(configured + TRANSITION);
        *longer = Some((grace, now.plus(TRANSITION)));
        grace
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lower_timeout_takes_effect_late() {
        let transition = GraceTransition::default();
        let steps = [(0, 3), (1, 300), (2, 3), (11, 3), (12, 3)];
        let graces = steps.map(|(at, configured)| transition.effective(Duration::from_secs(configured), Timestamp(at * 1_000)).as_secs());
        assert_eq!(graces, [3, 300, 13, 13, 3]);
    }
}
