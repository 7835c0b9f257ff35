//! Fetches manifests with as few GET requests as possible, because Docker Hub counts each GET, but
//! not HEAD, against its pull rate limit.
//!
//! Tags are resolved with HEAD. Manifests are fetched by digest, and the most recent ones are
//! cached in memory.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use cluster_oci::Digest;
use reqwest::Method;
use reqwest::header::ACCEPT;

use super::registry::{Registry, Request};
use crate::error::ImageError;
use crate::limits::{MAX_CONFIG_BYTES, MAX_MANIFEST_BYTES};
use crate::manifest::{self, INDEX_TYPES, MANIFEST_TYPES};
use crate::store::Inner;

/// The timeout of the GET request that fetches the error details after a failed HEAD.
const ERROR_DETAIL_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum number of cached manifests. Their total size is limited to [`MAX_MANIFEST_BYTES`].
const MAX_CACHED_MANIFESTS: usize = 256;
const MANIFEST_DESCRIPTION: &str = "its manifest";

/// A cache of manifests and configurations from external registries, keyed by
/// `registry/repository@digest`, oldest first.
#[derive(Default)]
pub(crate) struct ManifestCache(Mutex<VecDeque<(String, Vec<u8>)>>);

impl ManifestCache {
    fn get(&self, key: &str) -> Option<Vec<u8>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).iter().find(|(known, _)| known == key).map(|(_, bytes)| bytes.clone())
    }

    fn insert(&self, key: String, bytes: Vec<u8>) {
        let mut entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        entries.retain(|(known, _)| *known != key);
        entries.push_back((key, bytes));
        while entries.len() > MAX_CACHED_MANIFESTS || entries.iter().map(|(_, bytes)| bytes.len() as u64).sum::<u64>() > MAX_MANIFEST_BYTES
        {
            entries.pop_front();
        }
    }
}

/// Fetches the manifest or index that the image reference points to.
pub(super) async fn by_reference(inner: &Inner, registry: &Registry) -> Result<Vec<u8>, ImageError> {
    match &registry.image().digest {
        Some(digest) => by_digest(inner, registry, digest).await,
        None if registry.is_local() => {
            registry.read(&request(registry, Method::GET, tag(registry)), MANIFEST_DESCRIPTION, MAX_MANIFEST_BYTES).await
        }
        None => by_digest(inner, registry, resolve(inner, registry).await?.as_str()).await,
    }
}

/// Fetches and verifies the manifest or index with this digest.
pub(super) async fn by_digest(inner: &Inner, registry: &Registry, digest: &str) -> Result<Vec<u8>, ImageError> {
    cached(inner, registry, digest, &request(registry, Method::GET, digest), ("the image's manifest", MAX_MANIFEST_BYTES)).await
}

/// Fetches and verifies the configuration with this digest.
pub(super) async fn configuration(inner: &Inner, registry: &Registry, digest: &str) -> Result<Vec<u8>, ImageError> {
    let request = registry.request(Method::GET, &format!("blobs/{digest}"));
    cached(inner, registry, digest, &request, ("the image's configuration", MAX_CONFIG_BYTES)).await
}

async fn cached(
    inner: &Inner,
    registry: &Registry,
    digest: &str,
    request: &Request,
    (what, limit): (&str, u64),
) -> Result<Vec<u8>, ImageError> {
    let key = key(registry, digest);
    if let Some(bytes) = inner.manifests.get(&key) {
        return Ok(bytes);
    }
    let bytes = registry.read(request, what, limit).await?;
    verify(what, &bytes, digest)?;
    if !registry.is_local() {
        inner.manifests.insert(key, bytes.clone());
    }
    Ok(bytes)
}

/// Returns the digest that the image's tag currently points to.
pub(super) async fn resolve(inner: &Inner, registry: &Registry) -> Result<Digest, ImageError> {
    let get = request(registry, Method::GET, tag(registry));
    let bytes = match registry.call(&request(registry, Method::HEAD, tag(registry))).await {
        Ok(response) => {
            let header = response.headers().get("docker-content-digest").and_then(|header| header.to_str().ok());
            match header.and_then(|digest| Digest::parse_sha256(digest).ok()) {
                Some(digest) => return Ok(digest),
                None => registry.read(&get, MANIFEST_DESCRIPTION, MAX_MANIFEST_BYTES).await?,
            }
        }
        // Fall back to GET, because a HEAD response has no body with error details and some
        // registries do not support HEAD.
        Err(error @ (ImageError::Registry { .. } | ImageError::NotAuthorized { .. })) => {
            match tokio::time::timeout(ERROR_DETAIL_TIMEOUT, registry.read_once(&get, MANIFEST_DESCRIPTION, MAX_MANIFEST_BYTES)).await {
                Ok(Ok(bytes)) => bytes,
                Ok(Err(failure)) if !failure.error.is_unreachable() => return Err(failure.error),
                _ => return Err(error),
            }
        }
        Err(error) => return Err(error),
    };
    manifest::parse(&bytes)?;
    let digest = Digest::sha256(&bytes);
    inner.manifests.insert(key(registry, digest.as_str()), bytes);
    Ok(digest)
}

/// Checks that `bytes` have the digest `expected`.
fn verify(what: &str, bytes: &[u8], expected: &str) -> Result<(), ImageError> {
    let found = Digest::sha256(bytes);
    if found.as_str() == expected {
        return Ok(());
    }
    Err(ImageError::Digest { what: what.to_owned(), expected: expected.to_owned(), found: found.to_string() })
}

fn request(registry: &Registry, method: Method, wanted: &str) -> Request {
    registry.request(method, &format!("manifests/{wanted}")).header(ACCEPT, [MANIFEST_TYPES, INDEX_TYPES].concat().join(", "))
}

fn tag(registry: &Registry) -> &str {
    registry.image().tag.as_deref().unwrap_or("latest")
}

fn key(registry: &Registry, digest: &str) -> String {
    format!("{}/{}@{digest}", registry.image().registry, registry.image().repository)
}
