//! Sends the node's requests to the managers, trying each in turn until one responds. If a manager
//! redirects to the leader, the leader is tried next.

use std::collections::VecDeque;
use std::time::Duration;

use cluster_api::pb::ca_client::CaClient;
use cluster_api::pb::dispatcher_client::DispatcherClient;
use cluster_api::pb::raft_client::RaftClient;
use cluster_api::status::{self, ApiErrorKind};
use cluster_api::{ApiError, Credentials, pb};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use tonic::transport::Channel;
use tonic::{Response, Status};

/// The timeout of a request to one manager.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum number of redirects to a leader. Two managers may each consider the other the
/// leader.
const MAX_REDIRECTS: u32 = 3;

/// Calls the managers in turn and returns the first response. Skips managers that are unavailable,
/// time out or are not the leader.
///
/// # Errors
/// A manager rejects the request, or none responds. The latter error lists the failure of each
/// address.
pub(crate) async fn call_any<T>(
    managers: &[String],
    credentials: &Credentials,
    call: impl Fn(Channel) -> BoxFuture<'static, Result<Response<T>, Status>> + Send + Sync,
) -> Result<T, ApiError> {
    let mut silent = Vec::new();
    let (mut left, mut leaders) = (VecDeque::from_iter(managers.iter().cloned()), MAX_REDIRECTS);
    while let Some(address) = left.pop_front() {
        let channel = cluster_api::tls::connect(&address, credentials).map_err(|error| ApiError::internal(error.to_string()))?;
        let answer = tokio::time::timeout(REQUEST_TIMEOUT, call(channel)).await;
        match answer.unwrap_or_else(|_| Err(Status::unavailable(format!("no response within {} s", REQUEST_TIMEOUT.as_secs())))) {
            Ok(response) => return Ok(response.into_inner()),
            Err(status) => {
                if let Some(leader) = status::leader(&status).filter(|_| leaders > 0) {
                    leaders -= 1;
                    left.push_front(leader.to_owned());
                }
                let error = ApiError::from(&status);
                if !matches!(error.kind, ApiErrorKind::Unavailable | ApiErrorKind::Timeout) && !status::is_not_leader(&status) {
                    return Err(error);
                }
                silent.push(format!("{address}: {}", error.message));
            }
        }
    }
    Err(ApiError::unavailable(format!("no manager is reachable ({})", silent.join("; "))))
}

/// A certificate and its private key.
pub(crate) type IssuedCertificate = (pb::IssueResponse, String);

/// Generates a key and requests a certificate for the node's current role. The key is returned with
/// the certificate and never leaves this host.
///
/// # Errors
/// As for [`call_any`].
pub(crate) async fn renew(managers: &[String], credentials: &Credentials) -> Result<IssuedCertificate, ApiError> {
    let (key_pem, csr_pem) = cluster_manager::ca::generate_key_and_csr().map_err(|error| ApiError::internal(error.to_string()))?;
    let renewed = call_any(managers, credentials, |channel| {
        let request = pb::RenewRequest { csr_pem: csr_pem.clone() };
        async move { CaClient::new(channel).renew(request).await }.boxed()
    });
    Ok((renewed.await?, key_pem))
}

/// Requests membership in the Raft group.
///
/// # Errors
/// As for [`call_any`].
pub(crate) async fn join_raft(managers: &[String], credentials: &Credentials, address: String) -> Result<pb::SeatResponse, ApiError> {
    call_any(managers, credentials, |channel| {
        let request = pb::SeatRequest { address: address.clone() };
        async move { RaftClient::new(channel).seat(request).await }.boxed()
    })
    .await
}

/// Tells the leader this manager's new address.
///
/// # Errors
/// As for [`call_any`].
pub(crate) async fn move_manager(managers: &[String], credentials: &Credentials, address: String) -> Result<(), ApiError> {
    let moved = call_any(managers, credentials, |channel| {
        let request = pb::MoveManagerRequest { address: address.clone() };
        async move { DispatcherClient::new(channel).move_manager(request).await }.boxed()
    });
    moved.await.map(drop)
}

/// Removes this node from the cluster permanently, unless it has been removed already.
///
/// # Errors
/// As for [`call_any`].
pub(crate) async fn leave(managers: &[String], credentials: &Credentials, force: bool) -> Result<(), ApiError> {
    let left = call_any(managers, credentials, |channel| {
        async move { DispatcherClient::new(channel).leave(pb::LeaveClusterRequest { force }).await }.boxed()
    });
    match left.await {
        // An earlier attempt has succeeded without a response, or an operator has removed the node.
        Err(error) if error.code == status::code::REMOVED => Ok(()),
        left => left.map(drop),
    }
}
