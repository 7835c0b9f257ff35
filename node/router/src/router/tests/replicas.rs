//! Tests of replica selection and retries.

use cluster_types::{Canary, Ratio};

use super::*;

#[tokio::test]
async fn a_post_does_not_reuse_a_connection_that_its_server_may_be_closing() {
    let bed = TestRouter::new().await;
    let listener = bed.scripted_replica("").await;
    let mut client = bed.client("").await;
    let mut connections = Vec::new();
    // The server has never been observed to keep a connection open for twice this idle time.
    for pause in [MOMENT, 10 * MOMENT] {
        sleep(pause).await;
        client.send(POST).await;
        let mut replica = RawConnection::accept(&listener).await;
        replica.receive().await;
        replica.respond("200 OK", "").await;
        client.receive().await;
        connections.push(replica);
    }
    client.send(POST).await;
    assert!(connections[1].receive().await.starts_with("POST"), "a recently used connection is reused");
}

#[tokio::test]
async fn only_idempotent_requests_are_retried() {
    let large = format!("PUT / HTTP/1.1\nHost: a\nContent-Length: 70000\n\n{}", "x".repeat(70_000));
    for (request, tries) in [(POST, 1), (&large, 1), (GET, 3), (&POST.replace("POST", "PUT"), 3)] {
        let bed = TestRouter::new().await;
        let listener = bed.scripted_replica("").await;
        let mut client = bed.client(request).await;
        for _ in 0..tries {
            assert!(RawConnection::accept(&listener).await.receive().await.ends_with(&request[request.len() - 2..]));
        }
        assert_eq!(status(&client.receive().await), 502);
    }
}

#[tokio::test]
async fn a_missing_response_times_out_and_a_truncated_one_aborts_the_connection() {
    let bed = TestRouter::new().await;
    let listener = bed.scripted_replica("timeout=1s").await;
    let mut client = bed.client(GET).await;
    let _silent = RawConnection::accept(&listener).await;
    assert_eq!(status(&client.receive().await), 504);
    client.send(GET).await;
    let mut replica = RawConnection::accept(&listener).await;
    replica.receive().await;
    replica.send("HTTP/1.1 200 OK\ntransfer-encoding: chunked\n\n1\na\n").await;
    drop(replica);
    assert_eq!(client.message().await, None);
}

#[tokio::test]
async fn requests_wait_for_a_replica_unless_the_queue_is_full_or_the_service_is_stopped() {
    let bed = TestRouter::with(Limits { held: 1, ..Limits::default() }).await;
    bed.serve("web", &["http://a"], &[]);
    let mut client = bed.client(POST).await;
    assert!(client.is_silent().await);
    assert_eq!(status(&bed.get("a", "").await), 503);
    bed.serve("web", &["http://a"], &[1, 2]);
    until(|| bed.router.traffic(&[]).iter().filter(|it| it.retries > 0).count() == 2).await;
    assert!(client.is_silent().await, "the replicas are not listening yet");
    bed.echo(2).await;
    assert_eq!(status(&client.receive().await), 200);
    let mut stopped = bed.service("web", &["http://a"], &[]);
    stopped.routes.as_mut().unwrap().is_stopped = true;
    bed.put(ViewItem::Service(stopped));
    assert_eq!(status(&bed.get("a", "").await), 503);
    assert_eq!(
        bed.router.traffic(&[]).iter().map(|it| (it.revision, it.answers.errors(), it.held)).collect::<Vec<_>>(),
        [(0, 2, 0), (1, 0, 0), (2, 0, 1)]
    );
}

#[tokio::test]
async fn at_most_a_third_of_failing_replicas_are_ejected() {
    let bed = TestRouter::new().await;
    for replica in 1..=3 {
        bed.echo(replica).await;
    }
    bed.serve("web", &["http://a"], &[1, 2, 3]);
    for _ in 0..100 {
        bed.get("a", "x-status-1: 503\nx-status-2: 503\n").await;
    }
    let ejected: Vec<_> = bed.router.traffic(&[]).into_iter().filter(|traffic| !traffic.ejected.is_empty()).collect();
    assert!(matches!(&ejected[..], [one] if one.revision < 3 && one.answers.count() == 5), "{ejected:?}");
}

