//! Requests address block leases from the managers, for this host's standalone containers in
//! cluster networks.

use std::sync::{Arc, Weak};

use cluster_api::pb::dispatcher_client::DispatcherClient;
use cluster_api::{ApiError, ApiErrorKind, Credentials, pb};
use cluster_standalone::{BlockLeaseClient, StandaloneEngine, StandaloneError};
use cluster_types::{LeasedNames, NetworkId};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use tokio_util::task::AbortOnDropHandle;

use crate::managers;
use crate::membership::Membership;

struct ManagerLeaseClient(Weak<Membership>);

/// Maintains the leases of the standalone containers until the returned handle is dropped.
pub fn start(membership: &Arc<Membership>, plain: Arc<StandaloneEngine>) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(cluster_async::spawn(plain.maintain_leases(Arc::new(ManagerLeaseClient(Arc::downgrade(membership))))))
}

impl ManagerLeaseClient {
    /// Returns the manager addresses and this node's credentials, or `None` if the host is not in a
    /// cluster.
    async fn connection_info(&self) -> Option<(Vec<String>, Credentials)> {
        let membership = self.0.upgrade()?;
        let member = membership.member.lock().await;
        member.as_ref().map(|member| (member.managers(), member.credentials.clone()))
    }
}

impl BlockLeaseClient for ManagerLeaseClient {
    fn acquire<'a>(&'a self, network: &'a str, lease_id: u64) -> BoxFuture<'a, Result<(), StandaloneError>> {
        Box::pin(async move {
            let (managers, credentials) =
                self.connection_info().await.ok_or_else(|| StandaloneError::Missing(format!("network {network} not found")))?;
            let leased = managers::call_any(&managers, &credentials, |channel| {
                let request = pb::LeaseBlockRequest { network: network.to_owned(), loan: lease_id };
                async move { DispatcherClient::new(channel).borrow(request).await }.boxed()
            });
            leased.await.map(drop).map_err(|error| lease_error(network, error))
        })
    }

    fn release<'a>(&'a self, lease_ids: &'a [u64]) -> BoxFuture<'a, Result<(), StandaloneError>> {
        Box::pin(async move {
            let Some((managers, credentials)) = self.connection_info().await else { return Ok(()) };
            let taken = managers::call_any(&managers, &credentials, |channel| {
                let request = pb::ReleaseBlocksRequest { loans: lease_ids.to_vec() };
                async move { DispatcherClient::new(channel).give_back(request).await }.boxed()
            });
            taken.await.map(drop).map_err(|error| StandaloneError::Failed(error.message))
        })
    }

    fn publish_names<'a>(&'a self, network: NetworkId, names: &'a LeasedNames) -> BoxFuture<'a, Result<(), StandaloneError>> {
        Box::pin(async move {
            let Some((managers, credentials)) = self.connection_info().await else { return Ok(()) };
            let told = managers::call_any(&managers, &credentials, |channel| {
                let request = pb::SetLeasedNamesRequest { network: network.to_string(), names: names.iter().map(Into::into).collect() };
                async move { DispatcherClient::new(channel).tell_names(request).await }.boxed()
            });
            told.await.map(drop).map_err(|error| StandaloneError::Failed(error.message))
        })
    }
}

fn lease_error(network: &str, error: ApiError) -> StandaloneError {
    let words = [error.message].into_iter().chain(error.hint).collect::<Vec<_>>().join(": ");
    if error.kind == ApiErrorKind::NotFound {
        StandaloneError::Missing(words)
    } else if error.kind == ApiErrorKind::Precondition {
        StandaloneError::Forbidden(words)
    } else {
        StandaloneError::Failed(format!("Could not attach to network {network}, which is not a local network of this host: {words}"))
    }
}
