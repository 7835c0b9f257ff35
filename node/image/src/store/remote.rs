//! Access to external registries for callers that fetch content on behalf of others. These methods
//! do not create local images.

use std::sync::Arc;

use bytes::Bytes;
use cluster_async::compile_once;
use cluster_oci::Digest;
use cluster_types::{ImageRef, Platform};
use futures::stream::{self, BoxStream, StreamExt as _};

use super::{ImageStore, Inner, blocking};
use crate::error::ImageError;
use crate::manifest;
use crate::pull::{self, Credentials, LoginProvider, ResolvedImage};

impl ImageStore {
    /// Sets the provider of stored credentials, which is used when a registry requires a login and
    /// the caller passed none. Only the first call has an effect.
    pub fn set_logins(&self, logins: LoginProvider) {
        let _ = self.inner.logins.set(logins);
    }

    /// Fetches the raw manifest of an image that is referenced by digest.
    ///
    /// # Errors
    /// Fails if the registry does not return the manifest.
    #[compile_once]
    pub async fn fetch_manifest(&self, image: &ImageRef) -> Result<Vec<u8>, ImageError> {
        pull::fetch_manifest(&self.inner, image).await
    }

    /// Fetches the manifest and configuration that a pull would use, without the layers.
    ///
    /// # Errors
    /// Fails if neither the cluster nor the image's registry returns them.
    #[compile_once]
    pub async fn resolve_remote(&self, image: &ImageRef, credentials: Option<Credentials>) -> Result<ResolvedImage, ImageError> {
        pull::resolve_image(&self.inner, image, credentials).await
    }

    /// Streams a layer or configuration, or a manifest if `is_manifest` is set, from the image's
    /// registry. The caller must verify the digest.
    ///
    /// # Errors
    /// Fails if the registry does not return the content.
    #[compile_once]
    pub async fn fetch_content(
        &self,
        image: ImageRef,
        digest: &str,
        is_manifest: bool,
    ) -> Result<BoxStream<'static, Result<Bytes, ImageError>>, ImageError> {
        if is_manifest {
            let bytes = self.fetch_manifest(&ImageRef { digest: Some(digest.to_owned()), ..image }).await?;
            return Ok(stream::iter([Ok(bytes.into())]).boxed());
        }
        let digest = Digest::parse_sha256(digest).map_err(|_| ImageError::Missing(digest.to_owned()))?;
        Ok(pull::stream_layer(&self.inner, image, &digest).await?.boxed())
    }

    /// Returns the platforms of an image that is referenced by digest, or an empty list if it
    /// specifies none.
    ///
    /// # Errors
    /// Fails if the image cannot be found on this host, in the cluster or in its registry.
    #[compile_once]
    pub async fn platforms(&self, image: &ImageRef) -> Result<Vec<Platform>, ImageError> {
        let here = image.digest.as_deref().and_then(|digest| self.resolve(digest)).filter(|found| found.index != image.digest);
        if let Some(found) = here {
            return Ok(manifest::platforms([serde_json::from_slice(&self.configuration(&found.digest)?.0).ok()]));
        }
        let survey = self.resolve_remote(image, None).await?;
        let (platforms, inner) = (survey.platforms(), Arc::clone(&self.inner));
        if let Some(config) = survey.config
            && let Err(error) = blocking(move || inner.share(&config)).await
        {
            tracing::debug!(%error, %image, "failed to cache the image's configuration; it will be fetched again");
        }
        Ok(platforms)
    }

    /// Checks credentials against a registry.
    ///
    /// # Errors
    /// Fails if the registry is unreachable or rejects the credentials.
    #[compile_once]
    pub async fn check_login(&self, registry: &str, credentials: Credentials) -> Result<(), ImageError> {
        pull::check_login(&self.inner, registry, credentials, false).await.map(drop)
    }

    /// Checks credentials that are about to be stored. If a registry with a verified certificate
    /// names a token server that is not trusted yet, the password is sent there and the server's
    /// `host[:port]` is returned, to be shown to the user and stored with the credentials.
    ///
    /// # Errors
    /// Fails if the registry is unreachable or rejects the credentials.
    #[compile_once]
    pub async fn log_in(&self, registry: &str, credentials: Credentials) -> Result<Option<String>, ImageError> {
        pull::check_login(&self.inner, registry, credentials, true).await
    }
}

impl Inner {
    /// Passes fetched content to this host's registry, so that no node has to fetch it again. This
    /// function blocks.
    fn share(&self, content: &[u8]) -> Result<(), ImageError> {
        let Some(layer_sink) = self.layer_sink.get() else { return Ok(()) };
        let file = self.disk.temp_file()?;
        std::fs::write(file.path(), content)
            .map_err(|error| ImageError::io("failed to write a temporary file in the image store", error))?;
        layer_sink(Digest::sha256(content).as_str(), file.path());
        Ok(())
    }
}
