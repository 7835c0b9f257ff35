//! Tests for malicious requests, full disks and dropped connections.

use std::fs::File;
use std::io::Write as _;
use std::time::Duration;

use cluster_registry::{Algorithm, BlobStore, BlobStoreError, Digest};
use cluster_types::time::Timestamp;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use http::Method;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::memory::MemoryCluster;
use crate::server::{INDEX, MANIFEST, Server, descriptor, image};

/// Sends a raw request that an HTTP client would normalize or reject, and reads until the
/// connection is closed.
async fn raw(server: &Server, request: &str) -> String {
    let mut stream = TcpStream::connect(server.url.trim_start_matches("http://")).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).await.unwrap();
    String::from_utf8_lossy(&answer).into_owned()
}

#[tokio::test]
async fn invalid_names_and_path_traversal_are_rejected() {
    let server = Server::start().await;
    let long = "a".repeat(256);
    let hex = Digest::of(Algorithm::Sha256, b"").hex().to_owned();
    let names =
        ["..", "../..", "a/../b", "%2e%2e/%2e%2e", "a%2F..%2Fb", "A", "a//b", ".a", "a..b", "a___b", "-a", "%00", "a%0a", "%ff", &long];
    for name in names {
        for thing in
            ["tags/list".to_owned(), format!("blobs/sha256:{hex}"), "manifests/latest".to_owned(), format!("referrers/sha256:{hex}")]
        {
            let answer = raw(&server, &format!("GET /v2/{name}/{thing} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n")).await;
            assert!(answer.starts_with("HTTP/1.1 400"), "{name}: {answer}");
        }
    }
    for digest in
        ["../../../../etc/passwd", "sha256:../../etc/passwd", "sha256%3A..%2F..%2Fetc%2Fpasswd", "sha256:", &hex, &format!("sha512:{hex}")]
    {
        for method in ["GET", "DELETE"] {
            let answer = raw(&server, &format!("{method} /v2/app/blobs/{digest} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n")).await;
            assert!(answer.starts_with("HTTP/1.1 40"), "{digest}: {answer}");
        }
    }
    for upload in ["..", "..%2F..%2Fblobs", "x"] {
        let answer = raw(&server, &format!("DELETE /v2/app/blobs/uploads/{upload} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n")).await;
        assert!(answer.starts_with("HTTP/1.1 40"), "{upload}: {answer}");
    }
    for tag in ["-a", ".a", "a/b", "a%20b", &"t".repeat(129)] {
        let answer = server.get(&format!("/v2/app/manifests/{tag}")).await;
        assert!(answer.status.is_client_error(), "{tag}: {answer:?}");
    }
}

#[tokio::test]
async fn oversized_and_ambiguous_manifests_are_rejected() {
    let server = Server::start().await;
    let config = descriptor(&server.push("app", b"{}").await, 2);
    let layers =
        |count: u32| -> Vec<Value> { (0..count).map(|at| descriptor(&Digest::of(Algorithm::Sha256, &at.to_le_bytes()), 4)).collect() };
    let with = |name: &str, value: Value| {
        let mut manifest = image(&config, &[]);
        manifest[name] = value;
        manifest
    };
    let huge = with("layers", vec![config.clone(); 100_000].into());
    assert_eq!(server.put("app", "v1", MANIFEST, &huge).await.status_and_code(), (413, "MANIFEST_INVALID".to_owned()));
    let stream = reqwest::Body::wrap_stream(futures::stream::repeat_with(|| Ok::<_, String>(vec![b' '; 1 << 20])));
    let endless = server.send(Method::PUT, "/v2/app/manifests/v1", &[("content-type", MANIFEST)], stream).await;
    assert_eq!(endless.status_and_code(), (413, "MANIFEST_INVALID".to_owned()));
    let wrong = [
        with("layers", layers(2000).into()),
        with("manifests", json!([])),
        with("schemaVersion", 1.into()),
        with("mediaType", INDEX.into()),
        with("layers", json!([{ "digest": "sha256:../../x", "size": 1 }])),
        with("layers", json!([{ "digest": config["digest"], "size": 3 }])),
        with("layers", json!([{ "digest": config["digest"], "size": -1 }])),
        with("subject", json!({ "digest": "x", "size": 1 })),
        with("artifactType", "a\nb".into()),
        json!([]),
        "text".into(),
    ];
    for manifest in wrong {
        let refused = server.put("app", "v1", MANIFEST, &manifest).await;
        assert_eq!(refused.status_and_code(), (400, "MANIFEST_INVALID".to_owned()), "{:.300}", manifest.to_string());
    }
    let false_size = with("config", descriptor(&Digest::of(Algorithm::Sha256, b"{}"), 3));
    assert_eq!(server.put("app", "v1", MANIFEST, &false_size).await.status_and_code(), (400, "SIZE_INVALID".to_owned()));
    let nested = "[".repeat(1 << 20);
    assert_eq!(server.send(Method::PUT, "/v2/app/manifests/v1", &[("content-type", MANIFEST)], nested).await.status, 400);
}

