//! Decides how long to wait for a starting daemon. On a slow host, the wait is extended for as long
//! as the daemon makes progress.

use std::time::Duration;

use cluster_client::setup::MAX_STARTUP_TIME;

/// How long a daemon may go without progress.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);
/// How much CPU time the daemon must use to count as making progress, in clock ticks of 10 ms. A
/// threshold is needed because even a hung daemon uses a little CPU time for its timers.
const PROGRESS_TICKS: u64 = 200;

/// Tracks when a starting daemon last made progress. Times are measured from the daemon's start.
#[derive(Debug)]
pub(crate) struct Startup {
    progressed: Duration,
    cpu_ticks: u64,
}

impl Startup {
    pub(crate) fn new(cpu_ticks: u64) -> Self {
        Self { progressed: Duration::ZERO, cpu_ticks }
    }

    /// Records the CPU time that the daemon has used so far.
    pub(crate) fn observe(&mut self, now: Duration, cpu_ticks: u64) {
        if cpu_ticks >= self.cpu_ticks + PROGRESS_TICKS {
            *self = Self { progressed: now, cpu_ticks };
        }
    }

    pub(crate) fn has_timed_out(&self, now: Duration) -> bool {
        now >= MAX_STARTUP_TIME.min(self.progressed + PROGRESS_TIMEOUT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns when the wait times out for a daemon that has used `cpu_ticks(second)` at each
    /// second.
    fn timeout(cpu_ticks: fn(u64) -> u64) -> Option<Duration> {
        let mut startup = Startup::new(cpu_ticks(0));
        (0..1_000).map(Duration::from_secs).find(|now| {
            startup.observe(*now, cpu_ticks(now.as_secs()));
            startup.has_timed_out(*now)
        })
    }

    #[test]
    fn only_real_work_extends_the_wait() {
        assert_eq!(timeout(|second| 5_000 + second), Some(PROGRESS_TIMEOUT));
        assert_eq!(timeout(|second| second.min(100) * 10), Some(Duration::from_secs(100) + PROGRESS_TIMEOUT));
        assert_eq!(timeout(|second| second * 10), Some(MAX_STARTUP_TIME));
    }
}
