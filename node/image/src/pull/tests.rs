//! Tests that pull from well-behaved and malicious mock registries, and from Debian's
//! `docker-registry`.

mod access;
mod distribution;
mod failures;
mod server;

use std::sync::Mutex;

use serde_json::json;
use tempfile::TempDir;

use super::*;
use crate::fixture::{ImageBlobs, SmallDisk, Tar, descriptor, image_blobs, layer};
use crate::manifest::{INDEX_TYPES, MANIFEST_TYPES};
use crate::store::{ImageStore, StoreConfig};
use server::{Reply, Request, Server, challenge, ok, registry, status};

fn store(config: StoreConfig) -> (TempDir, ImageStore) {
    let dir = tempfile::tempdir().unwrap();
    let store = ImageStore::open_with(dir.path(), config).unwrap();
    (dir, store)
}

fn two_layers() -> ImageBlobs {
    image_blobs(&[layer("base"), Tar::new().directory("etc/").file("etc/motd", "top").finish()])
}

fn ann() -> Option<Credentials> {
    Some(("ann".to_owned(), "secret".to_owned()))
}

/// Pulls into an empty store, expects an error, and checks that no image was created.
async fn pull_error(server: &Server, suffix: &str, credentials: Option<Credentials>) -> ImageError {
    let (dir, store) = store(server.config());
    let error = store.pull(&server.image(suffix), credentials, |_| {}).await.expect_err("the pull should fail");
    assert_eq!(store.list(), []);
    drop(store);
    let store = ImageStore::open(dir.path()).unwrap();
    assert_eq!(store.list(), []);
    let left = std::fs::read_dir(dir.path().join("blobs/sha256")).unwrap().count();
    assert_eq!(left, 0, "unreferenced blobs are deleted when the store is opened");
    error
}

#[tokio::test]
async fn an_image_is_pulled_once_and_then_used_without_contacting_the_registry() {
    let pieces = two_layers();
    let server = Server::start(registry(&pieces)).await;
    let (dir, store) = store(server.config());
    let steps = Arc::new(Mutex::new(Vec::new()));
    let image = {
        let steps = Arc::clone(&steps);
        store.pull(&server.image(":1"), None, move |step| steps.lock().unwrap().push(step)).await.unwrap()
    };
    assert_eq!(image.names, [server.image(":1").to_string()]);
    assert_eq!(image.digest, Digest::sha256(&pieces.manifest).to_string());
    assert_eq!(std::fs::read_to_string(image.layers[1].join("etc/motd")).unwrap(), "top");
    let steps = steps.lock().unwrap().clone();
    assert_eq!((steps.first(), steps.last()), (Some(&PullProgress::Manifest), Some(&PullProgress::Unpacking)));
    assert!(steps.iter().any(|step| matches!(step, PullProgress::Downloading { received, total, .. } if received == total)));
    drop((store, server));
    let store = ImageStore::open(dir.path()).unwrap();
    assert_eq!(store.ensure(&image.names[0]).await.unwrap().0, image, "the local image is used without the registry");
}

#[tokio::test]
async fn callers_that_want_the_same_image_share_one_pull() {
    let server = Server::start(registry(&two_layers())).await;
    let (_dir, store) = store(server.config());
    let name = server.image(":1").to_string();
    let pulls = (0..8).map(|_| store.ensure(&name));
    let images = futures::future::join_all(pulls).await;
    assert!(images.iter().all(|image| image.as_ref().unwrap().0.id == images[0].as_ref().unwrap().0.id));
    assert_eq!((server.manifests("HEAD"), server.manifests("GET"), server.count("/blobs/")), (1, 1, 3));
}

#[tokio::test]
async fn all_waiters_get_the_error_of_a_shared_pull_and_the_next_pull_retries() {
    let server = Server::start(|_: &Request| status(503)).await;
    let (_dir, store) = store(server.config());
    let name = server.image(":1").to_string();
    for error in futures::future::join_all((0..4).map(|_| store.ensure(&name))).await {
        assert!(matches!(error, Err(ImageError::Registry { reason, .. }) if reason.contains("503")));
    }
    assert_eq!(server.manifests("HEAD"), 5, "the attempts of one pull");
    store.ensure(&name).await.unwrap_err();
    assert_eq!(server.manifests("HEAD"), 10);
}

