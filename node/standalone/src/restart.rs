//! Docker's restart policies and backoff delays. This module performs no I/O.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::State;

const INITIAL_DELAY: Duration = Duration::from_millis(100);
const MAX_DELAY: Duration = Duration::from_secs(60);
/// A run of at least this length resets the backoff.
const BACKOFF_RESET_AFTER: Duration = Duration::from_secs(10);

/// A restart policy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RestartPolicy {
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

impl RestartPolicy {
    /// Returns the delay before restarting a container that has just exited, or `None` if it is not
    /// restarted.
    pub(crate) fn delay(self, ended: &State) -> Option<Duration> {
        let is_wanted = match self {
            Self::No => false,
            Self::OnFailure(most) => ended.code != 0 && (most == 0 || ended.restarts < most),
            Self::UnlessStopped | Self::Always => true,
        };
        let was_steady =
            ended.error.is_empty() && Duration::from_nanos(ended.ended_ns.saturating_sub(ended.started_ns)) >= BACKOFF_RESET_AFTER;
        (is_wanted && !ended.is_stopped).then(|| if was_steady { INITIAL_DELAY } else { (ended.delay * 2).clamp(INITIAL_DELAY, MAX_DELAY) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restarts_depend_on_the_exit_code_restart_count_and_manual_stop() {
        let restarts = |policy: RestartPolicy, code, restarts, is_stopped| {
            policy.delay(&State { code, restarts, is_stopped, ..State::default() }).is_some()
        };
        assert!(
            restarts(RestartPolicy::Always, 0, 9, false)
                && !restarts(RestartPolicy::Always, 1, 0, true)
                && !restarts(RestartPolicy::No, 1, 0, false)
        );
        assert!(restarts(RestartPolicy::OnFailure(2), 1, 1, false) && restarts(RestartPolicy::OnFailure(0), 1, 99, false));
        assert!(!restarts(RestartPolicy::OnFailure(2), 1, 2, false) && !restarts(RestartPolicy::OnFailure(2), 0, 0, false));
    }

    #[test]
    fn the_restart_delay_doubles_and_resets_after_a_long_run() {
        let delay = |delay, ended_ns| RestartPolicy::Always.delay(&State { delay, ended_ns, ..State::default() }).unwrap();
        assert_eq!(
            [delay(Duration::ZERO, 0), delay(INITIAL_DELAY, 0), delay(MAX_DELAY, 0), delay(MAX_DELAY, 11_000_000_000)],
            [INITIAL_DELAY, INITIAL_DELAY * 2, MAX_DELAY, INITIAL_DELAY]
        );
    }
}
