//! Tests the HTTP layer with raw, untrusted input, using stub endpoints.

use std::sync::Mutex;

use bytes::Bytes;
use tokio::io::AsyncReadExt as _;
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::*;

/// An operation that takes longer than this is considered hung.
const TEST_TIMEOUT: Duration = Duration::from_secs(30);
/// A delay that exceeds the header timeout.
const IDLE_TIME: Duration = Duration::from_millis(1200);
const PING: &[u8] = b"GET /ping HTTP/1.1\r\nHost: d\r\n\r\n";

/// Returns the client's end of a connection, and a channel with the `gone` token of each request.
fn connect() -> (UnixStream, mpsc::UnboundedReceiver<CancellationToken>) {
    let ((client, server), (calls, called)) = (UnixStream::pair().unwrap(), mpsc::unbounded_channel());
    let hangups = HangupWatcher::new().unwrap();
    let hung_up = hangups.watch(&server).unwrap();
    tokio::spawn(async move { hangups.run().await });
    tokio::spawn(serve_with(server, hung_up, move |request, gone| {
        drop(calls.send(gone.clone()));
        let path = request.uri().path().to_owned();
        endpoint(Call::new(request.into_parts(), Version::CURRENT, &path, Access::Full, gone))
    }));
    (client, called)
}

async fn endpoint(mut call: Call) -> ApiResult {
    match call.object.as_str() {
        "/json" => call.json::<serde_json::Value>().await.and_then(|value| reply::json(&value)),
        "/silent" => reply::stream(reply::JSON, futures::stream::pending()),
        "/never" => std::future::pending().await,
        "/attach" => {
            let upgrade = call.upgrade().unwrap();
            tokio::spawn(async move {
                let mut taken = TokioIo::new(upgrade.await.unwrap());
                let mut said = Vec::new();
                taken.read_to_end(&mut said).await.unwrap();
                taken.write_all(&said).await.unwrap();
                call.gone.cancelled().await;
            });
            reply::switching("tcp", reply::JSON)
        }
        _ => Ok(reply::full_body("text/plain", Bytes::from_static(b"pong"))),
    }
}

/// Reads until the received text ends with `end`.
async fn read_until(client: &mut UnixStream, end: &str) -> String {
    let mut heard = String::new();
    while !heard.ends_with(end) {
        heard.push(timeout(TEST_TIMEOUT, client.read_u8()).await.unwrap().unwrap_or_else(|error| panic!("{heard}: {error}")).into());
    }
    heard
}

#[tokio::test]
async fn malformed_huge_and_partial_requests_get_a_400_and_are_closed() {
    let post = |rest: &str| format!("POST /json HTTP/1.1\r\n{rest}");
    let requests = [
        "\x16\x03\x01\x02\x00\x01".to_owned(),
        "nonsense\r\n\r\n".to_owned(),
        "G".to_owned(),
        "GET /ping HTTP/1.1\r\nHost: d\r\n".to_owned(),
        format!("GET /{} HTTP/1.1\r\n\r\n", "x".repeat(70 << 10)),
        format!("GET /ping HTTP/1.1\r\nX: {}\r\n\r\n", "x".repeat(4 << 20)),
        format!("GET /?{} HTTP/1.1\r\n\r\n", "\"".repeat(30 << 10)),
        "\r\n".repeat(1 << 20) + "G",
        post("Content-Length: -1\r\n\r\n"),
        post("Content-Length: 1\r\nContent-Length: 2\r\n\r\n{}"),
        post("Content-Length: 9\r\n\r\n{"),
        post("Content-Length: 99999999999\r\n\r\n{"),
        post("Transfer-Encoding: chunked\r\n\r\nzz\r\n"),
        post("Transfer-Encoding: chunked\r\n\r\n5\r\n{"),
    ];
    let tries = requests.iter().flat_map(|request| [(request, false), (request, true)]).map(async |(request, closes)| {
        let mut client = connect().0;
        client.write_all(PING).await.unwrap();
        read_until(&mut client, "pong").await;
        // The server may close the connection before the whole request is written.
        drop(client.write_all(request.as_bytes()).await);
        if closes {
            drop(client.shutdown().await);
        }
        let mut heard = Vec::new();
        drop(timeout(TEST_TIMEOUT, client.read_to_end(&mut heard)).await.unwrap());
        assert!(heard.starts_with(b"HTTP/1.1 400 "), "{request:.60?}: {}", String::from_utf8_lossy(&heard));
    });
    futures::future::join_all(tries).await;
}

