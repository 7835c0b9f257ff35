//! The loops of a replicator. They are independent, so a slow transfer or an unreachable node delays no lease.

use std::sync::PoisonError;
use std::time::Duration;

use cluster_fencing::{RENEWAL_INTERVAL, SNAPSHOT_INTERVAL};
use tokio::time::{Instant, timeout_at};

use super::Replicator;
use crate::ReplicatorError;

const FIRST_RETRY_DELAY: Duration = Duration::from_millis(250);
const LASTING_FAILURE: Duration = Duration::from_secs(5);
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(2);
/// The free space of an owner's pool, which is more than its containers write in that interval.
const HEADROOM_BYTES: u64 = 2 << 30;

impl Replicator {
    /// Renews the leases, sends the snapshots and grows the pool, until the future is dropped.
    pub async fn run(&self) {
        tokio::join!(
            self.repeat(0, RENEWAL_INTERVAL, || self.contact_leader()),
            self.repeat(1, RENEWAL_INTERVAL, || self.contact_standby()),
            self.repeat(2, SNAPSHOT_INTERVAL, || self.replicate()),
            self.repeat(3, MAINTENANCE_INTERVAL, || self.maintain()),
        );
    }

    /// Completes a change of the role that has failed or was interrupted, and grows an owner's pool.
    async fn maintain(&self) -> Result<(), ReplicatorError> {
        let pair = *self.record.borrow();
        self.follow(pair).await?;
        if self.live.exists() {
            self.pool.reserve(HEADROOM_BYTES).await?;
        }
        Ok(())
    }

    /// Returns why the replication has been failing for a while. Short failures are normal after a change of the record.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        let failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        failures.values().find(|(since, _)| since.elapsed() >= LASTING_FAILURE).map(|(_, error)| error.clone())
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
