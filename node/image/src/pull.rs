//! Pulls an image from a registry: manifest, configuration and layers, each checked against its digest before it is taken in.
//!
//! Layers that other images have brought are not downloaded again. What a broken pull has brought stays until the store is swept, so that
//! the next attempt continues with the missing layers; nothing of it is visible as an image. Callers that want the same image at the same time share one pull.

mod challenge;
mod download;
mod progress;
mod push;
mod registry;
mod survey;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use cluster_types::ImageRef;
use futures::future::{BoxFuture, FutureExt, Shared, WeakShared};
use futures::stream::{self, Stream, StreamExt, TryStreamExt};

use crate::config;
use crate::digest::Digest;
use crate::error::ImageError;
use crate::image::Image;
use crate::limits::{CONFIG_BYTES, MANIFEST_BYTES};
use crate::manifest::{self, Descriptor, Document, INDEX_TYPES, MANIFEST_TYPES, Manifest};
use crate::store::{Candidate, Hold, Inner, blocking};
pub use progress::PullProgress;
pub use push::Outgoing;
pub(crate) use push::push;
use registry::Registry;
pub use survey::Survey;
pub(crate) use survey::survey;

/// Layers that are downloaded at the same time.
const PARALLEL: usize = 3;
/// Bytes on the disk for each byte that is downloaded: the packed layer and, as a rule, thrice that unpacked.
const UNPACKED: u64 = 4;

/// Who asks: name and password.
pub type Credentials = (String, String);
/// Knows who we are to a registry, when nobody says it.
pub type Logins = Arc<dyn Fn(String) -> BoxFuture<'static, Option<Credentials>> + Send + Sync>;
type Key = (String, Option<Credentials>);
type Outcome = Result<Image, ImageError>;
type Running = BoxFuture<'static, Outcome>;
type Report = Arc<dyn Fn(PullProgress) + Send + Sync>;

/// The pulls in progress.
#[derive(Default)]
pub(crate) struct Pulls(Mutex<HashMap<Key, WeakShared<Running>>>);

