//! Tests of maintenance pages.

use cluster_types::route::Maintenance;

use super::*;

fn pages(is_on: bool, allowed: &[&str]) -> RoutingConfig {
    let allowed = allowed.iter().map(|range| range.parse().unwrap()).collect();
    RoutingConfig {
        maintenance: vec![Maintenance { scope: "a".parse().unwrap(), page: "sorry".into(), is_on, allowed }],
        ..Default::default()
    }
}

#[tokio::test]
async fn a_page_that_is_on_replaces_the_service_for_all_but_the_allowed_clients() {
    let bed = TestRouter::new().await;
    let mut got = bed.echo(1).await;
    bed.serve("web", &["http://a", "http://b"], &[1]);
    bed.set(pages(true, &["10.0.0.0/8"]));
    for request in [GET, POST] {
        let answer = bed.client(request).await.receive().await;
        assert_eq!((status(&answer), header(&answer, "cache-control"), answer.ends_with("\n\nsorry")), (503, Some("no-store"), true));
    }
    assert!(got.try_recv().is_err());
    assert_eq!(status(&bed.get("b", "").await), 200);
    for routing in [pages(true, &["127.0.0.0/8"]), pages(false, &[])] {
        bed.set(routing);
        assert_eq!(status(&bed.get("a", "").await), 200);
    }
}

#[tokio::test]
async fn a_page_that_is_off_replaces_only_the_routers_own_errors() {
    let bed = TestRouter::with(Limits { hold: MOMENT, ..Limits::default() }).await;
    bed.set(pages(false, &[]));
    for (replicas, expected) in [(&[][..], 503), (&[2], 502)] {
        bed.serve("web", &["http://a"], replicas);
        let answer = bed.get("a", "").await;
        assert_eq!((status(&answer), answer.ends_with("sorry")), (expected, true));
    }
    bed.echo(1).await;
    bed.serve("web", &["http://a"], &[1]);
    let answer = bed.get("a", "x-status-1: 503\n").await;
    assert_eq!((status(&answer), answer.contains("sorry")), (503, false));
}

#[tokio::test]
async fn a_page_stands_in_while_the_authentication_service_is_down() {
    let bed = TestRouter::with(Limits { hold: MOMENT, ..Limits::default() }).await;
    let _listener = bed.scripted_replica("forward-auth=http://login/").await;
    bed.serve("login", &["http://login,internal"], &[]);
    assert!(bed.get("a", "").await.contains("depends on a middleware or service"));
    bed.set(pages(false, &[]));
    let answer = bed.get("a", "").await;
    assert_eq!((status(&answer), answer.ends_with("sorry")), (503, true));
}
