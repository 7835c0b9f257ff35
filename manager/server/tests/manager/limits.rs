//! Tests that unauthenticated clients can use only limited resources of a manager, and do not
//! affect other clients.

use std::net::SocketAddr;

use cluster_api::tls;
use cluster_types::Role;
use futures::StreamExt as _;
use http_body_util::StreamBody;
use tokio::net::TcpStream;
use tonic::body::Body;
use tonic::{Code, Status};
use tower::ServiceExt as _;

use crate::agent::Agent;
use crate::testbed::{TestBed, WAIT_TIMEOUT};

async fn idle_connections(address: SocketAddr, count: usize) -> Vec<TcpStream> {
    let connections = futures::stream::iter(0..count).map(|_| TcpStream::connect(address)).buffer_unordered(64);
    connections.filter_map(|connection| std::future::ready(connection.ok())).collect().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_joins_despite_thousands_of_idle_connections() {
    let bed = TestBed::new().await;
    let silent = idle_connections(bed.address, 3_000).await;
    assert!(silent.len() > 2_000, "only {} connections", silent.len());
    let worker = bed.join("w1").await;
    let _agent = Agent::start("w1", "n", bed.channel(&worker));
    bed.until_ready("w1").await;
    drop(silent);
}

/// Sends a request whose body never ends, and returns the resulting status code.
async fn send_unfinished_request(channel: tonic::transport::Channel) -> Code {
    let begun = futures::stream::iter([Ok::<_, Status>(http_body::Frame::data(bytes::Bytes::from_static(&[0, 0, 0, 1, 0, 7])))]);
    let body = Body::new(StreamBody::new(begun.chain(futures::stream::pending())));
    let request = http::Request::post("http://manager/cluster.v1.Ca/Issue").header("content-type", "application/grpc");
    let answer = channel.oneshot(request.header("te", "trailers").body(body).unwrap()).await.unwrap();
    Status::from_header_map(answer.headers()).unwrap().code()
}

#[tokio::test(flavor = "multi_thread")]
async fn unfinished_requests_are_evicted_or_time_out_and_do_not_block_a_join() {
    let bed = TestBed::new().await;
    let token = bed.token(Role::Worker).await;
    let channel = tls::connect_pinned(&bed.address.to_string(), token.ca_digest).unwrap();
    let requests: Vec<_> = (0..200).map(|_| tokio::spawn(send_unfinished_request(channel.clone()))).collect();
    let mut ends = futures::stream::iter(requests).buffer_unordered(200);
    // Each address may have 64 requests at a time, and each further one evicts the oldest. Once
    // this many have ended, all requests have arrived.
    let sent_away: Vec<Code> = ends.by_ref().take(200 - 64).map(Result::unwrap).collect().await;
    assert!(sent_away.iter().all(|code| *code == Code::ResourceExhausted), "{sent_away:?}");
    bed.join("w1").await;
    let ends = tokio::time::timeout(WAIT_TIMEOUT, ends.map(Result::unwrap).collect::<Vec<Code>>()).await.unwrap();
    assert!(ends.iter().all(|code| [Code::ResourceExhausted, Code::DeadlineExceeded].contains(code)), "{ends:?}");
}
