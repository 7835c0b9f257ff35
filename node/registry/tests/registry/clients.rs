//! Replays the request sequences of real clients: Docker's classic daemon, containerd, Podman and
//! related tools, and crane.

use cluster_registry::{Algorithm, Digest};
use http::Method;
use serde_json::json;
use tempfile::tempdir;

use crate::memory::MemoryCluster;
use crate::server::{INDEX, MANIFEST, Server, TestResponse, descriptor, image};

async fn manifest(server: &Server, repository: &str, layer: &Digest) -> TestResponse {
    let config = descriptor(&server.push(repository, b"{}").await, 2);
    server.put(repository, "latest", MANIFEST, &image(&config, &[(layer, 5)])).await
}

#[tokio::test]
async fn dockers_old_daemon_pushes_with_one_patch() {
    let server = Server::start().await;
    let layer = Digest::of(Algorithm::Sha256, b"layer");
    assert_eq!(server.get("/v2/").await.status, 200);
    assert_eq!(server.head(&format!("/v2/app/blobs/{layer}")).await.status, 404);
    let begun = server.send(Method::POST, "/v2/app/blobs/uploads/", &[], "").await;
    let stream = reqwest::Body::wrap_stream(futures::stream::iter(["la", "yer"].map(Ok::<_, String>)));
    let added = server.send(Method::PATCH, begun.location(), &[], stream).await;
    let ended = server.send(Method::PUT, &format!("{}?digest={layer}", added.location()), &[], "").await;
    assert_eq!((added.status.as_u16(), ended.status.as_u16()), (202, 201));
    assert_eq!(server.head(&format!("/v2/app/blobs/{layer}")).await.header("content-length"), "5");
    let digest = manifest(&server, "app", &layer).await.digest();
    let by_tag = server.head("/v2/app/manifests/latest").await;
    assert_eq!((by_tag.status.as_u16(), by_tag.digest()), (200, digest.clone()));
    assert_eq!(server.get(&format!("/v2/app/manifests/{digest}")).await.status, 200);
}

#[tokio::test]
async fn containerd_pushes_with_one_put_and_mounts_without_escapes() {
    let server = Server::start().await;
    let layer = Digest::of(Algorithm::Sha256, b"layer");
    let begun = server.send(Method::POST, "/v2/app/blobs/uploads/", &[], "").await;
    let put = server.send(Method::PUT, &format!("{}?digest={layer}", begun.location()), &[], "layer").await;
    assert_eq!(put.status, 201);
    let mounted = server.send(Method::POST, &format!("/v2/team/other/blobs/uploads/?mount={layer}&from=app"), &[], "").await;
    assert_eq!(mounted.status, 201);
    assert_eq!(manifest(&server, "team/other", &layer).await.status, 201);
    let escaped = format!("/v2/team/other/blobs/{}", layer.to_string().replace(':', "%3A"));
    assert_eq!(server.head(&escaped).await.status, 200, "some clients escape the colon");
}

#[tokio::test]
async fn podman_sends_six_accept_headers() {
    let server = Server::start().await;
    let layer = server.push("app", b"layer").await;
    manifest(&server, "app", &layer).await;
    let docker = "application/vnd.docker.distribution.manifest";
    let accept = [
        MANIFEST.to_owned(),
        format!("{docker}.v2+json"),
        format!("{docker}.v1+prettyjws"),
        format!("{docker}.v1+json"),
        format!("{docker}.list.v2+json"),
        INDEX.to_owned(),
    ];
    for all in [accept.clone(), accept.map(|_| INDEX.to_owned())] {
        let lines: Vec<_> = all.iter().map(|line| ("accept", line.as_str())).collect();
        let got = server.send(Method::GET, "/v2/app/manifests/latest", &lines, "").await;
        assert_eq!((got.status.as_u16(), got.header("content-type")), (200, MANIFEST));
    }
}

#[tokio::test]
async fn crane_mounts_with_an_origin_and_deletes_by_tag() {
    let server = Server::start().await;
    let layer = server.push("app", b"layer").await;
    let query = format!("mount={layer}&from=app&origin=registry.example.com");
    assert_eq!(server.send(Method::POST, &format!("/v2/copy/blobs/uploads/?{query}"), &[], "").await.status, 201);
    manifest(&server, "copy", &layer).await;
    assert_eq!(server.get("/v2/copy/tags/list?n=1000").await.json(), json!({ "name": "copy", "tags": ["latest"] }));
    assert_eq!(server.delete("/v2/copy/manifests/latest").await.status, 202);
}

