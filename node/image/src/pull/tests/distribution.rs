//! Tests against a real registry, Debian's `docker-registry`, with images pushed by an independent
//! client.

use std::path::Path;
use std::process::{Child, Command, Stdio};

use reqwest::Method;
use sha2::{Digest as _, Sha256};

use super::*;
use crate::fixture::{config, gzip};

/// A plain HTTP registry on loopback that is killed when dropped.
struct Registry {
    child: Child,
    address: String,
    _dir: TempDir,
}

impl Drop for Registry {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Registry {
    async fn start(users: Option<&str>) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let address = format!("127.0.0.1:{port}");
        let auth = users.map_or(String::new(), |users| {
            std::fs::write(dir.path().join("users"), users).unwrap();
            format!("auth:\n  htpasswd:\n    realm: test\n    path: {}\n", dir.path().join("users").display())
        });
        let text = format!(
            "version: 0.1\nlog:\n  level: error\nstorage:\n  filesystem:\n    rootdirectory: {}\nhttp:\n  addr: {address}\n{auth}",
            dir.path().display()
        );
        let file = dir.path().join("config.yml");
        std::fs::write(&file, text).unwrap();
        let child = spawn(&file);
        let mut registry = Self { child, address, _dir: dir };
        registry.wait().await;
        registry
    }

