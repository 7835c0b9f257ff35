//! Asks what an image is and fetches none of its layers. As in a pull, the cluster is asked before the registry that the name says.

use cluster_types::ImageRef;

use super::registry::Registry;
use super::{Credentials, accepted, expect};
use crate::digest::Digest;
use crate::error::ImageError;
use crate::manifest::{self, Document};
use crate::store::Inner;

/// What a registry has under a name.
#[derive(Debug, Clone)]
pub struct Survey {
    /// Of the manifest or index.
    pub digest: String,
    /// That, byte for byte.
    pub manifest: Vec<u8>,
    /// What the image says of itself; none when it is a choice of images.
    pub config: Option<Vec<u8>>,
}

/// See the module.
pub(crate) async fn survey(inner: &Inner, image: &ImageRef, credentials: Option<Credentials>) -> Result<Survey, ImageError> {
    if let Some(near) = inner.own_registry.get().cloned() {
        let own = Registry::own(inner, ImageRef { registry: near, ..image.clone() }, None)?;
        if image.is_own() {
            return ask(&own, image).await;
        }
        if let Ok(found) = ask(&own.in_place_of(&image.registry), image).await {
            return Ok(found);
        }
    }
    ask(&Registry::outside(inner, image.clone(), credentials).await?, image).await
}

async fn ask(registry: &Registry, image: &ImageRef) -> Result<Survey, ImageError> {
    let manifest = registry.manifest(image.digest.as_deref().or(image.tag.as_deref()).unwrap_or("latest"), &accepted()).await?;
    let digest = Digest::of(&manifest);
    expect(&digest, image.digest.as_deref())?;
    let config = match manifest::parse(&manifest)? {
        Document::Index(_) => None,
        Document::Manifest(manifest) => {
            let config = registry.configuration(&manifest.config.digest).await?;
            expect(&Digest::of(&config), Some(manifest.config.digest.as_str()))?;
            Some(config)
        }
    };
    Ok(Survey { digest: digest.to_string(), manifest, config })
}
