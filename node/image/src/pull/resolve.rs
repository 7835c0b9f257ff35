//! Resolves an image reference to its manifest and configuration without downloading layers. As in
//! a pull, the cluster registry is tried before the registry in the image's name.

use cluster_oci::Digest;
use cluster_types::{ImageRef, Platform};

use super::registry::Registry;
use super::sources::{self, Purpose};
use super::{Credentials, manifests};
use crate::error::ImageError;
use crate::manifest::{self, Document};
use crate::store::Inner;

/// The manifest and configuration that a reference points to.
#[derive(Debug, Clone)]
pub struct ResolvedImage {
    /// The digest of the manifest or index.
    pub digest: String,
    /// The raw manifest or index.
    pub manifest: Vec<u8>,
    /// The raw image configuration, or `None` for an index.
    pub config: Option<Vec<u8>>,
}

impl ResolvedImage {
    /// Returns the platforms that the image supports, or an empty list if any of them is
    /// unspecified.
    pub(crate) fn platforms(&self) -> Vec<Platform> {
        match (&self.config, manifest::parse(&self.manifest)) {
            (Some(config), _) => manifest::platforms([serde_json::from_slice(config).ok()]),
            (None, Ok(Document::Index(listed))) => manifest::platforms(listed.into_iter().map(|entry| entry.platform)),
            (None, _) => Vec::new(),
        }
    }
}

/// Fetches the manifest and configuration of `image`.
pub(crate) async fn resolve_image(inner: &Inner, image: &ImageRef, credentials: Option<Credentials>) -> Result<ResolvedImage, ImageError> {
    if let Some(near) = inner.own_registry.get().cloned() {
        let own = Registry::local(inner, ImageRef { registry: near, ..image.clone() }, None).await?;
        if image.is_cluster_registry() {
            return resolve_in(inner, own).await;
        }
        if let Ok(found) = resolve_in(inner, own.in_place_of(&image.registry)).await {
            return Ok(found);
        }
    }
    sources::try_in_order(inner, image, credentials, Purpose::Lookup, |registry| resolve_in(inner, registry)).await
}

async fn resolve_in(inner: &Inner, registry: Registry) -> Result<ResolvedImage, ImageError> {
    let manifest = manifests::by_reference(inner, &registry).await?;
    let config = match manifest::parse(&manifest)? {
        Document::Index(_) => None,
        Document::Manifest(manifest) => Some(manifests::configuration(inner, &registry, manifest.config.digest.as_str()).await?),
    };
    Ok(ResolvedImage { digest: Digest::sha256(&manifest).to_string(), manifest, config })
}
