//! The interface for querying external registries. It is a trait, because image handling belongs to
//! the node and the daemon provides it.

use cluster_types::{ImageRef, Manifest, Platform, RegistryCredentials};

/// Resolves image tags and queries registries for this manager.
#[tonic::async_trait]
pub trait TagResolver: Send + Sync + 'static {
    /// Resolves a tag to its current digest.
    async fn resolve(&self, image: &ImageRef) -> TagResolution;

    /// Fetches the manifest of an external image that is referenced by digest, and verifies the
    /// digest.
    ///
    /// # Errors
    /// Returns a message for users that explains why the registry did not provide it.
    async fn fetch_manifest(&self, image: &ImageRef) -> Result<Manifest, String>;

    /// Returns the volumes and ports that an image declares. The default implementation reports none.
    ///
    /// # Errors
    /// Returns the reason why the image's configuration cannot be read.
    async fn declarations(&self, _image: &ImageRef) -> Result<ImageDeclarations, String> {
        Ok(ImageDeclarations::default())
    }

    /// Returns the platforms of an image that is referenced by digest, or none if they cannot be
    /// determined.
    async fn platforms(&self, _: &ImageRef) -> Vec<Platform> {
        Vec::new()
    }

    /// Verifies credentials with an external registry. Returns the registry's token server if it
    /// must be stored with them.
    ///
    /// # Errors
    /// Returns a message for users that explains why the login failed.
    async fn verify_login(&self, registry: &str, login: &RegistryCredentials) -> Result<Option<String>, String>;
}

/// The parts of an image's configuration that affect a service's spec.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ImageDeclarations {
    /// The paths that the image declares with `VOLUME`.
    pub volumes: Vec<String>,
    /// The TCP ports that the image declares with `EXPOSE`, in ascending order.
    pub ports: Vec<u16>,
}

/// The result of resolving a tag.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TagResolution {
    /// The digest that the tag points to.
    Digest(String),
    /// The tag could not be resolved.
    Unresolved {
        /// The kind of failure.
        failure: LookupFailure,
        /// The reason, as a message for users.
        reason: String,
        /// The digest of the image that this manager's host has under that name, if any.
        here: Option<String>,
    },
}

/// Why a tag could not be resolved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LookupFailure {
    /// The registry did not respond.
    Unreachable,
    /// The registry does not have the tag (404).
    NotFound,
    /// The registry responded with another error, such as 401, 403, 429 or 5xx.
    Refused,
}
