//! Tests of a route's middleware options.

use std::io::Read as _;

use super::*;

#[tokio::test]
async fn each_route_option_has_its_expected_effect() {
    let bed = TestRouter::new().await;
    bed.echo(1).await;
    bed.echo(2).await;
    bed.serve("other", &["http://other.x,internal"], &[2]);
    bed.set(RoutingConfig { chains: [("staff".to_owned(), "allow=10.0.0.0/8".parse().unwrap())].into(), ..RoutingConfig::default() });
    let ann = "basic-auth=ann:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=";
    for (options, lines, code, has, has_not) in [
        ("to-https", "", 302, "location: https://a/b/c?d", "x-replica"),
        ("redirect-permanent=^http://a/b/(.*) http://z/$1", "", 301, "location: http://z/c?d", "x-replica"),
        ("redirect=^http://y/ http://z/", "", 200, "", "location"),
        ("strip=/b,prefix=/e", "", 200, "GET /e/c?d ", "/b/c"),
        ("rewrite=^/b/(.*) /$1/$1", "", 200, "GET /c/c?d ", "/b/c"),
        ("request-header=a-b: c,response-header=x-replica:", "a_b: lie\n", 200, "a-b: c", "lie"),
        ("response-header=a: b,deny=127.0.0.1,response-header=c: d", "", 403, "a: b", "c: d"),
        ("allow=127.0.0.0/8", "", 200, "", "not allowed"),
        ("use=staff", "X-Forwarded-For: 10.0.0.1\n", 403, "", "x-replica"),
        ("use=gone", "", 503, "cluster why", "x-replica"),
        (ann, "Authorization: basic YW5uOnNlY3JldA==\n", 200, "", "www-authenticate"),
        (ann, "Authorization: Basic YW5uOnNlY3JldQ==\n", 401, "www-authenticate", "x-replica"),
        (ann, "Authorization: Basic Ym9iOnNlY3JldA==\n", 401, "", "x-replica"),
        ("forward-auth=http://other/v x-replica x-user", "x_replica: lie\nx-user: lie\n", 200, "x-replica: 2", "lie"),
        ("forward-auth=http://other.x/v", "x-status-2: 302\n", 302, "x-forwarded-uri: /b/c?d", "x-replica: 1"),
        ("forward-auth=http://127.0.0.1:4750/", "", 503, "cluster why", "x-replica"),
        ("error-page=http://other/{status}.html 500-599", "x-status-1: 501\n", 501, "GET /501.html ", "GET /b"),
        ("error-page=http://gone/ 500-599", "x-status-1: 501\n", 501, "GET /b", "cluster why"),
        ("max-body=1", "Content-Length: 2\n", 413, "", "x-replica"),
        ("max-body=1", "Transfer-Encoding: chunked\n\n2\nab\n0\n", 413, "", "x-replica"),
    ] {
        bed.serve("web", &[&format!("http://a,{options}")], &[1]);
        let answer = bed.get("a/b/c?d", lines).await;
        let contains = |text: &str| answer.to_lowercase().contains(&text.to_lowercase());
        assert!(status(&answer) == code && contains(has) && !contains(has_not), "{options}\n{answer}");
    }
}

#[tokio::test]
async fn the_listed_cookies_of_an_authentication_service_replace_those_of_the_service() {
    let bed = TestRouter::new().await;
    let (service, login) = (bed.scripted_replica("forward-auth=http://login/ cookie:session").await, bed.listen(2).await);
    bed.serve("login", &["http://login,internal"], &[2]);
    let mut client = bed.client(GET).await;
    for (listener, cookies) in [(login, ["session=new", "private=1"]), (service, ["session=old", "cart=2"])] {
        let mut server = RawConnection::accept(&listener).await;
        server.receive().await;
        server.respond(&format!("200 OK\nset-cookie: {}\nset-cookie: {}", cookies[0], cookies[1]), "").await;
    }
    let answer = client.receive().await;
    assert_eq!(Vec::from_iter(answer.lines().filter_map(|line| line.strip_prefix("Set-Cookie: "))), ["cart=2", "session=new"]);
}