#[tokio::test]
async fn cookies_pin_a_client_to_its_replica_and_its_canary_group() {
    let bed = TestRouter::new().await;
    bed.echo(1).await;
    bed.echo(2).await;
    let mut service = bed.service("web", &["http://a,sticky=id", "http://b"], &[1, 2]);
    service.routes.as_mut().unwrap().canary = Some(Canary { revision: 2, share: Ratio(100) });
    bed.put(ViewItem::Service(service));
    assert!(header(&bed.get("b", "").await, "set-cookie").unwrap().starts_with("cluster-canary="));
    let first = bed.get("a", "Cookie: cluster-canary=0\n").await;
    let mark = header(&first, "set-cookie").unwrap().split(';').next().unwrap();
    for (host, lot, replica) in [("b", 99, "2"), ("b", 100, "1"), ("a", 999, "2")].repeat(10) {
        let answer = bed.get(host, &format!("Cookie: cluster-canary={lot}; {mark}\n")).await;
        assert_eq!((header(&answer, "x-replica"), header(&answer, "set-cookie")), (Some(replica), None));
    }
    bed.serve("web", &["http://a,sticky=id"], &[1]);
    assert!(header(&bed.get("a", &format!("Cookie: {mark}\n")).await, "set-cookie").is_some_and(|new| !new.starts_with(mark)));
}

