//! Caches the fact that a request recently failed to reach a leader or a quorum, so that the next
//! request fails fast. When there is no quorum, this lets even a command that makes several
//! requests finish within about 2 s.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use cluster_raft::Leadership;

use super::Core;

/// How long a failure is cached. After that, requests use the full timeout again.
const CACHE_TTL: Duration = Duration::from_secs(3);
/// The timeout of a request while a failure is cached.
const SHORT_TIMEOUT: Duration = Duration::from_millis(100);

/// The time of the last failure to reach a leader or a quorum, and the leader and term at that
/// time.
#[derive(Default)]
pub(super) struct NoLeaderCache(Mutex<Option<(Leadership, Instant)>>);

impl NoLeaderCache {
    /// A cached failure is not renewed. Otherwise, a client that polls would keep the timeout short, and
    /// would never reach a leader that is merely slow.
    fn record(&self, leadership: Leadership, now: Instant) {
        if !self.has_failure(leadership, now) {
            *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some((leadership, now));
        }
    }

    fn has_failure(&self, leadership: Leadership, now: Instant) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).is_some_and(|(then, at)| then == leadership && now - at < CACHE_TTL)
    }
}

impl Core {
    /// Records that a request failed to reach a leader or a quorum.
    pub(crate) fn record_no_leader(&self) {
        self.vain.record(*self.raft.leadership().borrow(), Instant::now());
    }

    /// Clears the cached failure after a quorum or the leader has responded.
    pub(crate) fn clear_no_leader(&self) {
        *self.vain.0.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    /// Returns the timeout for reaching the leader. This is normally `full`. It is much shorter if
    /// an attempt failed recently and the leadership has not changed since.
    pub(crate) fn leader_timeout(&self, full: Duration) -> Duration {
        if self.vain.has_failure(*self.raft.leadership().borrow(), Instant::now()) { SHORT_TIMEOUT } else { full }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_expires_although_requests_keep_failing() {
        let (cache, leadership, start) = (NoLeaderCache::default(), Leadership::default(), Instant::now());
        let was_cached = [0, 1, 2, 3].map(|step| {
            let now = start + step * CACHE_TTL / 2;
            let was_cached = cache.has_failure(leadership, now);
            cache.record(leadership, now);
            was_cached
        });
        assert_eq!(was_cached, [false, true, false, true]);
    }
}
