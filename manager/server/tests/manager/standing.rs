//! Tests that every manager limits or rejects the old certificates of demoted and removed managers,
//! regardless of the headers sent with them.

use cluster_api::caller::FORWARDED_HEADER;
use cluster_api::pb::ca_client::CaClient;
use cluster_api::pb::control_client::ControlClient;
use cluster_api::pb::raft_client::RaftClient;
use cluster_api::status::{ApiError, code};
use cluster_api::{Credentials, pb, tls};
use cluster_types::{NodeId, Role};
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use crate::members::{retry_until_leader, role, three_managers};
use crate::testbed::{TestBed, WAIT_TIMEOUT};

type Named = InterceptedService<Channel, Box<dyn FnMut(Request<()>) -> Result<Request<()>, Status> + Send>>;

/// Returns a channel that uses a node's credentials and claims to forward requests for another
/// caller.
fn channel_on_behalf_of(bed: &TestBed, credentials: &Credentials, named: &str) -> Named {
    let named: tonic::metadata::MetadataValue<_> = named.parse().unwrap();
    let name = move |mut request: Request<()>| {
        request.metadata_mut().insert(FORWARDED_HEADER, named.clone());
        Ok(request)
    };
    InterceptedService::new(bed.channel(credentials), Box::new(name))
}

async fn join_token(bed: &TestBed, credentials: &Credentials) -> Result<String, ApiError> {
    let request = pb::GetJoinTokenRequest { role: pb::Role::ManagerNode.into(), ..Default::default() };
    let answer = ControlClient::new(channel_on_behalf_of(bed, credentials, "operator")).get_join_token(request).await;
    answer.map(|answer| answer.into_inner().token).map_err(ApiError::from)
}

async fn renew(bed: &TestBed, credentials: &Credentials, named: Option<NodeId>) -> Result<pb::IssueResponse, ApiError> {
    let (_, csr_pem) = cluster_manager::ca::generate_key_and_csr().unwrap();
    let request = pb::RenewRequest { csr_pem };
    let answer = match named {
        Some(node) => CaClient::new(channel_on_behalf_of(bed, credentials, &format!("manager {node}"))).renew(request).await,
        None => CaClient::new(bed.channel(credentials)).renew(request).await,
    };
    answer.map(tonic::Response::into_inner).map_err(ApiError::from)
}

async fn vote(bed: &TestBed, credentials: &Credentials) -> Code {
    RaftClient::new(bed.channel(credentials)).vote(pb::RaftMessage::default()).await.unwrap_err().code()
}

/// Waits until `other` has applied everything that `first` has.
async fn until_caught_up(first: &TestBed, other: &TestBed) {
    let index = first.manager.raft().view().index();
    let waiting = async {
        while other.manager.raft().view().index() < index {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, waiting).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_demoted_or_removed_manager_loses_its_permissions_despite_its_certificate() {
    let [first, second, third] = three_managers().await;
    let (copy, other) = (third.credentials.clone(), second.credentials.identity().node);
    for bed in [&first, &second] {
        join_token(bed, &copy).await.unwrap();
        assert_eq!(vote(bed, &copy).await, Code::FailedPrecondition, "the caller is authorized, but the message is misaddressed");
    }
    let error = renew(&first, &copy, Some(other)).await.unwrap_err();
    assert_eq!(error.code, code::DENIED, "a node cannot get another node's certificate: {error}");

    retry_until_leader(async || first.control.clone().update_node(role("m3", pb::Role::WorkerNode)).await).await;
    first.until("m3 is no longer a raft member", async || first.node("m3").await.manager.is_none()).await;
    until_caught_up(&first, &second).await;
    for bed in [&first, &second] {
        let error = join_token(bed, &copy).await.unwrap_err();
        assert_eq!(error.code, code::DENIED, "{error}");
        assert_eq!(vote(bed, &copy).await, Code::PermissionDenied);
    }
    assert_eq!(renew(&first, &copy, None).await.unwrap().role(), pb::Role::WorkerNode);

    let remove = pb::RemoveNodeRequest { reference: "m3".into(), force: true, ..Default::default() };
    first.control.clone().remove_node(remove).await.unwrap();
    until_caught_up(&first, &second).await;
    for bed in [&first, &second] {
        for refused in [
            join_token(bed, &copy).await.unwrap_err(),
            renew(bed, &copy, None).await.unwrap_err(),
            renew(bed, &copy, Some(other)).await.unwrap_err(),
            ApiError::from(CaClient::new(bed.channel(&copy)).get_root(pb::GetRootRequest {}).await.unwrap_err()),
        ] {
            assert_eq!(refused.code, code::REMOVED, "{refused}");
        }
        assert_eq!(vote(bed, &copy).await, Code::PermissionDenied);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn open_streams_of_a_removed_manager_end() {
    let [first, second, third] = three_managers().await;
    let copy = third.credentials.clone();
    let mut streams = Vec::new();
    for bed in [&first, &second] {
        let mut control = ControlClient::new(channel_on_behalf_of(bed, &copy, "operator"));
        streams.push(control.watch(pb::WatchRequest::default()).await.unwrap().into_inner());
    }
    third.kill().await;
    let remove = pb::RemoveNodeRequest { reference: "m3".into(), force: true, ..Default::default() };
    retry_until_leader(async || first.control.clone().remove_node(remove.clone()).await).await;
    for mut stream in streams {
        let ending = async {
            loop {
                match stream.message().await {
                    Ok(Some(_)) => {}
                    ended => return ended.unwrap_err(),
                }
            }
        };
        let status = tokio::time::timeout(WAIT_TIMEOUT, ending).await.unwrap();
        assert_eq!(ApiError::from(&status).code, code::REMOVED, "{status}");
    }
}

/// Requests are evicted from the deduplication cache, but removed nodes stay recorded.
#[tokio::test(flavor = "multi_thread")]
async fn a_removed_node_cannot_rejoin_with_its_key_even_after_dedup_cache_eviction() {
    let bed = TestBed::new().await;
    let token = bed.token(Role::Worker).await;
    let (_, csr_pem) = cluster_manager::ca::generate_key_and_csr().unwrap();
    let description = Some((&crate::testbed::description("w1")).into());
    let request = pb::IssueRequest { token: token.to_string(), csr_pem, description, advertise_address: "127.0.0.1".into() };
    let mut ca = CaClient::new(tls::connect_pinned(&bed.address.to_string(), token.ca_digest).unwrap());
    let issued = ca.issue(request.clone()).await.unwrap().into_inner();
    let remove = pb::RemoveNodeRequest { reference: issued.node_id, ..Default::default() };
    bed.control.clone().remove_node(remove).await.unwrap();
    bed.fill_dedup_cache().await;
    let error = ApiError::from(ca.issue(request).await.unwrap_err());
    assert_eq!(error.code, code::DENIED, "{error}");
}
