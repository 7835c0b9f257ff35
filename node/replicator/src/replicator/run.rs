//! The loops of a replicator. They are independent, so a slow transfer or an unreachable node delays no lease.

use std::sync::PoisonError;
use std::time::Duration;

use cluster_fencing::{RENEWAL_INTERVAL, SNAPSHOT_INTERVAL};
use cluster_snapshots::SnapshotError;
use tokio::time::{Instant, sleep, timeout_at};

use super::Replicator;
use crate::ReplicatorError;

const FIRST_RETRY_DELAY: Duration = Duration::from_millis(250);
const LASTING_FAILURE: Duration = Duration::from_secs(5);
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(2);
/// The free space of an owner's pool, which is more than its containers write in that interval.
const HEADROOM_BYTES: u64 = 2 << 30;
/// A pool with less free space that cannot grow counts as full.
const SCARCE_BYTES: u64 = 256 << 20;
const TRANSFER_LOOP: usize = 2;
/// The lag at which an owner has caught up, and how long it tries to get there.
const SMALL_LAG: Duration = Duration::from_millis(700);
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);
const CATCH_UP_POLL_INTERVAL: Duration = Duration::from_millis(100);

impl Replicator {
    /// Renews the leases, sends the snapshots and grows the pool, until the future is dropped.
    pub async fn run(&self) {
        tokio::join!(
            self.repeat(0, RENEWAL_INTERVAL, || self.contact_leader()),
            self.repeat(1, RENEWAL_INTERVAL, || self.contact_standby()),
            self.repeat(TRANSFER_LOOP, SNAPSHOT_INTERVAL, || self.replicate()),
            self.repeat(3, MAINTENANCE_INTERVAL, || self.maintain()),
        );
    }

    /// Has [`run`](Self::run) send snapshots without a pause, so that each is smaller than the last, until the lag is small.
    /// It gives up if the link is too slow for that.
    pub async fn catch_up(&self) {
        let deadline = Instant::now() + CATCH_UP_TIMEOUT;
        while self.lag().await.is_none_or(|lag| lag > SMALL_LAG) && Instant::now() < deadline {
            self.hurry();
            sleep(CATCH_UP_POLL_INTERVAL).await;
        }
    }

    /// Completes a change of the role that has failed or was interrupted, and grows an owner's pool.
    async fn maintain(&self) -> Result<(), ReplicatorError> {
        let pair = *self.record.borrow();
        self.follow(pair).await?;
        if !self.live.exists() {
            return Ok(());
        }
        let reserved = self.pool.reserve(HEADROOM_BYTES).await;
        let is_full = matches!(reserved, Err(SnapshotError::NoSpace { bytes, .. }) if bytes > HEADROOM_BYTES - SCARCE_BYTES);
        // Without transfers, the snapshots would keep deleted files forever. The live data matters more than a small transfer.
        let is_stalled = pair.standby.is_none() || self.failure_of(|number| number == TRANSFER_LOOP).is_some();
        if is_full
            && is_stalled
            && let Ok(mut set) = self.set.try_lock()
        {
            set.delete_snapshots().await?;
        }
        Ok(reserved?)
    }

    /// Returns why the replication has been failing for a while. Short failures are normal after a change of the record.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        self.failure_of(|_| true)
    }

    fn failure_of(&self, counts: impl Fn(usize) -> bool) -> Option<String> {
        let failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        failures
            .iter()
            .find(|(number, (since, _))| counts(**number) && since.elapsed() >= LASTING_FAILURE)
            .map(|(_, (_, error))| error.clone())
    }

    async fn repeat<F: Future<Output = Result<(), ReplicatorError>>>(&self, number: usize, interval: Duration, step: impl Fn() -> F) {
        let (mut news, mut failed_since) = (self.news.subscribe(), None::<Instant>);
        loop {
            let began = Instant::now();
            let error = step().await.err();
            failed_since = error.as_ref().map(|_| failed_since.unwrap_or(began));
            let wait =
                self.record_failure(number, failed_since.zip(error)).map_or(interval, |lasted| lasted.clamp(FIRST_RETRY_DELAY, interval));
            let _ = timeout_at(began + wait, news.changed()).await;
        }
    }

    /// Records the result of a step, and returns for how long it has been failing.
    fn record_failure(&self, number: usize, failure: Option<(Instant, ReplicatorError)>) -> Option<Duration> {
        let mut failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        let was_failing = failures.remove(&number).is_some();
        let (since, error) = failure?;
        if !was_failing {
            tracing::info!(%error, "the replication of a volume has failed, and will be retried");
        }
        failures.insert(number, (since, error.to_string()));
        Some(since.elapsed())
    }
}
