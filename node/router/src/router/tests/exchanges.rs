//! Tests of HTTP/1 exchanges in which a replica does not simply read a request and then respond.

use super::*;

const CHUNKED_POST: &str = "POST / HTTP/1.1\nHost: a\nTransfer-Encoding: chunked\n\n";

async fn begin(bed: &TestRouter, listener: &TcpListener, request: &str) -> (RawConnection, RawConnection) {
    let client = bed.client(request).await;
    let mut replica = RawConnection::accept(listener).await;
    replica.head().await.unwrap();
    (client, replica)
}

#[tokio::test]
async fn a_request_body_continues_during_and_after_its_response() {
    let bed = TestRouter::new().await;
    let listener = bed.scripted_replica("").await;
    let (mut client, mut replica) = begin(&bed, &listener, CHUNKED_POST).await;
    replica.send("HTTP/1.1 200 OK\ntransfer-encoding: chunked\n\n").await;
    client.head().await.unwrap();
    for (chunk, data) in [("1\na\n", "a"), ("2\nbc\n", "bc"), ("0\n\n", "")] {
        replica.send(chunk).await;
        assert_eq!(client.chunk().await.unwrap(), data.as_bytes());
        client.send(chunk).await;
        assert_eq!(replica.chunk().await.unwrap(), data.as_bytes());
    }
}

#[tokio::test]
async fn a_connection_with_an_unfinished_request_is_not_reused() {
    let bed = TestRouter::new().await;
    let listener = bed.scripted_replica("").await;
    let (mut client, mut replica) = begin(&bed, &listener, CHUNKED_POST).await;
    replica.respond("413 Too Much", "no").await;
    assert!(client.receive().await.starts_with("HTTP/1.1 413 Too Much"));
    begin(&bed, &listener, GET).await;
    drop(client);
    assert_eq!(replica.line().await, None, "the truncated body gets no final chunk");
}

#[tokio::test]
async fn unsolicited_data_closes_the_connection_and_reaches_no_client() {
    let bed = TestRouter::new().await;
    let listener = bed.scripted_replica("").await;
    let extra = "HTTP/1.1 200 OK\ncontent-length: 6\n\nsecret";
    for (at_once, later) in [(extra, ""), ("", extra), (extra, "")] {
        let (mut client, mut replica) = begin(&bed, &listener, GET).await;
        replica.send(&format!("HTTP/1.1 200 OK\ncontent-length: 2\n\nok{at_once}")).await;
        assert!(client.receive().await.ends_with("\nok"));
        replica.send(later).await;
        assert_eq!(replica.line().await, None);
    }
}

#[tokio::test]
async fn large_bodies_arrive_whole_before_the_connection_closes() {
    let bed = TestRouter::new().await;
    bed.echo(1).await;
    bed.serve("web", &["http://a"], &[1]);
    let body: String = (0..500_000).map(|number| number.to_string()).collect();
    for body in [&body, "", &body] {
        let mut client = bed.client(&format!("PUT / HTTP/1.1\nHost: a\nConnection: close\nContent-Length: {}\n\n{body}", body.len())).await;
        assert!(client.receive().await.ends_with(&format!("\n\n{body}")));
        assert_eq!(client.line().await, None);
    }
}

#[tokio::test]
async fn the_client_receives_what_precedes_an_error_in_the_body() {
    let bed = TestRouter::new().await;
    let listener = bed.scripted_replica("").await;
    let (mut client, mut replica) = begin(&bed, &listener, GET).await;
    replica.send("HTTP/1.1 200 OK\ntransfer-encoding: chunked\n\n1\na\nnonsense\n").await;
    assert_eq!(status(&client.head().await.unwrap()), 200);
    assert_eq!([client.chunk().await, client.chunk().await], [Some(b"a".into()), None]);
}
