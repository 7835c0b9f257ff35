//! Detects when this process itself has stalled because it was starved of CPU, was stopped, or its
//! host was suspended. Heartbeats that were missed during a stall do not mean that nodes are down,
//! so the grace period of every node restarts after a stall.

use std::sync::Mutex;
use std::time::Duration;

use cluster_types::Timestamp;

use crate::clock::Clock;

/// The interval between ticks.
const TICK_INTERVAL: Duration = Duration::from_millis(500);
/// A gap between ticks longer than this counts as a stall.
const STALL_THRESHOLD: Duration = Duration::from_millis(1_200);

/// Tracks how long this leader has been running without a stall.
#[derive(Debug)]
pub(super) struct StallDetector(Mutex<UninterruptedSpan>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct UninterruptedSpan {
    since: Timestamp,
    last: Timestamp,
}

impl StallDetector {
    /// Starts tracking at the beginning of a term.
    pub(super) fn new(since: Timestamp) -> Self {
        Self(Mutex::new(UninterruptedSpan { since, last: since }))
    }

    /// Returns the time at which the last stall ended, or the start of the term if there was none.
    /// Call this before treating missed heartbeats as a node failure.
    pub(super) fn running_since(&self, now: Timestamp) -> Timestamp {
        let mut span = self.0.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        *span = span.at(now);
        span.since
    }

    /// Ticks until the future is dropped.
    pub(super) async fn tick(&self, clock: &dyn Clock) {
        loop {
            self.running_since(clock.now());
            cluster_async::tick(TICK_INTERVAL).await;
        }
    }
}

impl UninterruptedSpan {
    fn at(self, now: Timestamp) -> Self {
        let stalled = now.since(self.last) > STALL_THRESHOLD;
        if stalled {
            tracing::warn!(for_ms = now.since(self.last).as_millis(), "this manager was stalled; restarting the grace period of all nodes");
        }
        Self { since: if stalled { now } else { self.since }, last: now.max(self.last) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_stall_resets_the_running_since_time() {
        let listening = StallDetector::new(Timestamp(1_000));
        for now in [1_000, 1_300, 2_000, 1_900, 2_700] {
            assert_eq!(listening.running_since(Timestamp(now)), Timestamp(1_000), "at {now}");
        }
        assert_eq!(listening.running_since(Timestamp(7_700)), Timestamp(7_700));
        assert_eq!(listening.running_since(Timestamp(7_900)), Timestamp(7_700));
    }
}