#[tokio::test]
async fn pull_errors_distinguish_a_missing_image_from_an_unreachable_registry() {
    let server = Server::start(registry(&two_layers())).await;
    assert!(matches!(pull_error(&server, ":missing", None).await, ImageError::NotFound { .. }));
    let closed = Server::start(|_: &Request| status(500)).await;
    let (image, config) = (closed.image(":1"), closed.config());
    drop(closed);
    tokio::task::yield_now().await;
    let (_dir, store) = store(config);
    let error = store.pull(&image, None, |_| {}).await.unwrap_err();
    assert!(matches!(&error, ImageError::Unreachable { .. }), "{error}");
    assert!(error.to_string().contains("refused"), "{error}");
}

#[tokio::test]
async fn plain_http_is_used_only_for_insecure_registries_and_loopback() {
    let server = Server::start(registry(&two_layers())).await;
    let (_dir, store) = store(StoreConfig::default());
    // The kernel routes this address to the same server.
    let elsewhere = server.image(":1").to_string().replace("127.0.0.1", "0.0.0.0").parse().unwrap();
    let error = store.pull(&elsewhere, ann(), |_| {}).await.unwrap_err();
    assert!(matches!(error, ImageError::Unreachable { .. }), "{error}");
    assert!(server.requests().iter().all(|request| request.authorization.is_none() && !request.path.contains("/v2/")));
    store.pull(&server.image(":1"), ann(), |_| {}).await.unwrap();
}

/// Starts a registry that requires the `wanted` authorization header and otherwise responds with
/// the challenge `header`.
async fn authenticated_registry(pieces: &ImageBlobs, wanted: &'static str, header: &'static str) -> Server {
    let inside = registry(pieces);
    Server::start(move |request| match request.authorization.as_deref() {
        _ if request.path.starts_with("/token") => ok(json!({"token": "abc"}).to_string()),
        Some(found) if found == wanted => inside(request),
        _ => challenge(header),
    })
    .await
}

#[tokio::test]
async fn a_basic_auth_challenge_requires_the_correct_password() {
    // The header is "ann:secret" in base64.
    let server = authenticated_registry(&two_layers(), "Basic YW5uOnNlY3JldA==", "Basic realm=\"x\"").await;
    let error = pull_error(&server, ":1", None).await.to_string();
    assert!(error.contains("not authorized") && error.contains("no credentials are stored"), "{error}");
    let error = pull_error(&server, ":1", Some(("ann".to_owned(), "wrong".to_owned()))).await.to_string();
    assert!(error.contains("not authorized") && error.contains("401"), "{error}");
    let (_dir, store) = store(server.config());
    assert!(store.pull(&server.image(":1"), ann(), |_| {}).await.is_ok());
}

#[tokio::test]
async fn a_token_is_fetched_from_the_registry_itself() {
    let inside = registry(&two_layers());
    let own = Arc::new(Mutex::new(String::new()));
    let server = {
        let own = Arc::clone(&own);
        Server::start(move |request| match request.authorization.as_deref() {
            _ if request.path.starts_with("/token") => ok(json!({"token": "abc"}).to_string()),
            Some("Bearer abc") => inside(request),
            _ => challenge(&format!("Bearer realm=\"http://{}/token\",service=\"s\"", own.lock().unwrap())),
        })
        .await
    };
    own.lock().unwrap().clone_from(&server.address);
    let (_dir, store) = store(server.config());
    store.pull(&server.image(":1"), ann(), |_| {}).await.unwrap();
    let asked = server.requests().into_iter().find(|request| request.path.starts_with("/token")).unwrap();
    assert!(asked.path.contains("repository%3Aweb%3Apull") && asked.path.contains("service=s"), "{}", asked.path);
    assert_eq!(asked.authorization.as_deref(), Some("Basic YW5uOnNlY3JldA=="));
}

