//! Lists, resolves, deletes and prunes cluster images for clients of this host's daemon.

use std::sync::Arc;

use cluster_api::{ApiError, ApiErrorKind, pb};
use cluster_build::{ImageCheck, TagLookup};
use cluster_image::{Image, ImageError, Lease};
use cluster_types::ImageRef;
use tonic::Status;

use super::NodeRegistry;
use super::managers::ask;
use crate::images::to_api_error;

impl NodeRegistry {
    /// Returns all tags of the cluster, or an empty list if the host is not in a cluster.
    ///
    /// # Errors
    /// No manager responds.
    pub(crate) async fn cluster_images(&self) -> Result<Vec<pb::KeptImage>, ApiError> {
        if self.link.local_node().is_none() {
            return Ok(Vec::new());
        }
        Ok(ask!(self.link, None, show_images(pb::ShowImagesRequest {}))?.images)
    }

    /// Resolves a reference in the cluster, or else on this host, and makes the image available
    /// locally. Returns it with a lease that prevents its removal. Tags are not resolved at
    /// external registries.
    ///
    /// # Errors
    /// The image is not found or cannot be fetched.
    pub(crate) async fn ensure_current(&self, reference: &str) -> Result<(Image, Lease), Status> {
        let named = reference.parse::<ImageRef>().ok();
        let digest = match &named {
            Some(named) if named.digest.is_none() && self.link.local_node().is_some() => self.resolve_listed_tag(named).await?,
            _ => None,
        };
        let found = match (digest, named) {
            (Some(digest), Some(named)) => {
                let found = self.images.ensure(&ImageRef { digest: Some(digest), ..named.clone() }.to_string()).await;
                // An image that was fetched by digest may not have the requested name locally, so
                // add the name to the result.
                found.map(|(mut image, hold)| {
                    let name = named.to_string();
                    if !image.names.contains(&name) {
                        image.names.push(name);
                    }
                    (image, hold)
                })
            }
            // A local image is not fetched again.
            _ => match self.images.resolve(reference) {
                Some(image) => self.images.ensure(&image.digest).await,
                None => Err(ImageError::Missing(reference.to_owned())),
            },
        };
        found.map_err(|error| to_api_error(&error).into())
    }

    /// Resolves a tag for an operator who inspects or copies an image. That includes the tags of limited tokens, unless
    /// this host has pulled an image with the same name.
    async fn resolve_listed_tag(&self, named: &ImageRef) -> Result<Option<String>, ApiError> {
        let (shared, name) = (self.resolve_tag(named, None).await?, named.to_string());
        let is_pulled = || self.images.resolve(&name).is_some() && self.images.local_images().iter().all(|it| !it.names.contains(&name));
        if shared.is_some() || is_pulled() {
            return Ok(shared);
        }
        let listed = format!("{}:{}", named.cluster_repository(), named.tag.as_deref().unwrap_or_default());
        Ok(self.cluster_images().await?.into_iter().find(|image| image.name == listed && !image.loose).map(|image| image.digest))
    }

    /// Returns the function through which a build resolves the cluster's tags, for a token with these limits.
    pub(crate) fn tag_lookup(self: &Arc<Self>, limits: Option<pb::TokenLimits>) -> TagLookup {
        let registry = Arc::clone(self);
        Arc::new(move |image| {
            let (registry, limits) = (Arc::clone(&registry), limits.clone());
            Box::pin(async move { registry.resolve_tag(&image, limits).await.map_err(|error| error.message) })
        })
    }

    /// Returns the function through which a build asks whether a token with these limits may read an image.
    pub(crate) fn image_check(self: &Arc<Self>, limits: pb::TokenLimits) -> ImageCheck {
        let registry = Arc::clone(self);
        Arc::new(move |digest| {
            let request = pb::FindImageRequest { digest, limits: Some(limits.clone()), ..pb::FindImageRequest::default() };
            let registry = Arc::clone(&registry);
            Box::pin(async move { registry.may_read(request).await.map_err(|error| error.message) })
        })
    }

    async fn may_read(&self, request: pb::FindImageRequest) -> Result<bool, ApiError> {
        match ask!(self.link, None, find_image(request)) {
            Err(error) if error.kind == ApiErrorKind::Denied => Ok(false),
            answer => answer.map(|_| true),
        }
    }

    /// Resolves a tag for a token with these limits, or else for all stacks.
    pub(crate) async fn resolve_tag(&self, named: &ImageRef, limits: Option<pb::TokenLimits>) -> Result<Option<String>, ApiError> {
        let (repository, tag) = (named.cluster_repository(), named.tag.clone().unwrap_or_default());
        let request = pb::FindImageRequest { repository, tag, digest: String::new(), vouched: !named.is_cluster_registry(), limits };
        let found = ask!(self.link, None, find_image(request))?.manifest;
        Ok(found.and_then(|manifest| Some(manifest.name.split_once('@')?.1.to_owned())))
    }

    /// Deletes a reference from the cluster, and returns whether it existed.
    ///
    /// # Errors
    /// The reference belongs to another host or to a user, or no manager responds.
    pub(crate) async fn delete(&self, reference: &str) -> Result<bool, ApiError> {
        let (Some(place), Ok(named)) = (self.link.local_node(), reference.parse::<ImageRef>()) else { return Ok(false) };
        let (repository, by_operator) = (named.cluster_repository(), place.is_manager());
        let (tag, digest) = (named.tag.filter(|_| named.digest.is_none()).unwrap_or_default(), named.digest.unwrap_or_default());
        let request = pb::WithdrawImageRequest { repository, tag, digest, by_operator };
        Ok(ask!(self.link, None, withdraw_image(request))?.found)
    }

    /// Removes the cluster images that are untagged and unused. Does nothing on a worker, which is
    /// not authorized to prune.
    ///
    /// # Errors
    /// No manager responds.
    pub(crate) async fn prune(&self) -> Result<Vec<String>, ApiError> {
        let mut gone = Vec::new();
        while self.link.local_node().is_some_and(|place| place.is_manager()) {
            let more = ask!(self.link, None, prune_own_images(pb::PruneOwnImagesRequest {}))?.gone;
            if more.is_empty() {
                break;
            }
            gone.extend(more);
        }
        Ok(gone)
    }
}
