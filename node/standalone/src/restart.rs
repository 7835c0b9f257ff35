//! Docker's restart policies and backoff delays. This module performs no I/O.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::State;

const FIRST: Duration = Duration::from_millis(100);
const LONGEST: Duration = Duration::from_secs(60);
/// A run of at least this length resets the backoff.
const STEADY: Duration = Duration::from_secs(10);

/// A restart policy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Restart {
    /// Never restart.
    #[default]
    No,
    /// Restart after a non-zero exit code, at most this many times. 0 means no limit.
    OnFailure(u64),
    /// Always restart, unless the container was stopped manually.
    UnlessStopped,
    /// Like `UnlessStopped`, but a stopped container is also started when the daemon starts.
    Always,
}

impl Restart {
    /// Returns the delay before restarting a container that has just exited, or `None` if it is not
    /// restarted.
    pub(crate) fn delay(self, ended: &State) -> Option<Duration> {
        let is_wanted = match self {
            Self::No => false,
            Self::OnFailure(most) => ended.code != 0 && (most == 0 || ended.restarts < most),
            Self::UnlessStopped | Self::Always => true,
        };
        let was_steady = ended.error.is_empty() && Duration::from_nanos(ended.ended_ns.saturating_sub(ended.started_ns)) >= STEADY;
        (is_wanted && !ended.is_stopped).then(|| if was_steady { FIRST } else { (ended.delay * 2).clamp(FIRST, LONGEST) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_policy_asks_for_the_code_the_count_and_who_stopped_it() {
        let restarts =
            |policy: Restart, code, restarts, is_stopped| policy.delay(&State { code, restarts, is_stopped, ..State::default() }).is_some();
        assert!(restarts(Restart::Always, 0, 9, false) && !restarts(Restart::Always, 1, 0, true) && !restarts(Restart::No, 1, 0, false));
        assert!(restarts(Restart::OnFailure(2), 1, 1, false) && restarts(Restart::OnFailure(0), 1, 99, false));
        assert!(!restarts(Restart::OnFailure(2), 1, 2, false) && !restarts(Restart::OnFailure(2), 0, 0, false));
    }

    #[test]
    fn the_delay_doubles_until_a_run_was_long() {
        let delay = |delay, ended_ns| Restart::Always.delay(&State { delay, ended_ns, ..State::default() }).unwrap();
        assert_eq!(
            [delay(Duration::ZERO, 0), delay(FIRST, 0), delay(LONGEST, 0), delay(LONGEST, 11_000_000_000)],
            [FIRST, FIRST * 2, LONGEST, FIRST]
        );
    }
}