/// Follows an authentication challenge as a client does, requesting a token with or without a
/// password.
async fn log_in(server: &Server, refused: &TestResponse, basic: Option<&str>) -> TestResponse {
    let challenge = refused.header("www-authenticate");
    let realm = challenge.strip_prefix("Bearer realm=\"").unwrap().split('"').next().unwrap();
    let headers: Vec<_> = basic.iter().map(|secret| ("authorization", *secret)).collect();
    let path = format!("{}?service=cluster&scope=repository:app:pull,push", realm.strip_prefix(&server.url).unwrap());
    server.send(Method::GET, &path, &headers, "").await
}

#[tokio::test]
async fn reads_are_anonymous_and_writes_need_a_login() {
    let server = Server::with(MemoryCluster::new(Some("secret".to_owned())), tempdir().unwrap()).await;
    // These are me:secret, me:wrong, and Podman's anonymous credentials.
    let (good, bad, nobody) = ("Basic bWU6c2VjcmV0", "Basic bWU6d3Jvbmc=", "Basic Og==");
    let refused = server.get("/v2/").await;
    assert_eq!(refused.status_and_code(), (401, "UNAUTHORIZED".to_owned()));
    let wrong = log_in(&server, &refused, Some(bad)).await;
    assert_eq!((wrong.status.as_u16(), wrong.header("www-authenticate")), (401, "Basic realm=\"cluster\""));
    let token = |answer: TestResponse| format!("Bearer {}", answer.json()["token"].as_str().unwrap());
    let (mine, anyones) = (token(log_in(&server, &refused, Some(good)).await), token(log_in(&server, &refused, None).await));
    let layer = Digest::of(Algorithm::Sha256, b"layer");
    let path = format!("/v2/app/blobs/uploads/?digest={layer}");
    for login in [bad, nobody, &anyones] {
        assert_eq!(server.send(Method::POST, &path, &[("authorization", login)], "layer").await.status, 401, "{login}");
    }
    for login in [good, &mine] {
        assert_eq!(server.send(Method::GET, "/v2/", &[("authorization", login)], "").await.status, 200);
        assert_eq!(server.send(Method::POST, &path, &[("authorization", login)], "layer").await.status, 201, "{login}");
    }
    for login in [nobody, &anyones] {
        let read = server.send(Method::GET, &format!("/v2/app/blobs/{layer}"), &[("authorization", login)], "").await;
        assert_eq!(read.status, 200, "{login}");
    }
    assert_eq!(server.send(Method::GET, "/v2/", &[("authorization", "Basic ???")], "").await.status, 400);
}

#[tokio::test]
async fn mirror_requests_use_a_separate_namespace_and_are_read_only() {
    let server = Server::start().await;
    server.push_image("library/base", "1", b"layer").await;
    assert_eq!(server.get("/v2/library/base/manifests/1").await.status, 200);
    assert_eq!(server.get("/v2/library/base/manifests/1?ns=docker.io").await.status, 404, "it is another repository");
    assert_eq!(server.delete("/v2/library/base/manifests/1?ns=docker.io").await.status, 405);
    assert_eq!(server.get("/v2/library/base/manifests/1?ns=../etc").await.status, 400);
}

#[tokio::test]
async fn a_blob_reported_as_present_is_kept_until_its_manifest_is_pushed() {
    let server = Server::start().await;
    let digest = server.push_image("app", "latest", b"layer").await;
    let layer = Digest::of(Algorithm::Sha256, b"layer");
    server.advance_minutes(24 * 60).await;
    assert_eq!(server.head(&format!("/v2/app/blobs/{layer}")).await.status, 200);
    assert_eq!(server.delete(&format!("/v2/app/manifests/{digest}")).await.status, 202);
    server.advance_minutes(59).await;
    assert_eq!(manifest(&server, "app", &layer).await.status, 201, "the layer is leased");
    server.delete(&format!("/v2/app/manifests/{digest}")).await;
    server.advance_minutes(61).await;
    assert_eq!(server.blob_store.list_blobs().await.unwrap(), [], "the blobs are neither referenced nor leased");
}
