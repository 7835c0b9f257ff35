//! Tests against a real registry, Debian's `docker-registry`, with images pushed by an independent
//! client.

use std::path::Path;
use std::process::{Child, Command, Stdio};

use oci_client::client::{Client, ClientConfig, ClientProtocol, Config, ImageLayer};
use oci_client::secrets::RegistryAuth;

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

    async fn push(&self, layers: &[Vec<u8>], auth: &RegistryAuth) {
        let protocol = ClientProtocol::HttpsExcept(vec![self.address.clone()]);
        let client = Client::new(ClientConfig { protocol, ..ClientConfig::default() });
        let packed: Vec<_> = layers.iter().map(|layer| ImageLayer::oci_v1_gzip(gzip(layer), None)).collect();
        let config = Config::oci_v1(config(layers).to_string().into_bytes(), None);
        let reference = format!("{}/web:1", self.address).parse().unwrap();
        client.push(&reference, &packed, config, auth, None).await.unwrap();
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
async fn what_another_client_pushed_is_pulled() {
    let registry = Registry::start(None).await;
    let layers = [layer("base"), Tar::new().folder("etc/").file("etc/motd", vec![b'x'; 3 << 20]).done()];
    registry.push(&layers, &RegistryAuth::Anonymous).await;
    let (_dir, store) = registry.store();
    let (image, _) = store.ensure(&registry.image().to_string()).await.unwrap();
    assert_eq!(image.id, Digest::of(config(&layers).to_string().as_bytes()).to_string());
    assert_eq!(std::fs::metadata(image.layers[1].join("etc/motd")).unwrap().len(), 3 << 20);
    let absent = ImageRef { tag: Some("absent".to_owned()), ..registry.image() };
    assert!(matches!(store.pull(&absent, None, |_| {}).await, Err(ImageError::NotFound { .. })));
}

/// After a tag is pushed again, the local tag still resolves to the old image, and the new digest
/// resolves to the new one.
#[tokio::test]
async fn a_tag_is_looked_up_and_pinned_content_is_found_and_pulled_by_its_digest() {
    let registry = Registry::start(None).await;
    registry.push(&[layer("one")], &RegistryAuth::Anonymous).await;
    let (_dir, store) = registry.store();
    let tag = registry.image();
    let (old, _) = store.ensure(&tag.to_string()).await.unwrap();
    assert_eq!(store.look_up(&tag).await.unwrap(), old.digest);
    registry.push(&[layer("two")], &RegistryAuth::Anonymous).await;
    let digest = store.look_up(&tag).await.unwrap();
    assert_ne!(digest, old.digest);
    let pinned = ImageRef { digest: Some(digest.clone()), ..tag.clone() };
    let (new, _) = store.ensure(&pinned.to_string()).await.unwrap();
    assert_eq!((&new.digest, std::fs::read_to_string(new.layers[0].join("etc/motd")).unwrap().as_str()), (&digest, "two"));
    assert_eq!(store.resolve(&tag.to_string()).unwrap().id, old.id);
    drop(registry);
    assert_eq!(store.ensure(&pinned.to_string()).await.unwrap().0, new, "a local image needs no registry request");
    assert!(matches!(store.look_up(&tag).await, Err(ImageError::Unreachable { .. })));
    let imported = crate::fixture::docker_archive("own", &[layer("own")]);
    let own = store.import(std::io::Cursor::new(imported), None).await.unwrap().remove(0);
    assert_eq!(store.look_up(&"own".parse().unwrap()).await.unwrap(), own.id, "an imported image needs no registry request");
    assert_eq!(store.resolve(&format!("own:latest@{}", own.id)), Some(own));
}

#[tokio::test]
async fn a_registry_with_users_wants_the_right_password() {
    // The user is "ann" and the password is "secret".
    let registry = Registry::start(Some("ann:$2y$04$HHd08Pgs3q/N92VMv8HTnOSXq3w6jP5m.opTMEwnAQA/c.D5KddMy\n")).await;
    registry.push(&[layer("x")], &RegistryAuth::Basic("ann".to_owned(), "secret".to_owned())).await;
    let (_dir, store) = registry.store();
    for wrong in [None, Some(("ann".to_owned(), "wrong".to_owned()))] {
        let error = store.pull(&registry.image(), wrong, |_| {}).await.unwrap_err();
        assert!(matches!(error, ImageError::NotAuthorised { .. }), "{error}");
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
    let tar = Tar::new().file("text", vec![b'x'; 1 << 20]).done();
    let archive = crate::fixture::docker_archive("web", std::slice::from_ref(&tar));
    let image = store.import(std::io::Cursor::new(archive), None).await.unwrap().remove(0);
    let (steps, opened) = (Arc::new(Mutex::new(Vec::new())), Arc::new(Mutex::new(0)));
    let outgoing = || {
        let (tar, config, steps, opened) = (tar.clone(), store.configuration("web").unwrap().0, Arc::clone(&steps), Arc::clone(&opened));
        let open = move |digest: String| {
            *opened.lock().unwrap() += 1;
            let content: BlobStream = match (digest == Digest::of(&tar).as_str(), *opened.lock().unwrap()) {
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
        Outgoing { manifest, media_type, open: Box::new(open), report }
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