impl Pulls {
    /// Joins the pull with this key, or starts it. It is given up when nobody waits for it any more.
    fn join(&self, key: Key, start: impl FnOnce() -> Running) -> Shared<Running> {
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

/// Pulls an image, or waits for the pull of it that is under way.
pub(crate) async fn pull(inner: &Arc<Inner>, image: &ImageRef, credentials: Option<Credentials>, report: Report) -> Outcome {
    let key = (image.to_string(), credentials.clone());
    let start = || {
        let (inner, image) = (Arc::clone(inner), image.clone());
        async move { run(&inner, &image, credentials, report).await }.boxed()
    };
    inner.pulls.join(key, start).await
}

/// The digest that a registry has for a tag now.
pub(crate) async fn look_up(inner: &Inner, image: &ImageRef) -> Result<String, ImageError> {
    let bytes =
        Registry::outside(inner, image.clone(), None).await?.manifest(image.tag.as_deref().unwrap_or("latest"), &accepted()).await?;
    manifest::parse(&bytes)?;
    Ok(Digest::of(&bytes).to_string())
}

/// The manifest or the index that an image names by its digest, from its registry outside.
pub(crate) async fn describe(inner: &Inner, image: &ImageRef) -> Result<Vec<u8>, ImageError> {
    let digest = image.digest.as_deref().ok_or_else(|| ImageError::Missing(image.to_string()))?;
    let bytes = Registry::outside(inner, image.clone(), None).await?.manifest(digest, &accepted()).await?;
    expect(&Digest::of(&bytes), Some(digest)).map(|()| bytes)
}

/// Whether a registry outside lets somebody in.
pub(crate) async fn enter(inner: &Inner, registry: &str, credentials: Credentials) -> Result<(), ImageError> {
    let nothing = ImageRef { registry: registry.to_owned(), repository: String::new(), tag: None, digest: None };
    let is_own = nothing.is_own();
    let registry = if is_own {
        Registry::own(inner, nothing, Some(credentials))?
    } else {
        Registry::outside(inner, nothing, Some(credentials)).await?
    };
    registry.enter().await
}

fn accepted() -> Vec<&'static str> {
    [MANIFEST_TYPES, INDEX_TYPES].concat()
}

/// A layer as a registry sends it. Nothing of it is checked.
pub(crate) async fn layer(
    inner: &Inner,
    image: ImageRef,
    digest: &Digest,
) -> Result<impl Stream<Item = Result<Bytes, ImageError>> + Send + use<>, ImageError> {
    let registry = Registry::outside(inner, image, None).await?;
    let response = registry.blob(digest).await?;
    Ok(response.bytes_stream().map(move |piece| piece.map_err(|error| registry.broken(error))))
}

async fn run(inner: &Arc<Inner>, image: &ImageRef, credentials: Option<Credentials>, report: Report) -> Outcome {
    let outcome = fetch_near(inner, image, credentials, report).await;
    if outcome.as_ref().is_err_and(ImageError::is_full) {
        let inner = Arc::clone(inner);
        blocking(move || inner.sweep()).await?;
    }
    outcome
}

/// A name that the cluster has is the cluster's, and what is named by its digest is the same everywhere: it is asked first.
async fn fetch_near(inner: &Arc<Inner>, image: &ImageRef, credentials: Option<Credentials>, report: Report) -> Outcome {
    let outside = |credentials| Registry::outside(inner, image.clone(), credentials);
    let Some(near) = inner.own_registry.get().cloned() else {
        if image.is_own() {
            let reason = "this host's registry does not answer".to_owned();
            return Err(ImageError::Unreachable { registry: image.registry.clone(), reason });
        }
        return fetch(inner, image, outside(credentials).await?, report).await;
    };
    let own = Registry::own(inner, ImageRef { registry: near, ..image.clone() }, None)?;
    if image.is_own() {
        return fetch(inner, image, own, report).await;
    }
    match fetch(inner, image, own.in_place_of(&image.registry), Arc::clone(&report)).await {
        Err(missing) if !missing.is_full() => {
            let fetched = fetch(inner, image, outside(credentials).await?, report).await;
            // A registry that never had the image says less than the cluster, which has it and cannot give it now.
            fetched.map_err(|error| if matches!(missing, ImageError::NotFound { .. }) { error } else { missing })
        }
        outcome => outcome,
    }
}

async fn fetch(inner: &Arc<Inner>, image: &ImageRef, registry: Registry, report: Report) -> Outcome {
    report(PullProgress::Manifest);
    let (bytes, index, manifest) = choose(&registry, image).await?;
    let mut pins = inner.pins();
    for content in manifest.layers.iter().chain([&manifest.config]) {
        pins.add(&content.digest);
    }
    if manifest.config.size > CONFIG_BYTES {
        return Err(ImageError::Manifest { what: "configuration", reason: format!("it is larger than {CONFIG_BYTES} bytes") });
    }
    download::blob(inner, &registry, manifest.config.clone(), &report).await?;
    let (missing, here) = missing(inner, &manifest, &report).await?;
    let downloads = missing.into_iter().map(|content| download::blob(inner, &registry, content, &report));
    stream::iter(downloads).buffer_unordered(PARALLEL).try_collect::<()>().await?;
    report(PullProgress::Unpacking);
    let candidate = Candidate { manifest: bytes, index, names: vec![name(image)], fetched: true };
    let inner = Arc::clone(inner);
    blocking(move || {
        let admitted = inner.admit(&candidate)?;
        pins.settle();
        drop(here);
        Ok(admitted)
    })
    .await
}

/// The layers that must come, room made for them; and the promise that the others stay.
async fn missing(inner: &Arc<Inner>, manifest: &Manifest, report: &Report) -> Result<(Vec<Descriptor>, Vec<Hold>), ImageError> {
    let (inner, id) = (Arc::clone(inner), manifest.config.digest.clone());
    let (layers, report) = (manifest.layers.clone(), Arc::clone(report));
    blocking(move || {
        let mut unpacked = inner.unpacked(&config::parse(&inner.disk.get(&id, CONFIG_BYTES)?)?.diff_ids);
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
        inner.make_room(packed.saturating_mul(UNPACKED))?;
        Ok((missing, here))
    })
    .await
}

/// The manifest for this host, and the index it came from.
async fn choose(registry: &Registry, image: &ImageRef) -> Result<(Vec<u8>, Option<Digest>, Manifest), ImageError> {
    let wanted = image.digest.as_deref().or(image.tag.as_deref()).unwrap_or("latest");
    let bytes = registry.manifest(wanted, &accepted()).await?;
    let digest = Digest::of(&bytes);
    expect(&digest, image.digest.as_deref())?;
    let listed = match manifest::parse(&bytes)? {
        Document::Manifest(manifest) => return Ok((bytes, None, manifest)),
        Document::Index(listed) => listed,
    };
    let chosen = manifest::choose(&listed)?;
    if chosen.size > MANIFEST_BYTES {
        return Err(ImageError::Manifest { what: "manifest", reason: format!("it is larger than {MANIFEST_BYTES} bytes") });
    }
    let bytes = registry.manifest(chosen.digest.as_str(), &MANIFEST_TYPES).await?;
    expect(&Digest::of(&bytes), Some(chosen.digest.as_str()))?;
    match manifest::parse(&bytes)? {
        Document::Manifest(manifest) => Ok((bytes, Some(digest), manifest)),
        Document::Index(_) => Err(ImageError::Manifest { what: "index", reason: "it points to another index".to_owned() }),
    }
}

fn expect(found: &Digest, expected: Option<&str>) -> Result<(), ImageError> {
    match expected {
        Some(expected) if expected != found.as_str() => {
            Err(ImageError::Digest { what: "the image's manifest".to_owned(), expected: expected.to_owned(), found: found.to_string() })
        }
        Some(_) | None => Ok(()),
    }
}

/// What the image is called here. A tag beside a digest is not taken over: it may mean another image by now.
fn name(image: &ImageRef) -> String {
    let tag = if image.digest.is_some() { None } else { image.tag.clone() };
    ImageRef { tag, ..image.clone() }.to_string()
}

#[cfg(test)]
mod tests;
