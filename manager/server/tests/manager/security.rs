//! Authorization tests: every method against every kind of caller, tokens, removed nodes and forged
//! reports.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use cluster_api::caller::TOKEN_HEADER;
use cluster_api::callers::{CallerKind, TABLE, is_allowed};
use cluster_api::pb::agent_message::Item as Up;
use cluster_api::pb::ca_client::CaClient;
use cluster_api::pb::dispatcher_client::DispatcherClient;
use cluster_api::status::{ApiError, code};
use cluster_api::{Credentials, pb, tls};
use cluster_manager::ManagerConfig;
use cluster_types::{JoinToken, Role};
use http_body_util::BodyExt as _;
use tonic::body::Body;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tower::ServiceExt as _;

use crate::access;
use crate::agent::Agent;
use crate::testbed::{TestBed, description};

/// The size of a message with no fields.
const EMPTY: usize = 0;
/// A size that exceeds the limit of every method.
const TOO_LARGE: usize = 4 << 20;

/// Sends a message of `size` zero bytes to `path`, and returns the status code.
async fn call_method(channel: Channel, token: &str, path: &str, size: usize) -> Code {
    let mut message = vec![0; 5 + size];
    message[1..5].copy_from_slice(&u32::try_from(size).unwrap().to_be_bytes());
    let body = http_body_util::Full::new(bytes::Bytes::from(message));
    let mut request =
        http::Request::post(format!("http://manager{path}")).header("content-type", "application/grpc").header("te", "trailers");
    request = request.header(cluster_api::versions::FORMAT_HEADER, cluster_types::FormatVersion::CURRENT.0);
    if !token.is_empty() {
        request = request.header(TOKEN_HEADER, token);
    }
    let answer = channel.oneshot(request.body(Body::new(body)).unwrap()).await.unwrap();
    if let Some(status) = Status::from_header_map(answer.headers()) {
        return status.code();
    }
    let body = tokio::time::timeout(std::time::Duration::from_millis(300), answer.into_body().collect()).await;
    let trailers = body.ok().and_then(Result::ok).and_then(|body| body.trailers().cloned());
    trailers.and_then(|trailers| Status::from_header_map(&trailers)).map_or(Code::Ok, |status| status.code())
}

#[tokio::test(flavor = "multi_thread")]
async fn every_method_rejects_every_unauthorized_caller() {
    let bed = TestBed::new().await;
    let (worker, demoted, removed) = (bed.join("w1").await, former_manager(&bed, "m2").await, former_manager(&bed, "m3").await);
    let remove = pb::RemoveNodeRequest { reference: "m3".into(), force: true, ..Default::default() };
    bed.control.clone().remove_node(remove).await.unwrap();
    let pinned = tls::connect_pinned(&bed.address.to_string(), bed.credentials.root_digest()).unwrap();
    let mut callers = vec![
        (Some(CallerKind::Worker), bed.channel(&worker), String::new()),
        (Some(CallerKind::Worker), bed.channel(&demoted), String::new()),
        (Some(CallerKind::Manager), bed.channel(&bed.credentials), String::new()),
        (None, bed.channel(&removed), String::new()),
    ];
    for access in [pb::Access::Read, pb::Access::Deploy, pb::Access::Operate] {
        let token = access::token(&bed, &format!("t{}", access as i32), access, None).await.unwrap();
        callers.push((Some(cluster_types::AccessLevel::from(access).into()), access::channel(&bed, &token), token));
    }
    callers.push((Some(CallerKind::Anyone), pinned, String::new()));
    // Skip the services that are only available on a host's local socket or through the relay.
    let mut methods: Vec<_> =
        TABLE.iter().filter(|(path, _)| ![".Local/", ".Lock/", ".Builder/"].iter().any(|service| path.contains(service))).collect();
    // Call `Leave` last, because a node that has left cannot call anything.
    methods.sort_by_key(|(path, _)| path.ends_with("Dispatcher/Leave"));
    for (path, _) in methods {
        for (kind, channel, token) in &callers {
            let may = kind.is_some_and(|kind| is_allowed(path, kind));
            let refusal = if *kind == Some(CallerKind::Anyone) { Code::Unauthenticated } else { Code::PermissionDenied };
            let code = call_method(channel.clone(), token, path, TOO_LARGE).await;
            let expected = if may { [Code::ResourceExhausted, Code::OutOfRange] } else { [refusal; 2] };
            assert!(expected.contains(&code), "too large a message to {path} as {kind:?}: {code:?}");
            // Send the empty message last, because it may take effect, as it does for `Leave`.
            let code = call_method(channel.clone(), token, path, EMPTY).await;
            // These methods reject an empty message because it has no join token, even from an
            // allowed caller.
            let finds_fault = may && ["Ca/Issue", "Ca/Probe"].iter().any(|end| path.ends_with(end));
            assert!(finds_fault || (code == refusal) != may, "{path} as {kind:?}: {code:?}");
        }
    }
}