#[tokio::test]
async fn no_path_encoding_bypasses_an_access_rule() {
    let bed = TestRouter::new().await;
    bed.echo(1).await;
    bed.serve("web", &["http://a,strip=/api,rewrite=^/b /jail/", "http://a/api/@admin,deny=127.0.0.1"], &[1]);
    for path in ["api%2f@admin", "api/%40admin", ";x/api/@admin", ".;/api/@admin", r"api\@admin", "x/..%3B/api", "b../c"] {
        assert_eq!(status(&bed.get(&format!("a/{path}"), "").await), 400, "{path}");
    }
    for path in ["api@admin", "a%2Fb;c%20"] {
        assert!(bed.get(&format!("a/{path}"), "").await.contains(&format!("GET /{path} ")), "{path}");
    }
    bed.serve("web", &["http://a,rule=!PathPrefix(`/api/admin`)"], &[1]);
    for (place, wanted) in [("a/api/admin", 404), ("a/api%2Fadmin", 400), ("a/api%2Fother", 200)] {
        assert_eq!(status(&bed.get(place, "").await), wanted, "{place}");
    }
}

#[tokio::test]
async fn responses_are_compressed_where_appropriate() {
    let bed = TestRouter::new().await;
    let listener = bed.scripted_replica("compress").await;
    let text = "words ".repeat(20_000);
    for (takes, head, is_packed) in [
        ("br, gzip", "200 OK", true),
        ("gzip;q=0", "200 OK", false),
        ("gzip", "206 OK\ncontent-range: bytes 0-119999/200000", false),
        ("gzip", "200 OK\ncache-control: public, no-transform", false),
        ("gzip", "200 OK\ncontent-encoding: br", false),
        ("gzip", "200 OK\ncontent-type: application/grpc-web", false),
    ] {
        let mut client = bed.client(&format!("GET / HTTP/1.1\nHost: a\nAccept-Encoding: {takes}\n\n")).await;
        let mut replica = RawConnection::accept(&listener).await;
        replica.receive().await;
        replica.respond(&format!("{head}\nconnection: close"), &text).await;
        assert_eq!(header(&client.head().await.unwrap(), "content-encoding") == Some("gzip"), is_packed, "{takes} {head}");
        if is_packed {
            let (mut packed, mut plain) = (Vec::new(), String::new());
            while let chunk @ [_, ..] = &client.chunk().await.unwrap()[..] {
                packed.extend(chunk);
            }
            flate2::read::GzDecoder::new(&packed[..]).read_to_string(&mut plain).unwrap();
            assert!(plain == text && packed.len() < 2_000);
        }
    }
}

#[tokio::test]
async fn a_route_from_labels_sends_the_headers_of_traefik() {
    let bed = TestRouter::new().await;
    bed.echo(1).await;
    for (options, place, name, expected) in [
        ("label=r", "a", "x-forwarded-port", Some("80")),
        ("label=r", "a:8080", "x-forwarded-port", Some("8080")),
        ("label=r", "a", "x-forwarded-server", bed.router.hostname.to_str().ok()),
        ("label=r,rewrite=^/b /c", "a/b/d", "x-replaced-path", Some("/b/d")),
        ("label=r,rewrite=^(?:/v[0-9])/? /", "a/v1/d", "x-forwarded-prefix", Some("/v1")),
        ("compress", "a", "x-forwarded-port", None),
    ] {
        bed.serve("web", &[&format!("http://a,{options}")], &[1]);
        assert_eq!(header(&bed.get(place, "X-Forwarded-Port: 1\n").await, name), expected, "{options} {place}");
    }
    bed.serve("web", &["http://a,use=cluster.closed"], &[1]);
    assert!(bed.get("a", "").await.contains("this route is closed"));
}
