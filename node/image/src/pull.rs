//! Pulls an image from a registry. The manifest, configuration and layers are each verified against
//! their digest before they are stored.
//!
//! Layers that are already in the store are not downloaded again. The blobs of a failed pull are
//! kept until the next sweep, so a retry only downloads the missing layers, but they are not
//! visible as an image. Concurrent pulls of the same image are merged into one.

mod blob;
mod challenge;
mod client;
mod credential_helper;
mod download;
mod manifests;
mod progress;
mod push;
mod registry;
mod resolve;
mod retry;
mod sources;
mod trust;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use cluster_oci::Digest;
use cluster_types::ImageRef;
use futures::future::{BoxFuture, FutureExt, Shared, WeakShared};
use futures::stream::{self, Stream, StreamExt, TryStreamExt};

use crate::config;
use crate::error::ImageError;
use crate::image::Image;
use crate::limits::MAX_CONFIG_BYTES;
use crate::manifest::{self, Descriptor, Document, IndexSearch, Manifest};
use crate::store::{Candidate, Inner, Lease, blocking};
use blob::BlobReader;
pub(crate) use client::Clients;
pub use credential_helper::helper_credentials;
pub(crate) use manifests::ManifestCache;
pub use progress::PullProgress;
pub use push::{BlobStream, PushProgress, PushSource, PushStage, PushedContent};
pub(crate) use push::{CompressedLayers, push};
use registry::Registry;
pub use resolve::ResolvedImage;
pub(crate) use resolve::resolve_image;
pub use sources::Mirror;
use sources::Purpose;

/// The maximum number of layers that are downloaded concurrently.
const MAX_CONCURRENT_DOWNLOADS: usize = 3;
/// The estimated disk space per downloaded byte: the compressed layer, plus typically three times
/// its size when unpacked.
const DISK_SPACE_FACTOR: u64 = 4;
/// How long a pull waits for this host's instance of the cluster registry while the daemon starts.
const REGISTRY_START_TIMEOUT: Duration = Duration::from_secs(30);

/// A user name and password.
pub type Credentials = (String, String);
/// The user name that marks a password as an identity token, which is an OAuth2 refresh token.
/// Docker's credential helpers use it too.
pub const IDENTITY_TOKEN: &str = "<token>";
/// Returns the stored credentials for a registry, or the error from its credential helper.
pub type LoginProvider = Arc<dyn Fn(String) -> BoxFuture<'static, Result<Option<StoredLogin>, String>> + Send + Sync>;

/// Registry credentials that are stored in the cluster.
#[derive(Clone)]
pub struct StoredLogin {
    /// The user name and password.
    pub credentials: Credentials,
    /// The token server, as `host[:port]`, that was accepted at login.
    pub token_server: Option<String>,
}

type PullKey = (String, Option<Credentials>);
type PullResult = Result<Image, ImageError>;
type PullFuture = BoxFuture<'static, PullResult>;
type ProgressCallback = Arc<dyn Fn(PullProgress) + Send + Sync>;

/// The pulls in progress.
#[derive(Default)]
pub(crate) struct Pulls(Mutex<HashMap<PullKey, WeakShared<PullFuture>>>);

impl Pulls {
    /// Joins the pull with this key, or starts it. The pull is canceled when its last waiter is
    /// dropped.
    fn join(&self, key: PullKey, start: impl FnOnce() -> PullFuture) -> Shared<PullFuture> {
        let mut running = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        running.retain(|_, pull| pull.upgrade().is_some_and(|pull| pull.peek().is_none()));
        if let Some(pull) = running.get(&key).and_then(WeakShared::upgrade) {
            return pull;
        }
        let pull = start().shared();
        running.extend(pull.downgrade().map(|weak| (key, weak)));
        pull
    }
}

/// Pulls an image, or waits for a pull of the same image that is already in progress.
pub(crate) async fn pull(inner: &Arc<Inner>, image: &ImageRef, credentials: Option<Credentials>, report: ProgressCallback) -> PullResult {
    let key = (image.to_string(), credentials.clone());
    let start = || {
        let (inner, image) = (Arc::clone(inner), image.clone());
        async move { run(&inner, &image, credentials, report).await }.boxed()
    };
    inner.pulls.join(key, start).await
}

