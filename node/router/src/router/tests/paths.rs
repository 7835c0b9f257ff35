//! Tests of the form in which a replica receives the path.

use super::*;

/// Returns the target that the replica received, or else the status of the response.
async fn received(bed: &TestRouter, target: &str) -> String {
    let answer = bed.get(&format!("a{target}"), "").await;
    let line = answer.lines().find_map(|line| line.strip_prefix("GET ")?.strip_suffix(" HTTP/1.1"));
    line.map_or_else(|| status(&answer).to_string(), ToOwned::to_owned)
}

#[tokio::test]
async fn a_raw_path_arrives_as_it_was_sent() {
    let bed = TestRouter::new().await;
    bed.echo(1).await;
    bed.serve("web", &["http://a,raw-path,compress"], &[1]);
    for target in ["/fit/https://origin.test/cat.png?a=//", "/%7Ea/%7e", "/a%2fb%2F", "//a//", "/a/./b", "/a/../b", "/a/%2E%2E%2Fb"] {
        assert_eq!(received(&bed, target).await, target);
    }
    for target in ["/../a", "/a/..%2F../b", "/%"] {
        assert_eq!(received(&bed, target).await, "400", "{target}");
    }
    for (options, target, expected) in [
        ("raw-path=false", "/a//%7E", "/a/~"),
        ("raw-path=false", "/a/../b", "400"),
        ("strip=/api", "/api/a//%7E?q", "/a//%7E?q"),
        ("strip=/api", "//api/a//b", "/a/b"),
        ("strip=/api", "/api//a/b", "/a/b"),
        ("strip=/api", "/other//a", "/other//a"),
        ("prefix=/jail/", "/a//%7E", "/jail/a//%7E"),
        ("prefix=/jail", "/a/../b", "400"),
        ("rewrite=^/old/(.*) /new/$1", "/old/a//b", "/new/a//b"),
        ("rewrite=^/admin.* /denied", "/%61dmin", "/denied"),
        ("redirect=^http://a/admin http://a/login", "//admin", "302"),
    ] {
        bed.serve("web", &[&format!("http://a,raw-path,{options}")], &[1]);
        assert_eq!(received(&bed, target).await, expected, "{options} {target}");
    }
    bed.serve("web", &["http://a,raw-path,to-https"], &[1]);
    assert_eq!(header(&bed.get("a/b//%7E", "").await, "location"), Some("https://a/b//%7E"));
}

#[tokio::test]
async fn a_raw_path_bypasses_no_access_rule() {
    let bed = TestRouter::new().await;
    bed.echo(1).await;
    bed.serve("web", &["http://a,raw-path", "http://a/admin,raw-path,deny=127.0.0.1", "http://a/admin/health,raw-path"], &[1]);
    for (target, expected) in [
        ("/public//%7E", "/public//%7E"),
        ("//admin", "403"),
        ("/./%61dmin", "403"),
        ("/public/../admin", "400"),
        ("/admin/../public", "400"),
        ("/public/..;/admin", "400"),
        ("/admin%2Fusers", "400"),
        ("//host/admin", "/host/admin"),
        ("//host/admin%2Fusers", "/host/admin%2Fusers"),
        ("/admin//health", "/admin/health"),
        ("/%61dmin//health", "/admin/health"),
    ] {
        assert_eq!(received(&bed, target).await, expected, "{target}");
    }
    bed.serve("web", &["http://a/public,raw-path"], &[1]);
    for (target, expected) in [("/public//a", "/public//a"), ("//public/secret", "/public/secret"), ("/secret/../public", "400")] {
        assert_eq!(received(&bed, target).await, expected, "{target}");
    }
}
