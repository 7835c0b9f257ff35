//! Tests with slow, numerous and half-closed clients, and with TLS and HTTP/2.

use cluster_types::NamedId;
use rustls::pki_types::ServerName;

use super::*;
use crate::control_socket::CertificateBundle;

#[tokio::test]
async fn a_slow_client_times_out_and_an_idle_one_does_not() {
    let bed = TestRouter::with(Limits { head: 5 * MOMENT, body: 5 * MOMENT, ..Limits::default() }).await;
    bed.echo(1).await;
    bed.serve("web", &["http://a"], &[1]);
    let mut resting = bed.client(GET).await;
    resting.receive().await;
    for (begun, end) in [("GET / HTTP/1.1\nA: ", None), ("POST / HTTP/1.1\nHost: a\nContent-Length: 600\n\n", Some(408))] {
        let mut client = bed.client(begun).await;
        let drip = async {
            while client.is_silent().await {
                client.send("x").await;
            }
        };
        timeout(TEST_TIMEOUT, drip).await.unwrap();
        assert_eq!(client.message().await.as_deref().map(status), end);
    }
    assert_eq!(bed.client("").await.message().await, None);
    resting.send(GET).await;
    assert_eq!(status(&resting.receive().await), 200);
}

#[tokio::test]
async fn connections_are_limited_per_address_and_time_out_when_idle() {
    let bed = TestRouter::with(Limits { per_address: 3, idle: 10 * MOMENT, ..Limits::default() }).await;
    let mut clients = Vec::new();
    for _ in 0..3 {
        clients.push(bed.client(GET).await);
    }
    assert_eq!(bed.client(GET).await.message().await, None);
    until(|| bed.router.crowd.is_empty()).await;
    assert_eq!(status(&bed.get("a", "").await), 404);
}

#[tokio::test]
async fn a_client_that_does_not_read_applies_backpressure_and_times_out() {
    let bed = TestRouter::with(Limits { stall: MOMENT, ..Limits::default() }).await;
    let listener = bed.scripted_replica("").await;
    let _client = bed.client(GET).await;
    let mut replica = RawConnection::accept(&listener).await;
    replica.receive().await;
    replica.send("HTTP/1.1 200 OK\n\n").await;
    let sent = timeout(TEST_TIMEOUT, tokio::io::copy(&mut tokio::io::repeat(0).take(100 << 20), &mut replica.0)).await.unwrap();
    assert!(sent.is_err(), "the router buffered 100 MB");
}

#[tokio::test]
async fn a_half_closed_client_still_gets_its_response() {
    let bed = TestRouter::new().await;
    let listener = bed.scripted_replica("").await;
    let mut client = bed.client(POST).await;
    client.0.shutdown().await.unwrap();
    let mut replica = RawConnection::accept(&listener).await;
    assert!(replica.receive().await.ends_with("ok") && replica.is_silent().await);
    replica.respond("200 OK", "late").await;
    assert!(client.receive().await.ends_with("late") && client.message().await.is_none());
}

#[tokio::test]
async fn the_100_continue_response_is_sent_only_once_a_replica_is_available() {
    let bed = TestRouter::new().await;
    bed.serve("web", &["http://a"], &[]);
    let mut client = bed.client("POST / HTTP/1.1\nHost: a\nExpect: 100-continue\nContent-Length: 3000000\n\n").await;
    assert!(client.is_silent().await);
    bed.echo(1).await;
    bed.serve("web", &["http://a"], &[1]);
    assert_eq!(status(&client.receive().await), 100);
    client.send(&"x".repeat(3_000_000)).await;
    assert!(client.receive().await.len() > 3_000_000);
}

