//! Tests of route matching, and that a replica parses each request in the same way as the router.

use super::*;

#[tokio::test]
async fn a_request_is_matched_to_its_route() {
    let bed = TestRouter::new().await;
    let routes = [
        "http://a.x",
        "http://a.x/api",
        "http://*.x/api/deep",
        "http://*,rule=\"PathPrefix(`/l`) && !Query(`no`, `1`)\",priority=99",
        "http://a.x,rule=\"HeaderRegexp(`beta`, `^y`)\"",
        "http://in.x,internal",
        "http://a.x",
    ];
    for (number, route) in (1..).zip(routes) {
        bed.echo(number).await;
        bed.serve(&format!("s{number}"), &[route], &[number]);
    }
    for (places, replica) in [
        (&["a.x", "A.X.:8080", "a.x/apix", "a.x/api%2Fb", "a.x/log?no=1"][..], Some("1")),
        (&["a.x/api", "a.x/api/deep", "a.x/%61pi", "a.x//api", "a.x/./api/", "a.x/api;x"], Some("2")),
        (&["b.x/api/deep"], Some("3")),
        (&["a.x/log", "[::1]:80/l"], Some("4")),
        (&["c.b.x/api/deep", "x/api/deep", "in.x"], None),
    ] {
        for place in places {
            assert_eq!(header(&bed.get(place, "").await, "x-replica"), replica, "{place}");
        }
    }
    assert_eq!(header(&bed.get("a.x", "Beta: yes\n").await, "x-replica"), Some("5"));
    for (start, replica) in
        [("GET /l HTTP/1.0", "4"), ("GET http://a.x/api HTTP/1.1\nHost: A.x:80", "2"), ("GET / HTTP/1.2\nHost: a.x", "1")]
    {
        assert_eq!(header(&bed.client(&format!("{start}\n\n")).await.receive().await, "x-replica"), Some(replica), "{start}");
    }
    assert!(bed.get("a.x//%61pi/%2F?%61", "").await.contains("GET /api/%2F?%61 HTTP/1.1"));
}

#[tokio::test]
async fn an_ambiguous_request_reaches_no_replica() {
    let bed = TestRouter::new().await;
    let mut got = bed.echo(1).await;
    bed.serve("web", &["http://*"], &[1]);
    let lines = [
        "Host: b",
        "Content-Length: 5\nTransfer-Encoding: chunked",
        "Transfer-Encoding: chunked\ncontent-LENGTH: 5",
        "Transfer-Encoding: gzip, chunked",
        "Transfer-Encoding: chunked\nTransfer-Encoding: chunked",
        "Transfer-Encoding: chunked, x",
        "Transfer-Encoding: xchunked",
        "Transfer-Encoding : chunked",
        "Transfer-Encoding: \x0bchunked",
        "Transfer-Encoding:\n chunked",
        "Content-Length: 5\nContent-Length: 6",
        "Content-Length: +5",
        "Content-Length: -1",
        "Content-Length: 0x5",
        "Content-Length: 5, 5",
        "Content-Length:",
        "A: b\rC: d",
        "A: \0",
        ": a",
    ];
    let starts = [
        "GET /a/../b",
        "GET /%2E%2e/b",
        "GET /a/..;/b",
        "GET /a/..%2fb",
        "GET /a\\..\\b",
        "GET /%%32e",
        "GET http://b/",
        "OPTIONS *",
        "CONNECT a:1",
    ];
    let chunks = ["-1\n", "0x1\na\n0\n", "1\nab\n0\n", "10000000000000001\na\n0\n"];
    let mut all: Vec<String> = vec!["GET / HTTP/1.1\n".into(), "POST / HTTP/1.0\nHost: a\nTransfer-Encoding: chunked\n\n0\n".into()];
    all.extend(lines.map(|lines| format!("POST / HTTP/1.1\nHost: a\n{lines}\n\n0\n")));
    all.extend(starts.map(|start| format!("{start} HTTP/1.1\nHost: a\n")));
    all.extend(["", "a/b", "b@a", "a:1@b", "a, b"].map(|host| format!("GET / HTTP/1.1\nHost: {host}\n")));
    all.extend(chunks.map(|chunks| format!("POST / HTTP/1.1\nHost: a\nTransfer-Encoding: chunked\n\n{chunks}")));
    for request in all {
        let mut client = bed.client(&format!("{request}\n{GET}")).await;
        assert_eq!((status(&client.receive().await), client.message().await), (400, None), "{request:?}");
    }
    assert_eq!(status(&bed.get("a", &"A: b\n".repeat(1_001)).await), 431);
    assert_eq!(status(&bed.get("a", &format!("A: {}\n", "b".repeat(70_000))).await), 431);
    assert_eq!(status(&bed.get("a", "X-Cluster-Rounds: 3\n").await), 508);
    assert!(got.try_recv().is_err());
}