/// Returns the digest that the tag currently points to in its registry.
pub(crate) async fn resolve_tag(inner: &Inner, image: &ImageRef) -> Result<String, ImageError> {
    let resolve = |registry| async move { Ok(manifests::resolve(inner, &registry).await?.to_string()) };
    sources::try_in_order(inner, image, None, Purpose::Lookup, resolve).await
}

/// Fetches a manifest or index by digest from the image's external registry.
pub(crate) async fn fetch_manifest(inner: &Inner, image: &ImageRef) -> Result<Vec<u8>, ImageError> {
    let digest = image.digest.as_deref().ok_or_else(|| ImageError::Missing(image.to_string()))?;
    sources::try_in_order(
        inner,
        image,
        None,
        Purpose::Lookup,
        |registry| async move { manifests::by_digest(inner, &registry, digest).await },
    )
    .await
}

/// Checks credentials against a registry. If `may_learn` is set, a registry with a verified
/// certificate may use any HTTPS token server. That token server is returned if it was not already
/// trusted.
pub(crate) async fn check_login(
    inner: &Inner,
    registry: &str,
    credentials: Credentials,
    may_learn: bool,
) -> Result<Option<String>, ImageError> {
    // Validate the registry name, because it becomes part of a URL and of a file path.
    if format!("{registry}/image").parse::<ImageRef>().is_err() {
        return Err(ImageError::Registry {
            registry: registry.escape_debug().to_string(),
            reason: "the address must have the form HOST[:PORT]".to_owned(),
        });
    }
    let nothing = ImageRef { registry: registry.to_owned(), repository: String::new(), tag: None, digest: None };
    let registry = if nothing.is_cluster_registry() {
        Registry::local(inner, nothing, Some(credentials)).await?
    } else {
        Registry::external(inner, nothing, Some(credentials)).await?.retrying_for(Purpose::Lookup.retry_window())
    };
    registry.check_login(may_learn).await
}

/// Streams a layer from a registry without verifying it.
pub(crate) async fn stream_layer(
    inner: &Inner,
    image: ImageRef,
    digest: &Digest,
) -> Result<impl Stream<Item = Result<Bytes, ImageError>> + Send + use<>, ImageError> {
    let reader =
        sources::try_in_order(inner, &image, None, Purpose::Transfer, |registry| BlobReader::open(Arc::new(registry), digest)).await?;
    Ok(reader.into_stream())
}

async fn run(inner: &Arc<Inner>, image: &ImageRef, credentials: Option<Credentials>, report: ProgressCallback) -> PullResult {
    let outcome = fetch_cluster_first(inner, image, credentials, report).await;
    if outcome.as_ref().is_err_and(ImageError::is_disk_full) {
        let inner = Arc::clone(inner);
        blocking(move || inner.sweep()).await?;
    }
    outcome
}

/// Pulls from the cluster registry first, then from external sources. The cluster's tags take
/// precedence, and content that is referenced by digest is the same everywhere.
async fn fetch_cluster_first(
    inner: &Arc<Inner>,
    image: &ImageRef,
    credentials: Option<Credentials>,
    report: ProgressCallback,
) -> PullResult {
    let mut awaits_registry = inner.awaits_registry.subscribe();
    drop(tokio::time::timeout(REGISTRY_START_TIMEOUT, awaits_registry.wait_for(|is_awaited| !is_awaited)).await);
    let from = |registry| fetch(inner, image, registry, Arc::clone(&report));
    let external = sources::try_in_order(inner, image, credentials, Purpose::Transfer, from);
    let Some(near) = inner.own_registry.get().cloned() else {
        if image.is_cluster_registry() {
            let reason = "the registry on this host is not responding".to_owned();
            return Err(ImageError::Unreachable { registry: image.registry.clone(), reason });
        }
        return external.await;
    };
    let own = Registry::local(inner, ImageRef { registry: near, ..image.clone() }, None).await?;
    if image.is_cluster_registry() {
        return from(own).await;
    }
    match from(own.in_place_of(&image.registry)).await {
        Err(missing) if !missing.is_disk_full() => {
            let fetched = external.await;
            // If the cluster registry has the image but cannot serve it right now, report the
            // cluster registry's error. It is more useful than an error from an external registry
            // that may never have had the image.
            fetched.map_err(|error| if matches!(missing, ImageError::NotFound { .. }) { error } else { missing })
        }
        outcome => outcome,
    }
}