    /// Waits until the registry accepts connections.
    async fn wait(&mut self) {
        loop {
            if tokio::net::TcpStream::connect(&self.address).await.is_ok() {
                return;
            }
            if let Some(status) = self.child.try_wait().unwrap() {
                panic!("docker-registry exited during startup: {status}");
            }
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    }

    fn store(&self) -> (TempDir, ImageStore) {
        store(StoreConfig { insecure: vec![self.address.clone()], ..StoreConfig::default() })
    }

    /// Pushes an image as `web:1` with plain HTTP requests, independently of the image store.
    async fn push(&self, layers: &[Vec<u8>], login: Option<(&str, &str)>) {
        let client = reqwest::Client::builder().no_proxy().build().unwrap();
        let send = async |method: Method, url: String, media_type: &str, body: Vec<u8>| {
            let request = client.request(method, url).header("content-type", media_type).body(body);
            let request = login.into_iter().fold(request, |request, (user, password)| request.basic_auth(user, Some(password)));
            request.send().await.unwrap().error_for_status().unwrap()
        };
        let (base, binary) = (format!("http://{}/v2/web", self.address), "application/octet-stream");
        let upload = async |media_type: &str, blob: Vec<u8>| {
            let (digest, size) = (format!("sha256:{:x}", Sha256::digest(&blob)), blob.len());
            let started = send(Method::POST, format!("{base}/blobs/uploads/"), binary, Vec::new()).await;
            send(Method::PUT, format!("{}&digest={digest}", started.headers()["location"].to_str().unwrap()), binary, blob).await;
            serde_json::json!({ "mediaType": media_type, "digest": digest, "size": size })
        };
        let mut descriptors = Vec::new();
        for layer in layers {
            descriptors.push(upload("application/vnd.oci.image.layer.v1.tar+gzip", gzip(layer)).await);
        }
        let config = upload("application/vnd.oci.image.config.v1+json", config(layers).to_string().into_bytes()).await;
        let media_type = "application/vnd.oci.image.manifest.v1+json";
        let manifest = serde_json::json!({ "schemaVersion": 2, "mediaType": media_type, "config": config, "layers": descriptors });
        send(Method::PUT, format!("{base}/manifests/1"), media_type, manifest.to_string().into_bytes()).await;
    }

    fn image(&self) -> ImageRef {
        format!("{}/web:1", self.address).parse().unwrap()
    }
}

fn spawn(config: &Path) -> Child {
    let mut command = Command::new("docker-registry");
    command.arg("serve").arg(config).stdout(Stdio::null()).stderr(Stdio::null());
    command.spawn().unwrap_or_else(|error| panic!("failed to start docker-registry ({error}): install the Debian package docker-registry"))
}

#[tokio::test]
async fn an_image_pushed_by_another_client_can_be_pulled() {
    let registry = Registry::start(None).await;
    let layers = [layer("base"), Tar::new().directory("etc/").file("etc/motd", vec![b'x'; 3 << 20]).finish()];
    registry.push(&layers, None).await;
    let (_dir, store) = registry.store();
    let (image, _) = store.ensure(&registry.image().to_string()).await.unwrap();
    assert_eq!(image.id, Digest::sha256(config(&layers).to_string().as_bytes()).to_string());
    assert_eq!(std::fs::metadata(image.layers[1].join("etc/motd")).unwrap().len(), 3 << 20);
    let absent = ImageRef { tag: Some("absent".to_owned()), ..registry.image() };
    assert!(matches!(store.pull(&absent, None, |_| {}).await, Err(ImageError::NotFound { .. })));
}

/// After a tag is pushed again, the local tag still resolves to the old image, and the new digest
/// resolves to the new one.
#[tokio::test]
async fn a_tag_is_looked_up_and_pinned_content_is_found_and_pulled_by_its_digest() {
    let registry = Registry::start(None).await;
    registry.push(&[layer("one")], None).await;
    let (_dir, store) = registry.store();
    let tag = registry.image();
    let (old, _) = store.ensure(&tag.to_string()).await.unwrap();
    assert_eq!(store.resolve_tag(&tag).await.unwrap(), old.digest);
    registry.push(&[layer("two")], None).await;
    let digest = store.resolve_tag(&tag).await.unwrap();
    assert_ne!(digest, old.digest);
    let pinned = ImageRef { digest: Some(digest.clone()), ..tag.clone() };
    let (new, _) = store.ensure(&pinned.to_string()).await.unwrap();
    assert_eq!((&new.digest, std::fs::read_to_string(new.layers[0].join("etc/motd")).unwrap().as_str()), (&digest, "two"));
    assert_eq!(store.resolve(&tag.to_string()).unwrap().id, old.id);
    drop(registry);
    assert_eq!(store.ensure(&pinned.to_string()).await.unwrap().0, new, "a local image needs no registry request");
    assert!(matches!(store.resolve_tag(&tag).await, Err(ImageError::Unreachable { .. })));
    let imported = crate::fixture::docker_archive("own", &[layer("own")]);
    let own = store.import(std::io::Cursor::new(imported), None).await.unwrap().remove(0);
    assert_eq!(store.resolve_tag(&"own".parse().unwrap()).await.unwrap(), own.id, "an imported image needs no registry request");
    assert_eq!(store.resolve(&format!("own:latest@{}", own.id)), Some(own));
}

#[tokio::test]
async fn a_registry_with_authentication_requires_the_correct_password() {
    // The user is "ann" and the password is "secret".
    let registry = Registry::start(Some("ann:$2y$04$HHd08Pgs3q/N92VMv8HTnOSXq3w6jP5m.opTMEwnAQA/c.D5KddMy\n")).await;
    registry.push(&[layer("x")], Some(("ann", "secret"))).await;
    let (_dir, store) = registry.store();
    for wrong in [None, Some(("ann".to_owned(), "wrong".to_owned()))] {
        let error = store.pull(&registry.image(), wrong, |_| {}).await.unwrap_err();
        assert!(matches!(error, ImageError::NotAuthorized { .. }), "{error}");
        assert_eq!(store.list(), []);
    }
    assert!(store.pull(&registry.image(), ann(), |_| {}).await.is_ok());
}

/// The first upload of the configuration is interrupted, and the second takes longer than the stall
/// timeout.
#[tokio::test]
async fn a_push_compresses_layers_and_continues_while_it_makes_progress() {
    let registry = Registry::start(None).await;
    let stall_timeout = std::time::Duration::from_secs(3);
    let (_dir, store) = store(StoreConfig { insecure: vec![registry.address.clone()], stall_timeout, ..StoreConfig::default() });
    let tar = Tar::new().file("text", vec![b'x'; 1 << 20]).finish();
    let archive = crate::fixture::docker_archive("web", std::slice::from_ref(&tar));
    let image = store.import(std::io::Cursor::new(archive), None).await.unwrap().remove(0);
    let (steps, opened) = (Arc::new(Mutex::new(Vec::new())), Arc::new(Mutex::new(0)));
    let outgoing = || {
        let (tar, config, steps, opened) = (tar.clone(), store.configuration("web").unwrap().0, Arc::clone(&steps), Arc::clone(&opened));
        let open = move |digest: String| {
            *opened.lock().unwrap() += 1;
            let content: BlobStream = match (digest == Digest::sha256(&tar).as_str(), *opened.lock().unwrap()) {
                (true, _) => stream::iter([Ok(tar.clone().into())]).boxed(),
                (false, 2) => stream::iter([Err(std::io::Error::other("cut"))]).boxed(),
                (false, _) => {
                    let chunks: Vec<_> = config.chunks(config.len() / 10).map(Bytes::copy_from_slice).collect();
                    stream::iter(chunks).then(move |chunk| tokio::time::sleep(stall_timeout / 8).map(|()| Ok(chunk))).boxed()
                }
            };
            std::future::ready(Ok(content)).boxed()
        };
        let report = Arc::new(move |step: PushProgress| steps.lock().unwrap().push(step.stage));
        let manifest = store.manifest("web").unwrap();
        let media_type = serde_json::from_slice::<serde_json::Value>(&manifest).unwrap()["mediaType"].as_str().unwrap().to_owned();
        PushSource { manifest, media_type, open: Box::new(open), report }
    };
    let pushed = store.push(&registry.image(), None, outgoing()).await.unwrap();
    steps.lock().unwrap().dedup();
    use PushStage::{Compressing, Present, Uploaded, Uploading};
    assert_eq!(std::mem::take(&mut *steps.lock().unwrap()), [Compressing, Uploading, Uploaded, Uploading, Uploaded]);
    assert_eq!(store.push(&registry.image(), None, outgoing()).await.unwrap(), pushed);
    assert_eq!((&steps.lock().unwrap()[..], *opened.lock().unwrap()), (&[Present, Present][..], 3));

    let (_dir, other) = registry.store();
    let pulled = other.pull(&registry.image(), None, |_| {}).await.unwrap();
    assert_eq!((&pulled.id, &pulled.digest), (&image.id, &pushed.digest));
    let manifest: serde_json::Value = serde_json::from_slice(&other.manifest(&pulled.digest).unwrap()).unwrap();
    let layer = &manifest["layers"][0];
    assert!(layer["mediaType"].as_str().unwrap().ends_with("gzip") && layer["size"].as_u64().unwrap() < 10_000, "{layer}");
}