#[tokio::test]
async fn idle_uploads_are_evicted() {
    let directory = tempfile::tempdir().unwrap();
    let blob_store = BlobStore::open(directory.path()).unwrap();
    let start = Timestamp::from_unix(std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap());
    let minutes = |minutes: u64| start.plus(Duration::from_secs(60 * minutes));
    let count = (0..10_000).take_while(|_| blob_store.start_upload("one", minutes(0)).is_ok()).count();
    assert!((1000..10_000).contains(&count), "{count} uploads were started");
    assert!(matches!(blob_store.start_upload("one", minutes(5)), Err(BlobStoreError::TooManyUploads)), "the uploads are not idle yet");
    blob_store.start_upload("another", minutes(5)).expect("one client cannot use all upload slots");
    let begun = blob_store.start_upload("one", minutes(20)).unwrap();
    assert_eq!(blob_store.append(&begun, None, futures::stream::iter([Ok::<_, String>("bytes".into())])).await.unwrap(), 5);
    blob_store.collect_garbage(|_| false, minutes(25 * 60)).unwrap();
    assert!(matches!(blob_store.upload_offset(&begun), Err(BlobStoreError::UnknownUpload)), "the upload expires after a day");
    assert_eq!(std::fs::read_dir(directory.path().join("uploads")).unwrap().count(), 0);
}

#[tokio::test]
async fn an_interrupted_push_resumes_at_its_offset() {
    let server = Server::start().await;
    let begun = server.send(Method::POST, "/v2/app/blobs/uploads/", &[], "").await;
    let mut stream = TcpStream::connect(server.url.trim_start_matches("http://")).await.unwrap();
    let head = format!("PATCH {} HTTP/1.1\r\nhost: x\r\ncontent-length: 1000\r\n\r\nhalf of ", begun.location());
    stream.write_all(head.as_bytes()).await.unwrap();
    while server.get(begun.location()).await.header("range") != "0-7" {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    drop(stream);
    let rest = server.send(Method::PATCH, begun.location(), &[("content-range", "8-9")], "it").await;
    assert_eq!((rest.status.as_u16(), rest.header("range")), (202, "0-9"));
    let digest = Digest::of(Algorithm::Sha256, b"half of it");
    assert_eq!(server.send(Method::PUT, &format!("{}?digest={digest}", begun.location()), &[], "").await.status, 201);
}

/// A file system of a few megabytes that is unmounted when dropped.
struct SmallDisk(std::path::PathBuf);

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = rustix::mount::unmount(&self.0, rustix::mount::UnmountFlags::DETACH);
    }
}

/// Starts a registry on a small file system.
async fn small() -> (Server, SmallDisk) {
    let directory = tempfile::tempdir().unwrap();
    let disk = SmallDisk(directory.path().to_owned());
    rustix::mount::mount("tmpfs", directory.path(), "tmpfs", rustix::mount::MountFlags::empty(), c"size=4m").unwrap();
    (Server::with(MemoryCluster::default(), directory).await, disk)
}

#[tokio::test]
async fn a_full_disk_is_reported_and_the_space_is_freed() {
    let (server, _disk) = small().await;
    let large = vec![7; 8 << 20];
    let digest = Digest::of(Algorithm::Sha256, &large);
    for _ in 0..3 {
        let refused = server.send(Method::POST, &format!("/v2/app/blobs/uploads/?digest={digest}"), &[], large.clone()).await;
        assert_eq!(refused.status, 507);
        assert!(refused.json()["errors"][0]["message"].as_str().unwrap().contains("disk of this node is full"));
        let arriving = server.send(Method::PUT, &format!("/depot/{digest}"), &[], large.clone()).await;
        assert_eq!(arriving.status, 507);
    }
    let fits = server.push("app", &large[..3 << 20]).await;
    assert_eq!(server.get(&format!("/v2/app/blobs/{fits}")).await.body.len(), 3 << 20);
}

