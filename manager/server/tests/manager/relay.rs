//! Tests of the relay: a client and a container's node meet at the manager that the client
//! contacted, and no other node can intercept the stream.

use cluster_api::pb;
use cluster_api::pb::dispatcher_client::DispatcherClient;
use cluster_api::pb::from_node::Item as Said;
use cluster_api::pb::to_node::Item as Asked;
use cluster_api::{ApiError, Credentials};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

use crate::agent::Agent;
use crate::testbed::{TestBed, WAIT_TIMEOUT};

type Answer = Result<Streaming<pb::FromNode>, Status>;

/// A client with an open relay request.
struct Caller {
    says: mpsc::Sender<pb::ToNode>,
    answer: tokio::task::JoinHandle<Answer>,
}

fn call(bed: &TestBed, reference: &str) -> Caller {
    let (says, said) = mpsc::channel(4);
    let relay_request =
        pb::RelayRequest { reference: reference.to_owned(), what: Some(pb::relay_request::What::Exec(pb::Exec::default())) };
    says.try_send(pb::ToNode { item: Some(Asked::Request(relay_request)) }).unwrap();
    let mut control = bed.control.clone();
    let answer = tokio::spawn(async move { control.relay(ReceiverStream::new(said)).await.map(tonic::Response::into_inner) });
    Caller { says, answer }
}

pub(crate) async fn next_connect_back_request(agent: &Agent) -> pb::ConnectBack {
    let connect_request = async {
        loop {
            if let Some(connect_request) = agent.told.lock().unwrap().connect_request.pop() {
                return connect_request;
            }
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, connect_request).await.unwrap()
}

/// Connects back as a node for a relay request, and sends the given messages.
pub(crate) async fn connect_back(bed: &TestBed, node: &Credentials, id: &str, words: &[Said]) -> Result<Streaming<pb::ToNode>, Status> {
    let first = Said::Request(id.to_owned());
    let messages: Vec<_> = std::iter::once(&first).chain(words).map(|item| pb::FromNode { item: Some(item.clone()), takes: 9 }).collect();
    // Keep the stream open, as a real node does.
    let said = futures::StreamExt::chain(tokio_stream::iter(messages), tokio_stream::pending());
    DispatcherClient::new(bed.channel(node)).serve(said).await.map(tonic::Response::into_inner)
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_and_disconnects_are_relayed_between_client_and_node() {
    let bed = TestBed::new().await;
    let (own, agent) = Agent::with_tasks(&bed, 1).await;
    let caller = call(&bed, "web");
    let connect_request = next_connect_back_request(&agent).await;
    assert_eq!(connect_request.manager, bed.address.to_string());
    let mut heard = connect_back(&bed, &own, &connect_request.id, &[Said::Output(b"hello".as_slice().into())]).await.unwrap();
    let mut answer = caller.answer.await.unwrap().unwrap();
    let first = answer.message().await.unwrap().unwrap();
    let Some(Said::Reached(reached)) = first.item else { panic!("the first message does not identify the target") };
    assert_eq!((reached.task_name.as_str(), reached.node_hostname.as_str(), first.takes), ("web.1", "w1", 9));
    assert_eq!(answer.message().await.unwrap().unwrap().item, Some(Said::Output(b"hello".as_slice().into())));
    caller.says.send(pb::ToNode { item: Some(Asked::Input(b"you".as_slice().into())) }).await.unwrap();
    assert_eq!(heard.message().await.unwrap().unwrap().item, Some(Asked::Input(b"you".as_slice().into())));
    drop((answer, caller.says));
    assert!(!matches!(heard.message().await, Ok(Some(_))), "the caller is gone");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_requested_node_may_connect_back() {
    let bed = TestBed::new().await;
    let ((own, agent), other) = (Agent::with_tasks(&bed, 1).await, bed.join("w2").await);
    assert_eq!(connect_back(&bed, &own, "guessed", &[]).await.unwrap_err().code(), Code::NotFound);
    let caller = call(&bed, "web.1");
    let connect_request = next_connect_back_request(&agent).await;
    drop(connect_back(&bed, &other, &connect_request.id, &[Said::Output(b"trust me".as_slice().into())]).await);
    assert_eq!(caller.answer.await.unwrap().unwrap_err().code(), Code::PermissionDenied);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreachable_target_is_reported_immediately() {
    let bed = TestBed::new().await;
    let (_, agent) = Agent::with_tasks(&bed, 1).await;
    let refused = ApiError::from(call(&bed, "wbe").answer.await.unwrap().unwrap_err());
    assert_eq!(refused.message, "no service or task has the id or name `wbe`");
    agent.kill();
    bed.until_state("w1", pb::NodeState::NodeDisconnected).await;
    let refused = ApiError::from(call(&bed, "web").answer.await.unwrap().unwrap_err());
    assert_eq!(refused.message, "web.1 runs on w1, which is not connected");
    bed.scale("web", 0).await;
    bed.until("web has no containers", async || {
        let refused = ApiError::from(call(&bed, "web").answer.await.unwrap().unwrap_err());
        refused.message == "web has no running container" && refused.hint.as_deref() == Some("see why: cluster service ps web")
    })
    .await;
}
