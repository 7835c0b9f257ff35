//! Tests for registries that deny requests, fail temporarily or drop connections, and for mirrors.

use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;

fn error_reply(code: u16, message: &str) -> Reply {
    Reply { status: code, body: json!({"errors": [{"code": "X", "message": message}]}).to_string().into(), ..Reply::default() }
}

#[tokio::test]
async fn a_refusal_is_reported_with_its_status_and_cause() {
    for (code, attempts) in [(403, 1), (429, 5), (500, 5), (501, 1), (503, 5)] {
        let server = Server::start(move |_| error_reply(code, "the quota is used up")).await;
        let error = pull_error(&server, ":1", None).await;
        let text = error.to_string();
        assert!(!error.is_unreachable() && text.contains(&format!("returned {code}")) && text.contains(": the quota is used up"), "{text}");
        assert_eq!(server.manifests("HEAD"), attempts, "{code}");
    }
}

#[tokio::test]
async fn a_long_retry_after_is_reported_instead_of_waited_for() {
    let server = Server::start(|_| Reply { headers: vec![("Retry-After", "21600".to_owned())], ..status(429) }).await;
    let error = pull_error(&server, ":1", None).await.to_string();
    assert!(error.contains("429 Too Many Requests (retry after 21600 s)"), "{error}");
    assert_eq!(server.manifests("HEAD"), 1);
}

#[tokio::test]
async fn every_request_of_a_pull_survives_transient_failures() {
    let (inside, seen) = (registry(&two_layers()), Mutex::new(Vec::new()));
    let server = Server::start(move |request| {
        let mut seen = seen.lock().unwrap();
        seen.push(request.path.clone());
        match seen.iter().filter(|path| **path == request.path).count() {
            1 => status(503),
            2 => Reply { headers: vec![("Retry-After", "0".to_owned())], ..status(429) },
            _ => inside(request),
        }
    })
    .await;
    let (_dir, store) = store(server.config());
    store.pull(&server.image(":1"), None, |_| {}).await.unwrap();
    assert_eq!((server.manifests("HEAD"), server.manifests("GET"), server.count("/blobs/")), (3, 3, 9));
}

#[tokio::test]
async fn an_interrupted_layer_is_resumed_with_or_without_range_support() {
    let pieces = image_blobs(&[Tar::new().file("big", noise(1, 5_000)).finish()]);
    let layer = Digest::sha256(&pieces.blobs[1]).to_string();
    for supports_ranges in [true, false] {
        let (inside, wanted, attempts) = (registry(&pieces), layer.clone(), AtomicUsize::new(0));
        let server = Server::start(move |request| {
            let mut reply = inside(request);
            if request.path.contains(&wanted) {
                let (size, attempt) = (reply.body.len(), attempts.fetch_add(1, Ordering::Relaxed) + 1);
                reply.withheld = reply.body.split_off(if attempt < 3 { attempt * 1_000 } else { size }).len();
                if let Some(from) = request.from.filter(|_| supports_ranges) {
                    (reply.status, reply.body) = (206, reply.body.split_off(from));
                    reply.headers.push(("Content-Range", format!("bytes {from}-{}/{size}", size - 1)));
                }
            }
            reply
        })
        .await;
        let (_dir, store) = store(server.config());
        store.pull(&server.image(":1"), None, |_| {}).await.unwrap();
        let starts: Vec<_> = server.requests().iter().filter(|request| request.path.contains(&layer)).map(|request| request.from).collect();
        assert_eq!(starts, [None, Some(1_000), Some(2_000)], "with ranges: {supports_ranges}");
    }
}

fn mirrored(origin: &Server, mirrors: &[&Server]) -> (TempDir, ImageStore) {
    let mirrors = mirrors.iter().map(|mirror| format!("{}=http://{}/cache", origin.address, mirror.address).parse().unwrap());
    store(StoreConfig { mirrors: mirrors.collect(), ..origin.config() })
}

#[tokio::test]
async fn mirrors_are_tried_in_order_and_never_get_the_registrys_password() {
    let origin = Server::start(registry(&two_layers())).await;
    let (guarded, good) = (Server::start(|_| challenge("Basic")).await, Server::start(registry(&two_layers())).await);
    let (_dir, store) = mirrored(&origin, &[&guarded, &good]);
    let image = store.pull(&origin.image(":1"), ann(), |_| {}).await.unwrap();
    assert_eq!((image.names, origin.requests().len()), (vec![origin.image(":1").to_string()], 0));
    assert!(good.requests().iter().all(|request| request.path.starts_with("/cache/v2/web/")));
    assert!(!guarded.requests().is_empty() && guarded.requests().iter().all(|request| request.authorization.is_none()));

    let limited = Server::start(|_| status(429)).await;
    let (_dir, store) = mirrored(&origin, &[&limited]);
    store.pull(&origin.image(":1"), None, |_| {}).await.unwrap();
    assert_eq!((limited.manifests("HEAD"), origin.manifests("GET")), (1, 1));
    let image = origin.image(":1");
    drop(origin);
    tokio::task::yield_now().await;
    let error = store.resolve_tag(&image).await.unwrap_err().to_string();
    assert!(
        error.contains(&limited.address) && error.contains("429"),
        "the error should come from the only server that responded: {error}"
    );
}
