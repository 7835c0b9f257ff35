//! Asks the managers on the node's behalf: one after the other until one answers, the leader before all others once one has named it.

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

/// How long one manager may take.
const PATIENCE: Duration = Duration::from_secs(5);

/// Leaders that are asked because another manager named them: two may each take the other for the leader.
const REDIRECTS: u32 = 3;

/// The answer of the first manager that gives one. A refusal is an answer; silence is not.
///
/// # Errors
/// The refusal, or that nobody answered, with each address and why.
pub(crate) async fn ask<T>(
    managers: &[String],
    credentials: &Credentials,
    call: impl Fn(Channel) -> BoxFuture<'static, Result<Response<T>, Status>> + Send + Sync,
) -> Result<T, ApiError> {
    let mut silent = Vec::new();
    let (mut left, mut leaders) = (VecDeque::from_iter(managers.iter().cloned()), REDIRECTS);
    while let Some(address) = left.pop_front() {
        let channel = cluster_api::tls::connect(&address, credentials).map_err(|error| ApiError::internal(error.to_string()))?;
        let answer = tokio::time::timeout(PATIENCE, call(channel)).await;
        match answer.unwrap_or_else(|_| Err(Status::unavailable(format!("no answer within {} s", PATIENCE.as_secs())))) {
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
    Err(ApiError::unavailable(format!("no manager answers ({})", silent.join("; "))))
}

/// A certificate, and its key.
pub(crate) type Issued = (pb::IssueResponse, String);

/// A certificate in the role that the node has now, for a new key. The key is returned with it and leaves this host never.
///
/// # Errors
/// As [`ask`].
pub(crate) async fn renew(managers: &[String], credentials: &Credentials) -> Result<Issued, ApiError> {
    let (key_pem, csr_pem) = cluster_manager::ca::generate_key_and_csr().map_err(|error| ApiError::internal(error.to_string()))?;
    let renewed = ask(managers, credentials, |channel| {
        let request = pb::RenewRequest { csr_pem: csr_pem.clone() };
        async move { CaClient::new(channel).renew(request).await }.boxed()
    });
    Ok((renewed.await?, key_pem))
}

/// A seat in the Raft group.
///
/// # Errors
/// As [`ask`].
pub(crate) async fn seat(managers: &[String], credentials: &Credentials, address: String) -> Result<pb::SeatResponse, ApiError> {
    ask(managers, credentials, |channel| {
        let request = pb::SeatRequest { address: address.clone() };
        async move { RaftClient::new(channel).seat(request).await }.boxed()
    })
    .await
}

/// Leaves the cluster for good.
///
/// # Errors
/// As [`ask`].
pub(crate) async fn leave(managers: &[String], credentials: &Credentials, force: bool) -> Result<(), ApiError> {
    let left = ask(managers, credentials, |channel| {
        async move { DispatcherClient::new(channel).leave(pb::LeaveClusterRequest { force }).await }.boxed()
    });
    left.await.map(|_| ())
}
