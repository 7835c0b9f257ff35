//! The requests for leases, and the standby's reports.

use std::time::Duration;

use cluster_fencing::{Grant, LeaseRequest};
use cluster_types::NodeId;
use tokio::time::{timeout, timeout_at};

use super::Replicator;
use crate::ReplicatorError;

/// A request that hangs leaves time for another one before the lease ends.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);
/// How long an owner that has just started waits for the comparison with its standby, which may be down.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(3);

impl Replicator {
    /// Asks the leader for a lease on the owner, and reports to it on the standby.
    ///
    /// # Errors
    /// The permit cannot be enforced.
    pub async fn contact_leader(&self) -> Result<(), ReplicatorError> {
        let messages =
            self.update(|state, now| (state.saved.replica.lease_request(now), state.saved.replica.report(state.copy.as_ref(), now)));
        match messages.await? {
            (Some(request), _) => self.renew(self.environment.ask_leader(request)).await,
            (None, Some(report)) => timeout(REQUEST_TIMEOUT, self.environment.report(report)).await.or(Ok(())),
            (None, None) => Ok(()),
        }
    }

    /// Asks the standby for a lease, if this is the owner.
    ///
    /// # Errors
    /// The permit cannot be enforced.
    pub async fn contact_standby(&self) -> Result<(), ReplicatorError> {
        match self.update(|state, now| state.saved.replica.pair().standby.zip(state.saved.replica.lease_request(now))).await? {
            Some((standby, request)) => self.renew(self.environment.ask_standby(standby, request)).await,
            None => Ok(()),
        }
    }

    /// Handles the request of the node `from` on the standby.
    pub async fn grant_lease(&self, from: NodeId, request: &LeaseRequest) -> Option<Grant> {
        self.update(|state, now| state.saved.replica.grant_lease(from, request, now)).await.ok()?
    }

    async fn is_outdated(&self) -> bool {
        let mut comparison = self.is_outdated.subscribe();
        let _ = timeout_at(self.opened + COMPARISON_TIMEOUT, comparison.wait_for(Option::is_some)).await;
        *self.is_outdated.borrow() == Some(true)
    }

    /// An owner that has lost its data asks for no lease, so that the standby takes over. Neither does one with outdated
    /// data, unless it may be writing already.
    async fn renew(&self, response: impl Future<Output = Option<Grant>>) -> Result<(), ReplicatorError> {
        if !self.live.exists() {
            return Err(ReplicatorError::DataMissing);
        }
        if !self.may_write().await && self.is_outdated().await {
            return Err(ReplicatorError::DataOutdated);
        }
        match timeout(REQUEST_TIMEOUT, response).await {
            Ok(Some(grant)) => self.update(|state, now| state.saved.replica.accept_lease(grant, now)).await,
            Ok(None) | Err(_) => Ok(()),
        }
    }
}
