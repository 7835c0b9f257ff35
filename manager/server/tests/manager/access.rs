//! Tests of access tokens: what each role allows from a host outside the cluster, and that a
//! removed or expired token allows nothing.

use std::time::Duration;

use cluster_api::pb::relay_request::What;
use cluster_api::status::{ApiError, code};
use cluster_api::{caller, pb, tls};
use cluster_types::{AccessToken, FormatVersion};
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use crate::agent::Agent;
use crate::testbed::{TestBed, WAIT_TIMEOUT, description, spec};

/// Returns a channel for a client that has only a token.
pub(crate) fn channel(bed: &TestBed, token: &str) -> Channel {
    let token: AccessToken = token.parse().unwrap();
    tls::connect_pinned(&bed.address.to_string(), token.ca_digest).unwrap()
}

pub(crate) async fn token(bed: &TestBed, name: &str, access: pb::Access, life: Option<Duration>) -> Result<String, Status> {
    let life_ms = life.map(|life| u64::try_from(life.as_millis()).unwrap());
    let request = pb::CreateTokenRequest { name: name.into(), access: access.into(), life_ms, request_id: name.into(), limits: None };
    Ok(bed.control.clone().create_token(request).await?.into_inner().text)
}

/// Returns a request that is authenticated with a token.
fn request_with_token<T>(token: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(caller::TOKEN_HEADER, token.parse().unwrap());
    request
}

