//! Tests that draining a replica or retiring the router does not disrupt clients.

use futures::{SinkExt as _, StreamExt as _};
use tokio_tungstenite::tungstenite::Message;

use super::*;

#[tokio::test]
async fn a_removed_replica_is_reported_as_draining_until_its_requests_finish() {
    let bed = TestRouter::new().await;
    let listener = bed.scripted_replica("").await;
    let mut client = bed.client(POST).await;
    let mut replica = RawConnection::accept(&listener).await;
    replica.receive().await;
    bed.echo(2).await;
    assert_eq!([&[2][..], &[1, 2], &[2]].map(|replicas| bed.serve("web", &["http://a"], replicas)), [1, 0, 1]);
    assert_eq!(header(&bed.get("a", "").await, "x-replica"), Some("2"));
    replica.send("HTTP/1.1 200 OK\ncontent-length: 2\n\no").await;
    client.head().await;
    assert_eq!(bed.serve("web", &["http://a"], &[2]), 1);
    replica.send("k").await;
    assert_eq!(client.bytes(2).await.unwrap(), b"ok");
    bed.until_drained().await;
    assert_eq!(replica.message().await, None, "no idle connection stays open to a drained replica");
}

#[tokio::test]
async fn server_sent_events_are_not_buffered_and_end_on_an_event_boundary() {
    let bed = TestRouter::new().await;
    let listener = bed.scripted_replica("compress").await;
    let mut client = bed.client("GET / HTTP/1.1\nHost: a\nAccept-Encoding: gzip\n\n").await;
    let mut replica = RawConnection::accept(&listener).await;
    replica.receive().await;
    replica.send("HTTP/1.1 200 OK\ncontent-type: text/event-stream\n\ndata: 1\n").await;
    client.head().await;
    assert_eq!(client.chunk().await.unwrap(), b"data: 1\r\n");
    bed.serve("web", &["http://a,drain=0"], &[2]);
    assert!(client.is_silent().await);
    replica.send("\n").await;
    assert_eq!([client.chunk().await.unwrap(), client.chunk().await.unwrap()], [&b"\r\n"[..], b""]);
    bed.until_drained().await;
}

#[tokio::test]
async fn a_websocket_lasts_until_the_drain_timeout_and_is_closed_with_1012() {
    let bed = TestRouter::new().await;
    let listener = bed.scripted_replica("").await;
    let accept = async { tokio_tungstenite::accept_async(RawConnection::accept(&listener).await.0).await };
    let ((mut client, _), mut replica) =
        tokio::try_join!(tokio_tungstenite::client_async("ws://a/", bed.client("").await.0), accept).unwrap();
    // The replica leaves and returns, as when its daemon restarts. Then it leaves with a long drain
    // timeout.
    for (route, replicas) in [("http://a,drain=0", [2]), ("http://a", [1]), ("http://a,drain=1h", [2])] {
        bed.serve("web", &[route], &replicas);
    }
    sleep(MOMENT).await;
    replica.send(Message::text("still")).await.unwrap();
    assert_eq!(client.next().await.unwrap().unwrap(), Message::text("still"));
    assert_eq!([[1], [2]].map(|replicas| bed.serve("web", &["http://a,drain=0"], &replicas)), [0, 1]);
    sleep(MOMENT).await;
    client.send(Message::text("last")).await.unwrap();
    assert!(matches!(client.next().await, Some(Ok(Message::Close(Some(frame)))) if u16::from(frame.code) == 1012));
    assert_eq!(replica.next().await.unwrap().unwrap(), Message::text("last"));
    drop((client, replica));
    bed.until_drained().await;
}

#[tokio::test]
async fn a_silent_websocket_counts_as_activity_but_not_as_a_waiting_request() {
    let bed = TestRouter::new().await;
    let listener = bed.scripted_replica("").await;
    let accept = async { tokio_tungstenite::accept_async(RawConnection::accept(&listener).await.0).await };
    let ends = tokio::try_join!(tokio_tungstenite::client_async("ws://a/", bed.client("").await.0), accept).unwrap();
    let load = || bed.router.loads(&["web".to_owned()])["web"];
    let before = load();
    sleep(MOMENT).await;
    assert_eq!((load().open, load().waited_us), (1, before.waited_us));
    drop(ends);
    until(|| load().open == 0).await;
}

#[tokio::test]
async fn a_retired_router_keeps_an_idle_connection_open_for_one_last_request() {
    let bed = TestRouter::new().await;
    bed.echo(1).await;
    bed.serve("web", &["http://a"], &[1]);
    let mut client = bed.client(GET).await;
    client.receive().await;
    bed.router.retired.cancel();
    assert!(client.is_silent().await);
    client.send(POST).await;
    let last = client.receive().await;
    assert_eq!((status(&last), header(&last, "connection")), (200, Some("close")));
    drop(client);
    timeout(TEST_TIMEOUT, bed.router.wait_until_drained()).await.unwrap();
}