#[tokio::test]
async fn a_request_body_cannot_smuggle_a_second_request() {
    let bed = TestRouter::new().await;
    let mut got = bed.echo(1).await;
    bed.serve("web", &["http://a"], &[1]);
    for framed in
        [format!("Connection: content-length\nContent-Length: 27\n\n{GET}"), format!("Transfer-Encoding: chunked\n\n1b\n{GET}\n0\n\n")]
    {
        assert!(bed.client(&format!("GET / HTTP/1.1\nHost: a\n{framed}")).await.receive().await.ends_with(GET));
        assert!(got.try_recv().is_ok() && got.try_recv().is_err());
    }
}

#[tokio::test]
async fn only_a_trusted_load_balancer_sets_the_client_address() {
    let bed = TestRouter::new().await;
    bed.echo(1).await;
    bed.serve("web", &["http://a", "https://a"], &[1]);
    let who =
        |answer: &str| ["x-forwarded-for", "x-real-ip", "x-forwarded-proto"].map(|name| header(answer, name).unwrap_or("-")).join(" | ");
    let lies = "X-Forwarded-For: 6.6.6.6, 1.2.3.4, 127.0.0.9\nX-Forwarded-Proto: https\nX_Real_IP: 6.6.6.6\n";
    let answer = bed.get("a", &format!("{lies}Forwarded: for=6.6.6.6\nConnection: x-real-ip, own\nOwn: 6.6.6.6\nTE: trailers\n")).await;
    assert_eq!(
        (who(&answer).as_str(), answer.contains("6.6.6.6"), header(&answer, "te")),
        ("127.0.0.1 | 127.0.0.1 | http", false, Some("trailers"))
    );
    let line = format!("PROXY TCP4 5.6.7.8 1.1.1.1 1 80\nGET / HTTP/1.1\nHost: a\n{lies}\n");
    assert_eq!(status(&bed.client(&line).await.receive().await), 400);

    let routing = RoutingConfig { trusted: vec!["127.0.0.0/8".parse().unwrap()], ..RoutingConfig::default() };
    bed.set(routing.clone());
    let answer = bed.get("a", lies).await;
    assert_eq!((who(&answer).as_str(), answer.contains("6.6.6.6")), ("1.2.3.4, 127.0.0.9, 127.0.0.1 | 1.2.3.4 | https", false));

    bed.set(RoutingConfig { proxy_protocol: true, ..routing });
    assert_eq!(who(&bed.client(&line).await.receive().await), "5.6.7.8 | 5.6.7.8 | http");
    let mut client = bed.client("").await;
    client.0.write_all(b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c\x09\x08\x07\x06\x01\x01\x01\x01\0\x01\0\x50").await.unwrap();
    client.send(GET).await;
    assert_eq!(who(&client.receive().await), "9.8.7.6 | 9.8.7.6 | http");
    assert_eq!(bed.client(GET).await.message().await, None);
}

#[tokio::test]
async fn a_connection_is_tunneled_only_after_the_replica_accepts_the_upgrade() {
    let bed = TestRouter::new().await;
    let listener = bed.scripted_replica("").await;
    let desired = |protocol| format!("GET / HTTP/1.1\nHost: a\nConnection: upgrade\nUpgrade: {protocol}\n\n");
    let mut client = bed.client(&(desired("echo\nUpgrade: h2c") + GET)).await;
    let mut replica = RawConnection::accept(&listener).await;
    let request = replica.receive().await;
    assert_eq!((header(&request, "upgrade"), request.contains("h2c")), (Some("echo"), false));
    replica.respond("200 OK", "no").await;
    assert!(client.receive().await.ends_with("no") && client.message().await.is_none() && replica.is_silent().await);

    let mut client = bed.client(&desired("echo, h2c")).await;
    assert_eq!(header(&replica.receive().await, "upgrade"), None);
    replica.send("HTTP/1.1 101 X\nconnection: upgrade\nupgrade: h2c\n\n").await;
    assert_eq!(status(&client.receive().await), 502);

    let mut client = bed.client(&(desired("echo") + "early\n")).await;
    let mut replica = RawConnection::accept(&listener).await;
    replica.receive().await;
    assert!(replica.is_silent().await);
    replica.send("HTTP/1.1 101 X\nconnection: upgrade\nupgrade: echo\n\nback\n").await;
    assert_eq!(status(&client.receive().await), 101);
    assert_eq!([replica.line().await.unwrap(), client.line().await.unwrap()], ["early\n", "back\n"]);
}

#[tokio::test]
async fn a_request_with_a_body_switches_protocols_after_that_body() {
    let bed = TestRouter::new().await;
    let listener = bed.scripted_replica("").await;
    for (at_once, later) in [("body", ""), ("bo", "dy")] {
        let mut client =
            bed.client(&format!("POST / HTTP/1.1\nHost: a\nConnection: upgrade\nUpgrade: tcp\nContent-Length: 4\n\n{at_once}")).await;
        let mut replica = RawConnection::accept(&listener).await;
        assert_eq!(header(&replica.head().await.unwrap(), "upgrade"), Some("tcp"));
        replica.send("HTTP/1.1 101 X\nconnection: upgrade\nupgrade: tcp\n\nback\n").await;
        sleep(MOMENT).await;
        client.send(&format!("{later} and more\n")).await;
        assert_eq!(status(&client.receive().await), 101);
        assert_eq!([replica.line().await.unwrap(), client.line().await.unwrap()], ["body and more\n", "back\n"]);
    }
}

#[tokio::test]
async fn an_unencoded_query_reaches_the_replica_as_it_was_sent_wherever_the_request_starts() {
    let bed = TestRouter::new().await;
    let listener = bed.scripted_replica("").await;
    let odd = b"GET /<a>?q={\"a\":\xe9} HTTP/1.1\r\nHost: a\r\n\r\n";
    let chunked = b"POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n4\r\n\"<>\n\r\n0\r\nA: \"\r\n\r\n";
    let mut client = bed.client("").await;
    client.0.write_all(&[&odd[..], chunked, odd].concat()).await.unwrap();
    for expected in [&b"GET /%3Ca%3E?q={\"a\":\xe9} HTTP/1.1\r\n"[..], b"POST / HTTP/1.1\r\n", b"GET /%3Ca%3E?q={\"a\":\xe9} HTTP/1.1\r\n"]
    {
        let mut replica = RawConnection::accept(&listener).await;
        assert_eq!(replica.bytes(expected.len()).await.unwrap(), expected);
        assert_eq!(replica.receive().await.ends_with("\"<>\n"), expected.starts_with(b"POST"));
        replica.respond("200 OK\nconnection: close", "").await;
        assert_eq!(status(&client.receive().await), 200);
    }
}

#[tokio::test]
async fn a_long_head_is_read_wherever_it_starts_and_however_it_arrives() {
    let bed = TestRouter::new().await;
    let mut got = bed.echo(1).await;
    bed.serve("web", &["http://a"], &[1]);
    for (before, count, lines_per_write) in itertools::iproduct!(["", GET, POST], [88, 89, 90, 100, 900], [7, 90, 2_000]) {
        let text = format!("{before}POST /?q=\"x\" HTTP/1.1\nHost: a\n{}Content-Length: 2\n\nok{GET}", "X-Many: a\n".repeat(count));
        let mut client = bed.client("").await;
        for lines in Vec::from_iter(text.split_inclusive('\n')).chunks(lines_per_write) {
            client.send(&lines.concat()).await;
            tokio::task::yield_now().await;
        }
        let mut requests = Vec::new();
        for _ in 0..2 + usize::from(!before.is_empty()) {
            assert_eq!(status(&client.receive().await), 200, "{before} {count} {lines_per_write}");
            requests.push(got.recv().await.unwrap());
        }
        let long = format!("{:?}", requests[requests.len() - 2]);
        assert!(long.contains("?q=\\\"x") && long.matches("X-Many").count() == count, "{long}");
    }
}

#[tokio::test]
async fn two_lengths_are_noticed_in_a_pipelined_request() {
    let bed = TestRouter::new().await;
    bed.echo(1).await;
    bed.serve("web", &["http://a"], &[1]);
    let mut client = bed.client(&format!("{POST}POST / HTTP/1.1\nHost: a\nTransfer-Encoding: chunked\nContent-Length: 5\n\n0\n\n")).await;
    assert_eq!([status(&client.receive().await), status(&client.receive().await)], [200, 400]);
}

#[tokio::test]
async fn the_bytes_after_an_upgrade_request_are_not_taken_for_a_request_line() {
    let bed = TestRouter::new().await;
    let listener = bed.scripted_replica("").await;
    let mut client = bed.client("GET / HTTP/1.1\nHost: a\nConnection: upgrade\nUpgrade: tcp\n\n{\"early\"}\n").await;
    let mut replica = RawConnection::accept(&listener).await;
    replica.receive().await;
    replica.send("HTTP/1.1 101 X\nconnection: upgrade\nupgrade: tcp\n\n").await;
    assert_eq!(status(&client.receive().await), 101);
    client.send("<late>\n").await;
    assert_eq!([replica.line().await.unwrap(), replica.line().await.unwrap()], ["{\"early\"}\n", "<late>\n"]);
}