#[tokio::test]
async fn each_of_5000_services_keeps_its_last_requests() {
    let bed = TestRouter::new().await;
    bed.echo(1).await;
    let service = |number| Arc::new(ViewItem::Service(bed.service(&format!("s{number}"), &[&format!("http://s{number}")], &[1])));
    bed.router.apply(&SyncUpdate { put: (0..5_000).map(service).collect(), ..SyncUpdate::default() });
    for number in 0..25 {
        bed.get(&format!("s4999/{number}?secret"), "").await;
    }
    let wanted = AccessLogQuery { service: "s4999".to_owned(), tail: Some(1), since_ns: None };
    let last = &bed.router.access_log(&wanted, None).lines[0].text;
    assert!(last.contains(r#""path":"/24""#) && last.contains(r#""replica":"s4999.1""#), "{last}");
    assert_eq!(bed.router.access_log(&wanted, Some(0)).lines[0].text, r#"{"missed":5}"#);
}

#[tokio::test]
async fn responses_without_a_body_do_not_desynchronize_the_connection() {
    let bed = TestRouter::new().await;
    let listener = bed.scripted_replica("compress").await;
    let mut client = bed.client(&format!("{}{GET}{GET}", GET.replace("GET", "HEAD"))).await;
    let mut replica = RawConnection::accept(&listener).await;
    for answer in [
        "200 OK\ncontent-length: 9000\n\n",
        "304 X\ncontent-length: 9000\n\n",
        "200 OK\ncontent-length: 9\ntransfer-encoding: chunked\n\n1\na\n0\n\n",
    ] {
        replica.receive().await;
        replica.send(&format!("HTTP/1.1 {answer}")).await;
    }
    assert_eq!(header(&client.head().await.unwrap(), "content-length"), Some("9000"));
    assert_eq!(status(&client.head().await.unwrap()), 304);
    assert!(client.receive().await.ends_with("\n\na"));
}

#[tokio::test]
async fn a_replica_may_use_tls_with_any_certificate() {
    let bed = TestRouter::new().await;
    let listener = bed.scripted_replica("protocol=https").await;
    let made = rcgen::generate_simple_self_signed(["other".to_owned()]).unwrap();
    let config = rustls::ServerConfig::builder().with_no_client_auth().with_single_cert(vec![made.cert.into()], made.signing_key.into());
    let mut client = bed.client(GET).await;
    let mut replica =
        tokio_rustls::TlsAcceptor::from(Arc::new(config.unwrap())).accept(RawConnection::accept(&listener).await.0).await.unwrap();
    assert!(replica.fill_buf().await.unwrap().starts_with(b"GET / "));
    replica.write_all(b"HTTP/1.1 204 X\r\n\r\n").await.unwrap();
    assert_eq!(status(&client.receive().await), 204);
}

#[tokio::test]
async fn a_wrong_port_fails_without_waiting_but_a_replacement_is_awaited() {
    // With this limit, a request that is held for a starting replica outlasts the test's timeout.
    let bed = TestRouter::with(Limits { hold: 10 * TEST_TIMEOUT, ..Limits::default() }).await;
    bed.serve("wrong", &["http://b"], &[3]);
    bed.serve("wrong", &["http://b"], &[3, 4]);
    bed.serve("web", &["http://a"], &[1]);
    bed.serve("web", &["http://a"], &[]);
    bed.serve("web", &["http://a"], &[2]);
    let mut client = bed.client(POST).await;
    assert_eq!(status(&bed.get("b", "").await), 502);
    let retries = || bed.router.traffic(&["wrong".to_owned()]).iter().map(|it| it.retries).sum::<u64>();
    let before = retries();
    assert_eq!((status(&bed.get("b", "").await), retries() - before), (502, 2));
    sleep(10 * MOMENT).await;
    assert!(client.is_silent().await);
    bed.echo(2).await;
    assert_eq!(status(&client.receive().await), 200);
}

#[tokio::test]
async fn a_response_that_is_shorter_than_announced_is_logged_as_an_error() {
    let bed = TestRouter::new().await;
    let listener = bed.scripted_replica("timeout=1m").await;
    let mut client = bed.client(GET).await;
    let mut replica = RawConnection::accept(&listener).await;
    replica.receive().await;
    replica.send("HTTP/1.1 200 OK\ncontent-length: 1000\n\nabc").await;
    drop(replica);
    assert_eq!(client.message().await, None);
    let lines = || bed.router.access_log(&AccessLogQuery { service: "web".to_owned(), tail: None, since_ns: None }, None).lines;
    until(|| !lines().is_empty()).await;
    assert!(lines()[0].text.contains(r#""status":502"#), "{}", lines()[0].text);
}

#[tokio::test]
async fn the_sticky_routes_of_a_service_and_host_name_share_a_replica() {
    let bed = TestRouter::new().await;
    bed.echo(1).await;
    bed.serve("web", &["http://a/api,sticky", "http://a/socket,sticky", "http://a/files", "http://b/other,sticky"], &[1]);
    let response = bed.get("a/api", "").await;
    let cookies = Vec::from_iter(response.lines().filter_map(|line| line.strip_prefix("Set-Cookie: ")?.split_once("; Path=")));
    assert_eq!(Vec::from_iter(cookies.iter().map(|(_, rest)| rest.split(';').next().unwrap())), ["/api", "/socket"]);
    assert_eq!(cookies[0].0, cookies[1].0);
}

#[tokio::test]
async fn grpc_reaches_a_replica_with_tls_over_http2() {
    let bed = TestRouter::new().await;
    let listener = bed.scripted_replica("protocol=https").await;
    let made = rcgen::generate_simple_self_signed(["other".to_owned()]).unwrap();
    let config = rustls::ServerConfig::builder().with_no_client_auth().with_single_cert(vec![made.cert.into()], made.signing_key.into());
    let mut config = config.unwrap();
    config.alpn_protocols = vec![b"h2".to_vec()];
    let (mut client, driver) = h2::client::handshake(TcpStream::connect(bed.plain).await.unwrap()).await.unwrap();
    tokio::spawn(driver);
    let request = http::Request::post("http://a/shop.Cart/Add").header("content-type", "application/grpc").body(()).unwrap();
    let (response, _) = client.send_request(request, true).unwrap();
    let stream = tokio_rustls::TlsAcceptor::from(Arc::new(config)).accept(RawConnection::accept(&listener).await.0).await.unwrap();
    let mut replica = h2::server::handshake(stream).await.unwrap();
    let (request, mut responder) = replica.accept().await.unwrap().unwrap();
    assert_eq!(request.uri(), "https://a/shop.Cart/Add");
    responder.send_response(http::Response::builder().header("grpc-status", "0").body(()).unwrap(), true).unwrap();
    tokio::spawn(async move { replica.accept().await.is_none() });
    assert_eq!(response.await.unwrap().headers()["grpc-status"], "0");
}
