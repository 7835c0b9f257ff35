//! Tests that no client is taken for another one.

use super::*;

/// Starts a replica that authenticates connections, as NTLM does, and responds with the user.
async fn replica_with_logins(bed: &TestRouter, number: u8) {
    let listener = bed.listen(number).await;
    tokio::spawn(async move {
        loop {
            let mut wire = RawConnection::accept(&listener).await;
            tokio::spawn(async move {
                let mut user = None;
                while let Some(request) = wire.message().await {
                    user = header(&request, "authorization").map(str::to_owned).or(user);
                    wire.respond(if user.is_some() { "200 OK" } else { "401 Unauthorized" }, user.as_deref().unwrap_or_default()).await;
                }
            });
        }
    });
}

#[tokio::test]
async fn a_connection_with_a_login_serves_only_the_client_that_logged_in() {
    let bed = TestRouter::new().await;
    replica_with_logins(&bed, 1).await;
    replica_with_logins(&bed, 2).await;
    bed.serve("web", &["http://a"], &[1, 2]);
    bed.set(RoutingConfig { trusted: vec!["127.0.0.0/8".parse().unwrap()], ..RoutingConfig::default() });
    for login in ["NTLM alice", "negotiate alice"] {
        let mut alice = bed.client(&format!("GET / HTTP/1.1\nHost: a\nAuthorization: {login}\n\n")).await;
        assert!(alice.receive().await.ends_with(login));
        for request in [GET, POST].repeat(8) {
            assert_eq!(status(&bed.get("a", "").await), 401, "another connection");
            alice.send("GET / HTTP/1.1\nHost: a\nX-Forwarded-For: 203.0.113.9\n\n").await;
            assert_eq!(status(&alice.receive().await), 401, "another client of the same load balancer");
            alice.send(request).await;
            assert!(alice.receive().await.ends_with(login), "the login lasts");
        }
    }
}

#[tokio::test]
async fn a_load_balancer_is_never_taken_for_the_client_that_it_describes() {
    let bed = TestRouter::new().await;
    bed.echo(1).await;
    bed.serve("web", &["http://admin,allow=10.0.0.0/8 127.0.0.0/8", "http://shop,deny=203.0.113.9 2001:db8::9", "http://open"], &[1]);
    bed.set(RoutingConfig { trusted: vec!["127.0.0.0/8".parse().unwrap()], ..RoutingConfig::default() });
    for (entries, client, expected) in [
        ("203.0.113.9:50123", "203.0.113.9", 403),
        ("[2001:db8::9]:50123", "2001:db8::9", 403),
        ("[2001:db8::9]", "2001:db8::9", 403),
        ("[::ffff:203.0.113.9]:1, 127.0.0.9:2", "203.0.113.9", 403),
        ("10.0.0.7, unknown", "0.0.0.0", 403),
        ("nonsense, 10.0.0.7:50123", "10.0.0.7", 200),
    ] {
        let line = format!("X-Forwarded-For: {entries}\n");
        assert_eq!([status(&bed.get("admin", &line).await), status(&bed.get("shop", &line).await)], [expected; 2], "{entries}");
        assert_eq!(header(&bed.get("open", &line).await, "x-real-ip"), Some(client));
    }
}