#[tokio::test]
async fn unfinished_uploads_do_not_keep_the_disk_full() {
    let (server, _disk) = small().await;
    let (half, begun) = (vec![7; 5 << 19], server.send(Method::POST, "/v2/app/blobs/uploads/", &[], "").await);
    assert_eq!(server.send(Method::PATCH, begun.location(), &[], half.clone()).await.status, 202);
    let path = format!("/v2/app/blobs/uploads/?digest={}", Digest::of(Algorithm::Sha256, &half));
    assert_eq!(server.send(Method::POST, &path, &[], half.clone()).await.status, 507);
    server.advance_minutes(0).await;
    assert_eq!(server.get(begun.location()).await.status, 204, "the client may still resume the upload");
    assert_eq!(server.send(Method::POST, &path, &[], half.clone()).await.status, 507);
    server.advance_minutes(11).await;
    assert_eq!(server.get(begun.location()).await.status, 404);
    assert_eq!(server.send(Method::POST, &path, &[], half).await.status, 201);
    let endless = futures::stream::repeat_with(|| Ok::<_, String>(vec![7; 1 << 16]));
    let begun = server.send(Method::POST, "/v2/app/blobs/uploads/", &[], "").await;
    assert_eq!(server.send(Method::PATCH, begun.location(), &[], reqwest::Body::wrap_stream(endless)).await.status, 507);
    assert_eq!(server.get(begun.location()).await.status, 404, "its space is free again");
}

#[tokio::test]
async fn content_can_be_read_and_deleted_on_a_disk_filled_by_other_programs() {
    let (server, disk) = small().await;
    let (layer, digest) = (vec![7; 1 << 20], server.push_image("app", "v1", &[7; 1 << 20]).await);
    let mut other = File::create(disk.0.join("other")).unwrap();
    while other.write_all(&[0; 4096]).is_ok() {}
    assert_eq!(server.get("/v2/app/manifests/v1").await.digest(), digest);
    assert_eq!(server.get(&format!("/v2/app/blobs/{}", Digest::of(Algorithm::Sha256, &layer))).await.body, layer);
    let more = Digest::of(Algorithm::Sha256, b"more");
    assert_eq!(server.send(Method::POST, &format!("/v2/app/blobs/uploads/?digest={more}"), &[], "more").await.status, 507);
    assert_eq!(server.delete(&format!("/v2/app/manifests/{digest}")).await.status, 202);
    server.advance_minutes(61).await;
    assert_eq!(server.blob_store.list_blobs().await.unwrap(), []);
    server.push("app", &layer[..1 << 19]).await;
}

#[tokio::test]
async fn one_address_cannot_take_all_connections() {
    let server = Server::start().await;
    let address = server.url.trim_start_matches("http://");
    let mut open = Vec::new();
    for _ in 0..300 {
        // Connect sequentially, because the kernel drops some connections of a burst.
        open.push(TcpStream::connect(address).await.unwrap());
    }
    // The other connections stay open for a minute.
    let closed = open.iter_mut().map(|stream| stream.read_u8()).collect::<FuturesUnordered<_>>().take(40).count();
    assert!(timeout(Duration::from_secs(30), closed).await.is_ok());
    drop(open);
    while server.client.get(format!("{}/v2/", server.url)).send().await.is_err() {}
}

#[tokio::test]
async fn an_upload_request_from_a_browser_origin_is_rejected() {
    let server = Server::start().await;
    let ask = async |origin: &str| {
        let request = format!("POST /v2/app/blobs/uploads/ HTTP/1.1\r\nhost: x\r\n{origin}content-length: 0\r\nconnection: close\r\n\r\n");
        raw(&server, &request).await
    };
    assert!(ask("").await.starts_with("HTTP/1.1 202"));
    assert!(ask("origin: http://evil.example\r\n").await.starts_with("HTTP/1.1 403"));
}