#[tokio::test]
async fn a_name_is_served_over_tls_when_it_has_a_certificate() {
    let bed = TestRouter::new().await;
    let listener = bed.listen(1).await;
    bed.serve("web", &["https://a.b.x", "http://*"], &[1]);
    let made = rcgen::generate_simple_self_signed(["*.b.x".to_owned()]).unwrap();
    let mut roots = rustls::RootCertStore::empty();
    roots.add(made.cert.der().clone()).unwrap();
    let mut config = rustls::ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
    config.alpn_protocols = vec!["h2".into()];
    let tls = tokio_rustls::TlsConnector::from(Arc::new(config));
    let connect = async || tls.connect(ServerName::try_from("a.b.x").unwrap(), TcpStream::connect(bed.secure).await.unwrap()).await;
    assert!(connect().await.unwrap_err().to_string().contains("UnrecognisedName"));
    assert_eq!(status(&bed.get("a.b.x", "").await), 503);
    let bundle = CertificateBundle { key: (NamedId::from_bits(1), 1), pem: made.cert.pem() + &made.signing_key.serialize_pem() };
    bed.router.certificates.apply(&SyncUpdate { put: vec![Arc::new(bundle)], ..SyncUpdate::default() });
    assert_eq!(header(&bed.get("a.b.x/c?d", "").await, "location"), Some("https://a.b.x/c?d"));

    let (mut client, driver) = h2::client::handshake(connect().await.unwrap()).await.unwrap();
    tokio::spawn(driver);
    let request = http::Request::post("https://a.b.x/").header("cookie", "a=1").header("cookie", "b=2");
    let (answer, mut upload) = client.send_request(request.body(()).unwrap(), false).unwrap();
    let mut replica = RawConnection::accept(&listener).await;
    let head = replica.head().await.unwrap();
    assert_eq!(["host", "cookie", "x-forwarded-proto"].map(|name| header(&head, name).unwrap()), ["a.b.x", "a=1; b=2", "https"]);
    // An early response does not end the upload.
    replica.respond("202 OK", "").await;
    assert_eq!(answer.await.unwrap().status(), 202);
    upload.send_data("rest".into(), true).unwrap();
    assert_eq!(replica.chunk().await.unwrap(), b"rest");

    let flood = http::Request::get("https://a.b.x/").header("a", "b".repeat(70_000));
    let (answer, _) = client.send_request(flood.body(()).unwrap(), true).unwrap();
    assert!(answer.await.ok().is_none_or(|answer| answer.status() == 431));
}

#[tokio::test]
async fn each_http_2_request_takes_a_permit_and_head_gets_no_body() {
    let bed = TestRouter::with(Limits { per_address: 2, ..Limits::default() }).await;
    let _listener = bed.scripted_replica("").await;
    let (mut client, driver) = h2::client::handshake(bed.client("").await.0).await.unwrap();
    tokio::spawn(driver);
    let [_open, (refused, _)] = [(); 2].map(|()| client.send_request(http::Request::head("http://a/").body(()).unwrap(), true).unwrap());
    let mut refused = refused.await.unwrap();
    assert!(refused.status() == 429 && refused.body_mut().data().await.is_none());
}

#[tokio::test]
async fn an_http_2_upload_is_not_reset_right_after_an_early_response() {
    let bed = TestRouter::new().await;
    let _listener = bed.scripted_replica("deny=127.0.0.1").await;
    let (mut client, driver) = h2::client::handshake(bed.client("").await.0).await.unwrap();
    tokio::spawn(driver);
    for (url, expected) in [("http://a/", 403), ("http://unknown/", 404)] {
        let (answer, mut upload) = client.send_request(http::Request::post(url).body(()).unwrap(), false).unwrap();
        assert_eq!(answer.await.unwrap().status(), expected);
        // A reset would arrive before the response to a later request.
        client.send_request(http::Request::get(url).body(()).unwrap(), true).unwrap().0.await.unwrap();
        assert!(upload.poll_reset(&mut std::task::Context::from_waker(std::task::Waker::noop())).is_pending());
        upload.send_data("late".into(), true).unwrap();
    }
}