#[tokio::test]
async fn slow_headers_time_out() {
    let (mut hears, mut says) = connect().0.into_split();
    tokio::spawn(async move {
        while says.write_all(b"G").await.is_ok() {
            sleep(Duration::from_millis(100)).await;
        }
    });
    let mut heard = [0; 12];
    timeout(TEST_TIMEOUT, hears.read_exact(&mut heard)).await.unwrap().unwrap();
    assert_eq!(&heard, b"HTTP/1.1 400");
}

#[tokio::test]
async fn a_connection_may_be_idle_before_and_after_any_request() {
    let unread = b"POST /ping HTTP/1.1\r\nContent-Length: 2\r\n\r\n{}";
    let requests: [(&[u8], &str); 4] =
        [(b"", ""), (PING, "pong"), (unread, "pong"), (b"POST /json HTTP/1.1\r\nContent-Length: 2\r\n\r\n{}\r\n", "{}\n")];
    let tries = requests.map(async |(request, answer)| {
        let mut client = connect().0;
        client.write_all(request).await.unwrap();
        read_until(&mut client, answer).await;
        sleep(IDLE_TIME).await;
        client.write_all(PING).await.unwrap();
        assert!(read_until(&mut client, "pong").await.starts_with("HTTP/1.1 200 "));
    });
    futures::future::join_all(tries).await;
}

/// Go's client sends the headers and the body separately.
#[tokio::test]
async fn a_request_body_may_arrive_after_the_response() {
    let mut client = connect().0;
    client.write_all(b"POST /ping HTTP/1.1\r\nContent-Length: 2\r\n\r\n").await.unwrap();
    read_until(&mut client, "pong").await;
    client.write_all(&[b"{}", PING].concat()).await.unwrap();
    read_until(&mut client, "pong").await;
    client.write_all(b"nonsense\r\n\r\n").await.unwrap();
    read_until(&mut client, "\r\n\r\n").await;
    client.write_all(b"more").await.unwrap();
}

#[tokio::test]
async fn a_half_close_is_not_a_disconnect_but_a_close_is() {
    let attach = "POST /attach HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n";
    let requests = [("GET /never HTTP/1.1\r\n\r\n", "", ""), ("GET /silent HTTP/1.1\r\n\r\n", "\r\n\r\n", ""), (attach, "\r\n\r\n", "hi")];
    let tries = requests.map(async |(request, head, input)| {
        let (mut client, mut calls) = connect();
        client.write_all(request.as_bytes()).await.unwrap();
        read_until(&mut client, head).await;
        client.write_all(input.as_bytes()).await.unwrap();
        sleep(IDLE_TIME).await;
        client.shutdown().await.unwrap();
        assert_eq!(read_until(&mut client, input).await, input);
        let gone = calls.recv().await.unwrap();
        sleep(IDLE_TIME).await;
        assert!(!gone.is_cancelled(), "{request}");
        drop(client);
        timeout(TEST_TIMEOUT, gone.cancelled()).await.unwrap();
    });
    futures::future::join_all(tries).await;
}

#[tokio::test]
async fn a_waiting_request_does_not_block_the_readers_other_requests() {
    let (permit, begun) = (ClientLimits::default().try_acquire(Access::Read, String::new).unwrap(), Mutex::new(0));
    let waits = || {
        permit.throttle(async {
            *begun.lock().unwrap() += 1;
            std::future::pending::<()>().await;
        })
    };
    let mut waiting = Box::pin(futures::future::join_all([waits(), waits(), waits()]));
    assert!(futures::poll!(&mut waiting).is_pending());
    assert_eq!(*begun.lock().unwrap(), 2);
    tokio::select! {
        _ = waiting => unreachable!(),
        answered = timeout(TEST_TIMEOUT, permit.throttle(async {})) => answered.unwrap(),
    }
}
