//! Queries external registries for this host's manager, through the host's image store.

use std::sync::Arc;
use std::time::Duration;

use cluster_image::{ImageError, ImageStore, helper_credentials};
use cluster_manager::{ImageDeclarations, LookupFailure, TagResolution, TagResolver};
use cluster_runtime::{ImageLease, ImageSource, LocalImage, RuntimeError};
use cluster_types::{ImageRef, Manifest, Platform, RegistryCredentials};

use crate::image_volumes::ImageVolumes;
use crate::registry::NodeRegistry;

/// The timeout of a registry request. It is short because a user is waiting for the result.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(8);
/// The timeout for finding an image's platforms. It is short because a service can be scheduled
/// without that information.
const PLATFORMS_TIMEOUT: Duration = Duration::from_secs(5);

struct HostTagResolver {
    images: ImageStore,
    registry: Arc<NodeRegistry>,
    volumes: ImageVolumes,
}

/// Returns the resolver of image tags for this host's manager.
pub fn resolver(images: ImageStore, registry: Arc<NodeRegistry>) -> Arc<dyn TagResolver> {
    Arc::new(HostTagResolver { images, registry, volumes: ImageVolumes::default() })
}

#[tonic::async_trait]
impl TagResolver for HostTagResolver {
    async fn resolve(&self, image: &ImageRef) -> TagResolution {
        let error = match with_timeout(REGISTRY_TIMEOUT, &image.registry, self.images.resolve_tag(image)).await {
            Ok(digest) => return TagResolution::Digest(digest),
            Err(error) => error,
        };
        let failure = match error {
            ImageError::Unreachable { .. } => LookupFailure::Unreachable,
            ImageError::NotFound { .. } => LookupFailure::NotFound,
            _ => LookupFailure::Refused,
        };
        let here = self.images.resolve(&image.to_string()).map(|found| found.index.unwrap_or(found.digest));
        TagResolution::Unresolved { failure, reason: error.to_string(), here }
    }

    async fn fetch_manifest(&self, image: &ImageRef) -> Result<Manifest, String> {
        let bytes =
            with_timeout(REGISTRY_TIMEOUT, &image.registry, self.images.fetch_manifest(image)).await.map_err(|error| error.to_string())?;
        Ok(self.registry.store_manifest(bytes).await?.into())
    }

    async fn declarations(&self, image: &ImageRef) -> Result<ImageDeclarations, String> {
        with_timeout(REGISTRY_TIMEOUT, &image.registry, self.volumes.get(&self.images, image)).await.map_err(|error| error.to_string())
    }

    async fn platforms(&self, image: &ImageRef) -> Vec<Platform> {
        let platforms = with_timeout(PLATFORMS_TIMEOUT, &image.registry, self.images.platforms(image)).await;
        platforms.inspect_err(|error| tracing::info!(%image, %error, "failed to determine the image's platforms")).unwrap_or_default()
    }

    async fn verify_login(&self, registry: &str, login: &RegistryCredentials) -> Result<Option<String>, String> {
        let credentials = match &login.helper {
            Some(helper) => helper_credentials(helper, registry).await?,
            None => (login.user.clone(), String::from_utf8_lossy(login.password.bytes()).into_owned()),
        };
        with_timeout(REGISTRY_TIMEOUT, registry, self.images.log_in(registry, credentials)).await.map_err(|error| error.to_string())
    }
}

async fn with_timeout<T>(limit: Duration, registry: &str, response: impl Future<Output = Result<T, ImageError>>) -> Result<T, ImageError> {
    let slow = |_| ImageError::Unreachable { registry: registry.to_owned(), reason: format!("no response within {} s", limit.as_secs()) };
    tokio::time::timeout(limit, response).await.map_err(slow)?
}

/// The images of a host's containers. A tag without a digest is looked up again for each container.
struct CurrentImages {
    images: ImageStore,
    registry: Arc<NodeRegistry>,
}

/// Returns the source of images for this host's runtime.
pub fn current_images(images: ImageStore, registry: Arc<NodeRegistry>) -> Arc<dyn ImageSource> {
    Arc::new(CurrentImages { images, registry })
}

impl CurrentImages {
    /// Returns a reference to the image that a tag now stands for, or `None` if that is unknown.
    async fn look_up(&self, tag: &ImageRef) -> Option<String> {
        if let Some(digest) = tokio::time::timeout(REGISTRY_TIMEOUT, self.registry.resolve_tag(tag, None)).await.ok()?.ok()? {
            return Some(ImageRef { digest: Some(digest), ..tag.clone() }.to_string());
        }
        let local = self.images.resolve(&tag.to_string())?;
        let digest = with_timeout(REGISTRY_TIMEOUT, &tag.registry, self.images.resolve_tag(tag)).await.ok()?;
        let is_current = [&local.id, &local.digest].into_iter().chain(&local.index).any(|known| *known == digest);
        Some(if is_current { local.digest } else { self.images.pull(tag, None, |_| {}).await.ok()?.digest })
    }
}

#[tonic::async_trait]
impl ImageSource for CurrentImages {
    /// As in Swarm, the host's own image is used if the registry does not respond.
    async fn ensure(&self, reference: &str) -> Result<(LocalImage, ImageLease), RuntimeError> {
        let current = match reference.parse::<ImageRef>() {
            Ok(tag) if tag.digest.is_none() && !reference.starts_with("sha256:") => self.look_up(&tag).await,
            _ => None,
        };
        ImageSource::ensure(&self.images, current.as_deref().unwrap_or(reference)).await
    }

    fn hold(&self, id: &str) -> Option<ImageLease> {
        self.images.hold(id)
    }
}