#[tokio::test]
async fn a_connection_resumes_correctly_after_each_idle_period() {
    let bed = TestRouter::with(Limits { head: 30 * MOMENT, ..Limits::default() }).await;
    let (listener, rest) = (bed.scripted_replica("").await, || sleep(9 * MOMENT));
    let mut client = bed.client(GET).await;
    let mut replica = RawConnection::accept(&listener).await;
    replica.receive().await;
    replica.respond("200 OK", "").await;
    client.receive().await;
    rest().await;
    // A partial request is left in the buffer.
    client.send(&format!("{GET}PUT /sec")).await;
    replica.receive().await;
    replica.respond("200 OK", "").await;
    client.receive().await;
    rest().await;
    client.send(&format!("ond HTTP/1.1\nHost: a\nContent-Length: {}\n\n", GET.len() + 3)).await;
    assert!(replica.head().await.unwrap().starts_with("PUT /second "));
    // A body that arrives after its response is not parsed as a request.
    replica.respond("202 OK", "").await;
    client.receive().await;
    rest().await;
    client.send(GET).await;
    assert_eq!(replica.receive().await, GET);
}

#[tokio::test]
async fn the_timeout_for_a_head_does_not_end_an_upload_that_was_answered_early() {
    let bed = TestRouter::with(Limits { head: 10 * MOMENT, ..Limits::default() }).await;
    let listener = bed.scripted_replica("").await;
    let mut client = bed.client("PUT / HTTP/1.1\nHost: a\nTransfer-Encoding: chunked\n\n").await;
    let mut replica = RawConnection::accept(&listener).await;
    replica.head().await.unwrap();
    replica.respond("202 OK", "").await;
    client.receive().await;
    for _ in 0..5 {
        client.send("1\na\n").await;
        assert_eq!(replica.chunk().await, Some(b"a".into()));
        sleep(4 * MOMENT).await;
    }
    // The next head must still arrive in time.
    client.send("0\n\nGET /").await;
    assert_eq!(client.line().await, None);
}

#[tokio::test]
async fn thousands_of_idle_connections_do_not_block_new_clients() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap();
    let (bed, mut clients) = (TestRouter::new().await, Vec::new());
    bed.echo(1).await;
    bed.serve("web", &["http://a"], &[1]);
    for _ in 0..2_000 {
        let mut client = bed.client(GET).await;
        assert_eq!(status(&client.receive().await), 200);
        clients.push(client);
    }
    for mut client in clients {
        client.send(GET).await;
        assert_eq!(status(&client.receive().await), 200);
    }
    until(|| bed.router.crowd.is_empty()).await;
}

#[tokio::test]
async fn a_truncated_http_2_body_is_never_forwarded_as_complete() {
    let bed = TestRouter::new().await;
    let listener = bed.scripted_replica("").await;
    let (mut client, driver) = h2::client::handshake(bed.client("").await.0).await.unwrap();
    tokio::spawn(driver);
    let (_answer, mut upload) = client.send_request(http::Request::post("http://a/").body(()).unwrap(), false).unwrap();
    upload.send_data("half".into(), false).unwrap();
    let mut replica = RawConnection::accept(&listener).await;
    replica.head().await.unwrap();
    assert_eq!(replica.chunk().await.unwrap(), b"half");
    upload.send_reset(h2::Reason::NO_ERROR);
    assert_eq!(replica.chunk().await, None);

    bed.serve("web", &["http://a,protocol=h2c"], &[1]);
    let mut client = bed.client(GET).await;
    let mut replica = h2::server::handshake(RawConnection::accept(&listener).await.0).await.unwrap();
    let (_, mut answer) = replica.accept().await.unwrap().unwrap();
    tokio::spawn(async move { replica.accept().await.map(drop) });
    let mut body = answer.send_response(http::Response::new(()), false).unwrap();
    body.send_data("half".into(), false).unwrap();
    client.head().await.unwrap();
    assert_eq!(client.chunk().await.unwrap(), b"half");
    body.send_reset(h2::Reason::NO_ERROR);
    assert_eq!(client.chunk().await, None);
}

#[tokio::test]
async fn an_upload_may_pause_for_longer_than_its_headers() {
    let bed = TestRouter::with(Limits { head: 5 * MOMENT, ..Limits::default() }).await;
    bed.echo(1).await;
    bed.serve("web", &["http://a"], &[1]);
    let mut client = bed.client("POST / HTTP/1.1\nHost: a\nContent-Length: 4\n\nbo").await;
    sleep(15 * MOMENT).await;
    client.send("dy").await;
    assert!(client.receive().await.ends_with("\n\nbody"));
}