/// Returns the credentials of a manager that has since been demoted to a worker.
async fn former_manager(bed: &TestBed, hostname: &str) -> Credentials {
    let credentials = bed.join_with(&bed.token(Role::Manager).await, hostname).await.unwrap();
    bed.control.clone().update_node(crate::members::role(hostname, pb::Role::WorkerNode)).await.unwrap();
    credentials
}

#[tokio::test(flavor = "multi_thread")]
async fn join_tokens_are_validated_and_rotated() {
    let bed = TestBed::new().await;
    let token = bed.token(Role::Worker).await;
    for wrong in [JoinToken { secret: token.secret ^ 1, ..token.clone() }, JoinToken { role: Role::Manager, ..token.clone() }] {
        let error = ApiError::from(bed.join_with(&wrong, "w").await.unwrap_err());
        assert_eq!(error.code, code::TOKEN, "{error}");
    }
    let rotate = pb::GetJoinTokenRequest { role: pb::Role::WorkerNode.into(), rotate: true, ..Default::default() };
    let fresh: JoinToken = bed.control.clone().get_join_token(rotate).await.unwrap().into_inner().token.parse().unwrap();
    assert_eq!(ApiError::from(bed.join_with(&token, "w").await.unwrap_err()).code, code::TOKEN);
    assert_eq!(bed.join_with(&fresh, "w").await.unwrap().identity().role, Role::Worker);
    let nodes = bed.control.clone().list_nodes(pb::ListNodesRequest::default()).await.unwrap().into_inner().nodes;
    assert_eq!(nodes.len(), 2, "a rejected join leaves no node behind");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retried_join_creates_one_node() {
    let bed = TestBed::new().await;
    let token = bed.token(Role::Worker).await;
    let (_, csr_pem) = cluster_manager::ca::generate_key_and_csr().unwrap();
    let request = pb::IssueRequest {
        token: token.to_string(),
        csr_pem,
        description: Some((&description("w1")).into()),
        advertise_address: "127.0.0.1".into(),
    };
    let channel = tls::connect_pinned(&bed.address.to_string(), token.ca_digest).unwrap();
    let first = CaClient::new(channel.clone()).issue(request.clone()).await.unwrap().into_inner();
    let second = CaClient::new(channel.clone()).issue(request.clone()).await.unwrap().into_inner();
    assert_eq!(first.node_id, second.node_id);
    let remove = pb::RemoveNodeRequest { reference: first.node_id, ..Default::default() };
    bed.control.clone().remove_node(remove).await.unwrap();
    let error = ApiError::from(CaClient::new(channel).issue(request).await.unwrap_err());
    assert_eq!(error.code, code::DENIED, "a removed node does not come back with its key: {error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_node_is_disconnected_and_denied_access() {
    let bed = TestBed::new().await;
    let credentials = bed.join("w1").await;
    let agent = Agent::start("w1", "n", bed.channel(&credentials));
    bed.until_ready("w1").await;
    let remove = |force| pb::RemoveNodeRequest { reference: "w1".into(), force, ..Default::default() };
    let error = ApiError::from(bed.control.clone().remove_node(remove(false)).await.unwrap_err());
    assert_eq!(error.code, code::PRECONDITION, "it is up: {error}");
    bed.control.clone().remove_node(remove(true)).await.unwrap();
    drop(agent.ended().await);
    let again = Agent::start("w1", "n", bed.channel(&credentials)).ended().await;
    assert_eq!(again.code(), Code::PermissionDenied);
    let renew = CaClient::new(bed.channel(&credentials)).renew(pb::RenewRequest::default()).await.unwrap_err();
    assert_eq!(renew.code(), Code::PermissionDenied);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_cannot_report_the_status_of_another_nodes_task() {
    let bed = TestBed::new().await;
    let ((_, _agent), other) = (Agent::with_tasks(&bed, 1).await, bed.join("w2").await);
    let task = bed.tasks("web").await.remove(0);
    let status = pb::TaskStatus { state: pb::TaskState::Failed.into(), ..Default::default() };
    let forged = pb::Report { tasks: vec![pb::TaskReport { task: task.id.clone(), status: Some(status) }] };
    let hello = pb::Hello { nonce: "x".into(), boot_id: "y".into(), value_key: vec![1; 32], ..Default::default() };
    let (up, messages) = tokio::sync::mpsc::channel(4);
    for item in [Up::Hello(hello), Up::Report(forged)] {
        up.try_send(pb::AgentMessage { item: Some(item) }).unwrap();
    }
    let messages = tokio_stream::wrappers::ReceiverStream::new(messages);
    let mut down = DispatcherClient::new(bed.channel(&other)).session(messages).await.unwrap().into_inner();
    while !matches!(down.message().await.unwrap().unwrap().item, Some(pb::manager_message::Item::ReportsCommitted(1))) {}
    assert_eq!(bed.tasks("web").await[0].status.as_ref().unwrap().state(), pb::TaskState::Running);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_duplicate_agent_with_the_same_credentials_is_rejected() {
    let bed = TestBed::new().await;
    let credentials = bed.join("w1").await;
    let first = Agent::start("w1", "a", bed.channel(&credentials));
    bed.until_ready("w1").await;
    let _second = Agent::start("w1", "b", bed.channel(&credentials));
    assert_eq!(first.ended().await.code(), Code::Aborted, "a restarted agent replaces the previous one");
    let back = Agent::start("w1", "a", bed.channel(&credentials)).ended().await;
    assert_eq!(back.code(), Code::AlreadyExists);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_certificate_is_renewed_if_it_is_the_nodes_latest() {
    let config = ManagerConfig { certificate_lifetime: Duration::from_secs(1), ..ManagerConfig::default() };
    let bed = TestBed::with(config).await;
    let (old, lost) = (bed.join("w1").await, bed.join("w2").await);
    let until_ended = async |credentials: &Credentials| {
        // A certificate is valid until the end of its last second.
        let end = Duration::from_millis(credentials.identity().expires_at().0 + 1_000);
        tokio::time::sleep(end.saturating_sub(SystemTime::now().duration_since(UNIX_EPOCH).unwrap())).await;
    };
    until_ended(&lost).await;
    let ended = Agent::start("w1", "n", bed.channel(&old)).ended().await;
    assert_eq!(ended.code(), Code::Unauthenticated, "an expired certificate only allows renewal: {ended}");
    let new = bed.renew(&old).await.unwrap();
    let agent = Agent::start("w1", "n", bed.channel(&new));
    bed.until("the new one is known", async || {
        bed.view().node(new.identity().node).unwrap().status.certified == new.identity().expires_at()
    })
    .await;
    assert_eq!(
        bed.renew(&old).await.unwrap_err().code(),
        Code::PermissionDenied,
        "the old certificate may be a copy, because the node has a newer one"
    );
    drop(agent);
    until_ended(&new).await;
    assert!(bed.renew(&new).await.is_ok());
    let remove = pb::RemoveNodeRequest { reference: "w2".into(), force: true, ..Default::default() };
    bed.control.clone().remove_node(remove).await.unwrap();
    assert_eq!(bed.renew(&lost).await.unwrap_err().code(), Code::PermissionDenied);
}
