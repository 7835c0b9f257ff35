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

impl Core {
    /// Records that a request failed to reach a leader or a quorum.
    pub(crate) fn record_no_leader(&self) {
        let now = (*self.raft.leadership().borrow(), Instant::now());
        *self.vain.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(now);
    }

    /// Clears the cached failure after a quorum has responded.
    pub(super) fn clear_no_leader(&self) {
        *self.vain.0.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    /// Returns the timeout for reaching the leader. This is normally `full`. It is much shorter if
    /// an attempt failed recently and the leadership has not changed since.
    pub(crate) fn leader_timeout(&self, full: Duration) -> Duration {
        let vain = *self.vain.0.lock().unwrap_or_else(PoisonError::into_inner);
        let leadership = *self.raft.leadership().borrow();
        match vain {
            Some((then, at)) if then == leadership && at.elapsed() < CACHE_TTL => SHORT_TIMEOUT,
            Some(_) | None => full,
        }
    }
}