async fn fetch(inner: &Arc<Inner>, image: &ImageRef, registry: Registry, report: ProgressCallback) -> PullResult {
    report(PullProgress::Manifest);
    let registry = Arc::new(registry);
    let (bytes, index, manifest) = select_manifest(inner, &registry).await?;
    let mut pins = inner.pins();
    for content in manifest.layers.iter().chain([&manifest.config]) {
        pins.add(&content.digest);
    }
    if manifest.config.size > MAX_CONFIG_BYTES {
        return Err(ImageError::Manifest { what: "configuration", reason: format!("it is larger than {MAX_CONFIG_BYTES} bytes") });
    }
    download::blob(inner, &registry, manifest.config.clone(), &report).await?;
    let (missing, here) = prepare_layers(inner, &manifest, &report).await?;
    let downloads = missing.into_iter().map(|content| download::blob(inner, &registry, content, &report));
    stream::iter(downloads).buffer_unordered(MAX_CONCURRENT_DOWNLOADS).try_collect::<()>().await?;
    report(PullProgress::Unpacking);
    let candidate = Candidate { manifest: bytes, index, names: vec![local_name(image)], fetched: true };
    let inner = Arc::clone(inner);
    blocking(move || {
        let admitted = inner.ingest(&candidate)?;
        pins.finish();
        drop(here);
        Ok(admitted)
    })
    .await
}

/// Frees disk space for the missing layers and returns them, along with leases on the layers that
/// are already present.
async fn prepare_layers(
    inner: &Arc<Inner>,
    manifest: &Manifest,
    report: &ProgressCallback,
) -> Result<(Vec<Descriptor>, Vec<Lease>), ImageError> {
    let (inner, id) = (Arc::clone(inner), manifest.config.digest.clone());
    let (layers, report) = (manifest.layers.clone(), Arc::clone(report));
    blocking(move || {
        let mut unpacked = inner.lease_unpacked_layers(&config::parse(&inner.disk.get(&id, MAX_CONFIG_BYTES)?)?.diff_ids);
        unpacked.resize_with(layers.len(), || None);
        let (mut missing, mut here) = (Vec::new(), Vec::new());
        for (layer, hold) in layers.into_iter().zip(unpacked) {
            match hold {
                Some(hold) => {
                    report(PullProgress::Present { digest: layer.digest.to_string() });
                    here.push(hold);
                }
                None => missing.push(layer),
            }
        }
        let packed = missing.iter().fold(0_u64, |sum, layer| sum.saturating_add(layer.size));
        inner.free_space(packed.saturating_mul(DISK_SPACE_FACTOR))?;
        Ok((missing, here))
    })
    .await
}

/// Fetches the manifest for this host's platform. Also returns the digest of the index that listed
/// it.
async fn select_manifest(inner: &Inner, registry: &Registry) -> Result<(Vec<u8>, Option<Digest>, Manifest), ImageError> {
    let mut bytes = manifests::by_reference(inner, registry).await?;
    let (mut index, mut search) = (None, IndexSearch::default());
    loop {
        let next = match manifest::parse(&bytes)? {
            Document::Manifest(manifest) => return Ok((bytes, index, manifest)),
            Document::Index(listed) => search.next(&listed)?,
        };
        index.get_or_insert_with(|| Digest::sha256(&bytes));
        bytes = manifests::by_digest(inner, registry, next.digest.as_str()).await?;
    }
}

/// Returns the name to store the image under. If the reference has a digest, its tag is dropped,
/// because the tag may now point to another image.
fn local_name(image: &ImageRef) -> String {
    let tag = if image.digest.is_some() { None } else { image.tag.clone() };
    ImageRef { tag, ..image.clone() }.to_string()
}

#[cfg(test)]
mod tests;