fn control(bed: &TestBed, token: &str) -> pb::control_client::ControlClient<Channel> {
    pb::control_client::ControlClient::new(channel(bed, token))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_is_created_once_and_removing_it_closes_its_streams() {
    let bed = TestBed::new().await;
    let text = token(&bed, "ci", pb::Access::Read, None).await.unwrap();
    assert_eq!(token(&bed, "ci", pb::Access::Read, None).await.unwrap(), text, "a retry returns the same token");
    let again = pb::CreateTokenRequest { name: "ci".into(), ..Default::default() };
    assert_eq!(ApiError::from(bed.control.clone().create_token(again).await.unwrap_err()).code, code::NAME_TAKEN);

    let mut watch = control(&bed, &text).watch(request_with_token(&text, pb::WatchRequest::default())).await.unwrap().into_inner();
    bed.create("web", 1).await;
    watch.message().await.unwrap().unwrap();
    let remove = pb::RemoveNamedRequest { reference: "ci".into(), ..Default::default() };
    bed.control.clone().remove_token(remove).await.unwrap();
    let cut = async { while let Ok(Some(_)) = watch.message().await {} };
    tokio::time::timeout(WAIT_TIMEOUT, cut).await.unwrap();
    let refused = control(&bed, &text).list_nodes(request_with_token(&text, pb::ListNodesRequest::default())).await.unwrap_err();
    assert_eq!(ApiError::from(refused).code, code::TOKEN);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_expires() {
    let bed = TestBed::new().await;
    let text = token(&bed, "short", pb::Access::Operate, Some(Duration::from_millis(1_500))).await.unwrap();
    let nodes = async || control(&bed, &text).list_nodes(request_with_token(&text, pb::ListNodesRequest::default())).await;
    nodes().await.unwrap();
    tokio::time::sleep(Duration::from_millis(1_600)).await;
    assert_eq!(ApiError::from(nodes().await.unwrap_err()).code, code::TOKEN);
}

/// A container with host access would give the deploy role operator privileges.
#[tokio::test(flavor = "multi_thread")]
async fn the_deploy_role_gets_no_host_access() {
    let bed = TestBed::new().await;
    let (_, _agent) = Agent::with_tasks(&bed, 1).await;
    let text = token(&bed, "ci", pb::Access::Deploy, None).await.unwrap();
    let create =
        |spec: &pb::ServiceSpec| request_with_token(&text, pb::CreateServiceRequest { spec: Some(spec.clone()), ..Default::default() });
    let made = control(&bed, &text).create_service(create(&spec("plain", 1))).await.unwrap().into_inner().service.unwrap();
    assert_eq!(made.author.unwrap().by, "token ci");

    let mut reaching = spec("agent", 1);
    let container = reaching.task.as_mut().unwrap().container.as_mut().unwrap();
    let bind = pb::mount::Kind::Bind(pb::BindMount { source: "/etc".into() });
    container.mounts.push(pb::Mount { target: "/host".into(), read_only: true, kind: Some(bind), sharing: Vec::new() });
    let refusal = control(&bed, &text).create_service(create(&reaching)).await.unwrap_err();
    assert!(refusal.message().contains("the bind mount of /etc"), "{refusal}");

    // The operator may create the service. The token may then scale it, but make no other change.
    let request = pb::CreateServiceRequest { spec: Some(reaching.clone()), ..Default::default() };
    bed.control.clone().create_service(request).await.unwrap();
    let update = |spec: &pb::ServiceSpec| {
        request_with_token(&text, pb::UpdateServiceRequest { reference: "agent".into(), spec: Some(spec.clone()), ..Default::default() })
    };
    reaching.mode = Some(pb::service_spec::Mode::Replicas(2));
    control(&bed, &text).update_service(update(&reaching)).await.unwrap();
    reaching.task.as_mut().unwrap().container.as_mut().unwrap().image = "evil".into();
    assert_eq!(control(&bed, &text).update_service(update(&reaching)).await.unwrap_err().code(), Code::PermissionDenied);
    reaching.task.as_mut().unwrap().container.as_mut().unwrap().mounts.clear();
    assert_eq!(control(&bed, &text).update_service(update(&reaching)).await.unwrap_err().code(), Code::PermissionDenied);
    bed.until_running("agent", 2).await;
    // The token also cannot exec into the container or reach a host's daemon, which executes any
    // request.
    for what in [What::Exec(pb::Exec::default()), What::Talk(pb::Talk {}), What::Upgrade(pb::Upgrade::default())] {
        let relay_request =
            pb::ToNode { item: Some(pb::to_node::Item::Request(pb::RelayRequest { reference: "agent".into(), what: Some(what) })) };
        let refusal = control(&bed, &text).relay(request_with_token(&text, tokio_stream::once(relay_request))).await.unwrap_err();
        assert_eq!(refusal.code(), Code::PermissionDenied, "{refusal}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_node_cannot_join_and_changes_wait_while_one_is_connected() {
    let bed = TestBed::new().await;
    let described = |format| cluster_types::NodeDescription { format, ..description("w1") };
    let refusal = bed.join_as(&bed.token(cluster_types::Role::Worker).await, described(FormatVersion::OLDEST_PEER)).await.unwrap_err();
    assert_eq!(ApiError::from(refusal).code, code::OUTDATED);

    let channel = bed.channel(&bed.join("w1").await);
    let connect = async |format| {
        let hello = pb::Hello { description: Some((&described(format)).into()), value_key: vec![1; 32], ..Default::default() };
        let hello = tokio_stream::once(pb::AgentMessage { item: Some(pb::agent_message::Item::Hello(hello)) });
        pb::dispatcher_client::DispatcherClient::new(channel.clone())
            .session(futures::StreamExt::chain(hello, tokio_stream::pending()))
            .await
    };
    let refusal = connect(FormatVersion(20)).await.unwrap_err();
    assert!(refusal.message().contains("cluster node add"), "{refusal}");

    let is_stored = async |format: FormatVersion| bed.node("w1").await.description.unwrap().format == format.0;
    let older = connect(FormatVersion::OLDEST_PEER).await.unwrap();
    bed.until_ready("w1").await;
    bed.until("the format is stored", async || is_stored(FormatVersion::OLDEST_PEER).await).await;
    let error = ApiError::from(token(&bed, "ci", pb::Access::Read, None).await.unwrap_err());
    assert!(error.code == code::UPGRADING && error.message.starts_with("node w1 runs"), "{error}");

    drop(older);
    let _upgraded = connect(FormatVersion::CURRENT).await.unwrap();
    bed.until("the format is stored", async || is_stored(FormatVersion::CURRENT).await).await;
    token(&bed, "ci", pb::Access::Read, None).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limited_token_cannot_list_the_content_of_another_stack_in_its_own_repository() {
    let bed = TestBed::new().await;
    let limits = Some(pb::TokenLimits { stacks: vec!["staging".into()], ..Default::default() });
    let request = pb::CreateTokenRequest { name: "ci".into(), access: pb::Access::Deploy.into(), limits, ..Default::default() };
    let limited = bed.control.clone().create_token(request).await.unwrap().into_inner().text;
    let unlimited = token(&bed, "all", pb::Access::Deploy, None).await.unwrap();
    let publish = async |token: &str, stack: &str, digits: [&str; 2]| {
        let [digest, layer] = digits.map(|digit| format!("sha256:{}", digit.repeat(64)));
        let manifest = Some(pb::Manifest { size: 7, blobs: vec![pb::Blob { digest: layer, size: 1 }], ..Default::default() });
        let (repository, tags, stack) = (format!("{stack}/web"), vec!["1".to_owned()], stack.to_owned());
        let request = pb::PublishImageRequest { repository, tags, digest, manifest, stack, ..Default::default() };
        let mut images = pb::images_client::ImagesClient::new(channel(&bed, token));
        images.publish_image(request_with_token(token, request)).await.map_or_else(|status| status.code(), |_| Code::Ok)
    };
    assert_eq!(publish(&unlimited, "shop", ["1", "a"]).await, Code::Ok);
    for (digits, code) in [(["1", "b"], Code::FailedPrecondition), (["2", "a"], Code::FailedPrecondition), (["2", "b"], Code::Ok)] {
        assert_eq!(publish(&limited, "staging", digits).await, code, "{digits:?}");
    }
}
