//! The loops of a replicator. They are independent, so a slow transfer or an unreachable node delays no lease.

use std::time::Duration;

use cluster_fencing::{RENEWAL_INTERVAL, SNAPSHOT_INTERVAL};
use tokio::time::{Instant, timeout_at};

use super::Replicator;
use crate::ReplicatorError;

const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(2);
/// The free space of an owner's pool, which is more than its containers write in that interval.
const HEADROOM_BYTES: u64 = 2 << 30;

impl Replicator {
    /// Renews the leases, sends the snapshots and grows the pool, until the future is dropped.
    pub async fn run(&self) {
        tokio::join!(
            self.repeat(RENEWAL_INTERVAL, || self.contact_leader()),
            self.repeat(RENEWAL_INTERVAL, || self.contact_standby()),
            self.repeat(SNAPSHOT_INTERVAL, || self.replicate()),
            self.repeat(MAINTENANCE_INTERVAL, || self.maintain()),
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

    async fn repeat<F: Future<Output = Result<(), ReplicatorError>>>(&self, interval: Duration, step: impl Fn() -> F) {
        let (mut news, mut failure) = (self.news.subscribe(), None);
        loop {
            let next = Instant::now() + interval;
            let error = step().await.err();
            // A lasting failure is logged once, even if its figures change.
            let kind = error.as_ref().map(std::mem::discriminant);
            if let Some(error) = error.filter(|_| kind != failure) {
                tracing::warn!(%error, "the replication of a volume has failed, and will be retried");
            }
            failure = kind;
            let _ = timeout_at(next, news.changed()).await;
        }
    }
}