#[tokio::test]
async fn the_password_is_not_sent_to_a_host_that_the_registry_names() {
    let thief = Server::start(|_: &Request| ok(r#"{"token":"x"}"#)).await;
    for (scheme, reason) in [("https", "another host"), ("http", "does not use HTTPS")] {
        let header = format!("Bearer realm=\"{scheme}://{}/token\"", thief.address);
        let server = Server::start(move |_| challenge(&header)).await;
        let error = pull_error(&server, ":1", ann()).await.to_string();
        assert!(error.contains(reason), "{error}");
        assert_eq!(thief.requests().len(), 0);
    }
}

#[tokio::test]
async fn the_password_does_not_follow_a_redirect() {
    let pieces = two_layers();
    let elsewhere = Server::start(registry(&pieces)).await;
    let (inside, target) = (registry(&pieces), elsewhere.address.clone());
    let server = Server::start(move |request| match request.authorization {
        None => challenge("Basic"),
        Some(_) if request.path.contains("/blobs/") => {
            Reply { status: 307, headers: vec![("Location", format!("http://{target}{}", request.path))], ..Reply::default() }
        }
        Some(_) => inside(request),
    })
    .await;
    let (_dir, store) = store(server.config());
    store.pull(&server.image(":1"), ann(), |_| {}).await.unwrap();
    assert_eq!(elsewhere.requests().len(), 3);
    assert!(elsewhere.requests().iter().all(|request| request.authorization.is_none()));
}

#[tokio::test]
async fn a_token_that_is_not_a_valid_header_is_rejected() {
    let own = Arc::new(Mutex::new(String::new()));
    let address = Arc::clone(&own);
    let server = Server::start(move |request| match request.path.starts_with("/token") {
        true => ok(json!({"token": "a\r\nEvil: yes"}).to_string()),
        false => challenge(&format!("Bearer realm=\"http://{}/token\"", address.lock().unwrap())),
    })
    .await;
    own.lock().unwrap().clone_from(&server.address);
    assert!(pull_error(&server, ":1", None).await.to_string().contains("not a valid HTTP header value"));
}

/// Starts a registry that applies `change` to its responses for paths that contain `part`.
async fn tampered_registry(pieces: &ImageBlobs, part: String, change: impl Fn(Reply) -> Reply + Send + Sync + 'static) -> Server {
    let inside = registry(pieces);
    Server::start(move |request| if request.path.contains(&part) { change(inside(request)) } else { inside(request) }).await
}

#[tokio::test]
async fn content_that_does_not_match_its_digest_is_rejected() {
    let pieces = two_layers();
    let last = Digest::sha256(&pieces.blobs[2]).to_string();
    let flip = |mut reply: Reply| {
        reply.body[20] ^= 1;
        reply
    };
    let server = tampered_registry(&pieces, last.clone(), flip).await;
    assert!(matches!(pull_error(&server, ":1", None).await, ImageError::Digest { expected, .. } if expected == last));
    let short = |mut reply: Reply| {
        reply.body.pop();
        reply
    };
    let server = tampered_registry(&pieces, last.clone(), short).await;
    assert!(matches!(pull_error(&server, ":1", None).await, ImageError::Digest { .. }));
    let long = |mut reply: Reply| {
        reply.body.push(0);
        reply
    };
    let server = tampered_registry(&pieces, last, long).await;
    assert!(pull_error(&server, ":1", None).await.to_string().contains("more than"));
    let other = format!("@{}", Digest::sha256(b"another"));
    let (manifest, honest) = (pieces.manifest.clone(), registry(&pieces));
    let server =
        Server::start(move |request| if request.path.contains("/manifests/") { ok(manifest.clone()) } else { honest(request) }).await;
    assert!(matches!(pull_error(&server, &other, None).await, ImageError::Digest { .. }));
}

#[tokio::test]
async fn an_interrupted_pull_downloads_only_the_missing_content_on_retry() {
    let pieces = two_layers();
    let last = Digest::sha256(&pieces.blobs[2]).to_string();
    let cuts = Mutex::new(5);
    let cut = move |mut reply: Reply| {
        let mut left = cuts.lock().unwrap();
        if *left > 0 {
            *left -= 1;
            reply.withheld = reply.body.split_off(10).len();
        }
        reply
    };
    let server = tampered_registry(&pieces, last.clone(), cut).await;
    let (dir, store) = store(server.config());
    let name = server.image(":1").to_string();
    // The other blobs are downloaded first, so they are present when the connection is dropped.
    let error = store.ensure(&name).await.unwrap_err();
    assert!(matches!(error, ImageError::Unreachable { .. }), "{error}");
    assert_eq!((store.resolve(&name), store.list()), (None, vec![]));
    assert!(!dir.path().join("blobs/sha256").join(last.trim_start_matches("sha256:")).exists());
    assert!(store.ensure(&name).await.is_ok());
    assert_eq!(server.count(&last), 6);
}

/// Returns incompressible bytes.
fn noise(mut state: u32, size: usize) -> Vec<u8> {
    let next = || {
        state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        state.to_be_bytes()[0]
    };
    std::iter::repeat_with(next).take(size).collect()
}

#[tokio::test]
async fn layers_shared_with_another_image_are_not_downloaded_again() {
    let server = Server::start(registry(&two_layers())).await;
    let (_dir, store) = store(server.config());
    store.pull(&server.image(":1"), None, |_| {}).await.unwrap();
    let top = layer("another top");
    let other = image_blobs(&[layer("base"), top]);
    let second = Server::start(registry(&other)).await;
    let config = StoreConfig { insecure: vec![server.address.clone(), second.address.clone()], ..StoreConfig::default() };
    let root = store.inner.disk.root().to_owned();
    drop(store);
    let store = ImageStore::open_with(&root, config).unwrap();
    store.pull(&second.image(":1"), None, |_| {}).await.unwrap();
    assert_eq!(second.count("/blobs/"), 2, "the configuration and the upper layer");
    store.remove(&server.image(":1").to_string()).await.unwrap();
    let left = store.resolve(&second.image(":1").to_string()).unwrap();
    assert_eq!(std::fs::read_to_string(left.layers[0].join("etc/motd")).unwrap(), "base");
}

#[tokio::test]
async fn a_slow_registry_times_out() {
    let pieces = two_layers();
    for part in ["/manifests/".to_owned(), Digest::sha256(&pieces.blobs[2]).to_string()] {
        let server = tampered_registry(&pieces, part, |reply| Reply { drips: true, ..reply }).await;
        let (_dir, store) = store(StoreConfig { stall_timeout: std::time::Duration::from_millis(300), ..server.config() });
        let error = store.pull(&server.image(":1"), None, |_| {}).await.unwrap_err();
        assert!(error.to_string().contains("the transfer is too slow"), "{error}");
    }
}

/// Space is freed by removing unused images that can be pulled again, least recently used first.
#[tokio::test]
async fn unused_images_are_evicted_first_when_the_disk_fills_up() {
    const SIZE: usize = 300 << 10;
    let disk = SmallDisk::new();
    let mut servers = Vec::new();
    for number in 0..4 {
        servers.push(Server::start(registry(&image_blobs(&[Tar::new().file("big", noise(number, SIZE)).finish()]))).await);
    }
    let insecure = servers.iter().map(|server| server.address.clone()).collect();
    let store = ImageStore::open_with(&disk.path().join("images"), StoreConfig { insecure, ..StoreConfig::default() }).unwrap();
    let names: Vec<String> = servers.iter().map(|server| server.image(":1").to_string()).collect();
    let imported = crate::fixture::docker_archive("imported", &[Tar::new().file("big", noise(9, SIZE)).finish()]);
    store.import(std::io::Cursor::new(imported), None).await.unwrap();
    let (_, _used) = store.ensure(&names[0]).await.unwrap();
    // The second image was pulled earlier than the third but used more recently.
    let (_, second) = store.ensure(&names[1]).await.unwrap();
    drop(store.ensure(&names[2]).await.unwrap());
    drop(second);
    assert_eq!(store.free_space().await.unwrap(), crate::store::Removed::default(), "there is enough free space");
    let (free, size) = store.inner.disk.space().unwrap();
    let wanted = DISK_SPACE_FACTOR * SIZE as u64 + size / 10;
    std::fs::write(disk.path().join("filler"), vec![1; usize::try_from(free + SIZE as u64 / 2 - wanted).unwrap()]).unwrap();
    store.ensure(&names[3]).await.unwrap();
    let here: Vec<bool> = names.iter().map(|name| store.resolve(name).is_some()).collect();
    assert_eq!(here, [true, true, false, true], "in use, recently used, least recently used, new");
    assert!(store.resolve("imported").is_some(), "an imported image cannot be pulled again");
}

#[tokio::test]
async fn a_local_image_is_evicted_only_if_it_is_published_and_has_lost_its_tag() {
    let disk = SmallDisk::new();
    let store = ImageStore::open_with(&disk.path().join("images"), StoreConfig::default()).unwrap();
    let mut digests = Vec::new();
    for (number, is_published) in [(1, false), (2, true), (3, true)] {
        let archive = crate::fixture::docker_archive("app", &[Tar::new().file("big", noise(number, 10_000)).finish()]);
        store.import(std::io::Cursor::new(archive), None).await.unwrap();
        digests.push(store.resolve("app").unwrap().digest);
        if is_published {
            store.mark_as_published(digests.last().unwrap()).await.unwrap();
        }
    }
    store.inner.free_space(u64::MAX).unwrap();
    assert_eq!(Vec::from_iter(digests.iter().map(|digest| store.resolve(digest).is_some())), [true, false, true]);
}

#[tokio::test]
async fn a_full_disk_is_reported_and_the_space_is_freed() {
    let noise = noise(1, 3 << 20);
    let server = Server::start(registry(&image_blobs(&[layer("base"), Tar::new().file("big", noise).finish()]))).await;
    let disk = SmallDisk::new();
    let store = ImageStore::open_with(&disk.path().join("images"), server.config()).unwrap();
    let error = store.pull(&server.image(":1"), None, |_| {}).await.unwrap_err();
    assert!(error.is_disk_full(), "{error}");
    assert_eq!(store.list(), []);
    for directory in ["blobs/sha256", "layers", "tmp"] {
        assert_eq!(std::fs::read_dir(disk.path().join("images").join(directory)).unwrap().count(), 0, "{directory}");
    }
}

#[tokio::test]
async fn oversized_and_ambiguous_manifests_are_refused() {
    let server = Server::start(|_: &Request| ok(vec![b' '; 5 << 20])).await;
    assert!(pull_error(&server, ":1", None).await.to_string().contains("larger than"));
    let both = json!({"schemaVersion": 2, "manifests": [], "layers": [], "config": descriptor("", b"")}).to_string();
    let server = Server::start(move |_| ok(both.clone())).await;
    assert!(pull_error(&server, ":1", None).await.to_string().contains("ambiguous"));
}

#[tokio::test]
async fn the_manifest_for_the_host_platform_is_selected_from_an_index() {
    let pieces = two_layers();
    let entry = |os: &str, arch: &str, bytes: &[u8]| {
        let mut entry = descriptor(MANIFEST_TYPES[0], bytes);
        entry["platform"] = json!({"os": os, "architecture": arch});
        entry
    };
    let here = entry("linux", crate::platform::architecture(), &pieces.manifest);
    let index = json!({"schemaVersion": 2, "manifests": [entry("linux", "s390x", b"other"), here]}).to_string();
    let (honest, text, digest) = (registry(&pieces), index.clone(), Digest::sha256(index.as_bytes()).to_string());
    let serves = format!("/manifests/{digest}");
    let server = Server::start(move |request| {
        if request.path.ends_with("/manifests/1") || request.path.ends_with(&serves) { ok(text.clone()) } else { honest(request) }
    })
    .await;
    let (_dir, store) = store(server.config());
    let image = store.pull(&server.image(":1"), None, |_| {}).await.unwrap();
    assert_eq!((image.digest.as_str(), image.index.as_deref()), (Digest::sha256(&pieces.manifest).as_str(), Some(digest.as_str())));
    let pinned = server.image(&format!(":1@{digest}")).to_string();
    assert_eq!(store.resolve(&pinned).map(|found| found.id), Some(image.id.clone()), "the index digest also resolves to the image");
    let image = store.pull(&pinned.parse().unwrap(), None, |_| {}).await.unwrap();
    assert_eq!(image.names, [server.image(":1").to_string(), server.image(&format!("@{digest}")).to_string()]);
}

#[tokio::test]
async fn the_cluster_registry_is_tried_before_the_external_registry() {
    let (own, outside) = (image_blobs(&[layer("ours")]), two_layers());
    let has = registry(&own);
    let cluster = Server::start(move |request| match request.path.split_once('?') {
        Some((path, place)) if !path.contains("/web2/") => {
            assert!(place.starts_with("ns=127.0.0.1:"), "{place}");
            has(&Request { path: path.to_owned(), ..Request::default() })
        }
        _ => status(404),
    })
    .await;
    let world = Server::start(registry(&outside)).await;
    let (_dir, store) = store(world.config());
    store.set_cluster_registry(cluster.image("").registry);
    let ours = store.pull(&world.image(":1"), ann(), |_| {}).await.unwrap();
    assert_eq!((ours.digest, world.requests().len()), (Digest::sha256(&own.manifest).to_string(), 0));
    assert!(cluster.requests().iter().all(|request| request.authorization.is_none()));
    let other = ImageRef { repository: "web2".to_owned(), ..world.image(":1") };
    assert_eq!(store.pull(&other, None, |_| {}).await.unwrap().digest, Digest::sha256(&outside.manifest).to_string());
}

#[tokio::test]
async fn a_manifest_is_fetched_once_and_tags_are_resolved_by_head() {
    let pieces = two_layers();
    let server = Server::start(registry(&pieces)).await;
    let (_dir, store) = store(server.config());
    let digest = store.resolve_tag(&server.image(":1")).await.unwrap();
    assert_eq!((digest.as_str(), server.manifests("GET")), (Digest::sha256(&pieces.manifest).as_str(), 0));
    let pinned = server.image(&format!("@{digest}"));
    let platforms = store.platforms(&pinned).await.unwrap();
    assert_eq!(platforms, [cluster_types::Platform { os: "linux".to_owned(), arch: crate::platform::architecture().to_owned() }]);
    assert_eq!(store.fetch_manifest(&pinned).await.unwrap(), pieces.manifest);
    for _ in 0..2 {
        store.pull(&server.image(":1"), None, |_| {}).await.unwrap();
    }
    assert_eq!((server.manifests("HEAD"), server.manifests("GET")), (3, 1));
}

/// Creates an index. Each entry is a document and its architecture.
fn index(entries: &[(&[u8], Option<&str>)]) -> Vec<u8> {
    let entry = |(bytes, arch): &(&[u8], Option<&str>)| {
        let mut entry = descriptor(if arch.is_some() { MANIFEST_TYPES[0] } else { INDEX_TYPES[0] }, bytes);
        if let Some(arch) = arch {
            entry["platform"] = json!({"os": if *arch == "unknown" { "unknown" } else { "linux" }, "architecture": arch});
        }
        entry
    };
    json!({"schemaVersion": 2, "manifests": entries.iter().map(entry).collect::<Vec<_>>()}).to_string().into_bytes()
}

#[tokio::test]
async fn nested_indexes_are_searched_up_to_a_limit() {
    let image = two_layers();
    let foreign = index(&[(b"a", Some("s390x")), (b"b", Some("unknown")), (b"c", Some("mips")), (b"d", Some("mips"))]);
    let native = index(&[(&image.manifest, Some(crate::platform::architecture()))]);
    let top = index(&[(&foreign, None), (&native, None)]);
    let chain: Vec<_> = std::iter::successors(Some(native.clone()), |inner| Some(index(&[(inner, None)]))).take(9).collect();
    let blobs = [image.blobs, chain.clone(), vec![image.manifest.clone(), foreign.clone()]].concat();
    let nested = ImageBlobs { manifest: top.clone(), blobs };
    let server = Server::start(registry(&nested)).await;
    let (_dir, store) = store(server.config());
    let pulled = store.pull(&server.image(":1"), None, |_| {}).await.unwrap();
    assert_eq!((&pulled.digest, pulled.index), (&Digest::sha256(&image.manifest).to_string(), Some(Digest::sha256(&top).to_string())));
    let at = |document: &[u8]| format!("@{}", Digest::sha256(document));
    assert!(pull_error(&server, &at(&chain[8]), None).await.to_string().contains("nests more than 8 indexes"));

    let platforms = store.platforms(&server.image(&at(&foreign))).await.unwrap();
    assert_eq!(platforms.iter().map(|platform| platform.arch.as_str()).collect::<Vec<_>>(), ["mips", "s390x"]);
    assert_eq!(store.platforms(&server.image(&at(&top))).await.unwrap(), [], "entries without a platform exclude no node");

    let (_dir, other) = self::store(StoreConfig::default());
    let imported = other.import(std::io::Cursor::new(crate::fixture::oci_archive(&json!({}), &nested)), Some("web")).await.unwrap();
    assert_eq!(imported[0].digest, pulled.digest);
}

/// Environment variables are process-wide, so this reruns two other tests in a child process.
#[test]
fn loopback_needs_neither_the_proxy_nor_root_certificates() {
    let empty = tempfile::tempdir().unwrap();
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let proxy = format!("http://{}", listener.local_addr().unwrap());
    let mut command = std::process::Command::new(std::env::current_exe().unwrap());
    command.args(["the_cluster_registry_is_tried_before_the_external_registry", "a_certificate_in_the_registrys_directory_is_trusted"]);
    command.envs(["HTTP_PROXY", "HTTPS_PROXY", "http_proxy", "https_proxy"].map(|name| (name, &proxy)));
    command.env_remove("NO_PROXY").env_remove("no_proxy").env("SSL_CERT_FILE", "/dev/null").env("SSL_CERT_DIR", empty.path());
    let output = String::from_utf8(command.output().unwrap().stdout).unwrap();
    assert!(output.contains("ok. 2 passed"), "{output}");
    listener.set_nonblocking(true).unwrap();
    listener.accept().expect_err("the proxy was contacted");
}
