//! The errors of the image store. Their messages appear in `service ps` and `cluster image …`.
//!
//! Errors are cloneable because several callers can wait for the same pull, and each receives its
//! error.

use std::io;
use std::sync::Arc;

/// An error from the image store or a registry.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ImageError {
    /// An I/O operation failed, for example because the disk is full.
    #[error("{what}: {source}")]
    Io {
        /// The operation that failed.
        what: String,
        /// The underlying error.
        source: Arc<io::Error>,
    },
    /// Another process has the store open.
    #[error("the image store {0} is in use by another process: give each daemon its own data directory")]
    Locked(String),
    /// The archive is corrupt, malicious or in an unknown format.
    #[error("invalid image archive: {0}")]
    Archive(String),
    /// A manifest, index or image configuration is malformed, ambiguous or exceeds a limit.
    #[error("invalid image {what}: {reason}")]
    Manifest {
        /// `manifest`, `index` or `configuration`.
        what: &'static str,
        /// The reason for the rejection.
        reason: String,
    },
    /// A layer is corrupt or malicious. None of it was stored.
    #[error("invalid layer {layer}: {reason}")]
    Layer {
        /// The layer's digest.
        layer: String,
        /// The reason, including the name of the offending entry.
        reason: String,
    },
    /// Content does not match its digest.
    #[error("{what} does not match its digest: expected {expected}, got {found}; the source is corrupt or has been tampered with")]
    Digest {
        /// A description of the content.
        what: String,
        /// The expected digest.
        expected: String,
        /// The actual digest.
        found: String,
    },
    /// The image is for another platform.
    #[error("the image is for {found}, but this host is {host}")]
    Platform {
        /// The platforms that the image supports.
        found: String,
        /// This host's platform.
        host: String,
    },
    /// The string is not a valid image reference.
    #[error(transparent)]
    Reference(#[from] cluster_types::InvalidImageRef),
    /// No local image has this name, ID or digest.
    #[error("no image `{0}` on this host")]
    Missing(String),
    /// An ID prefix matches several images.
    #[error("`{0}` matches several images; use a longer ID prefix")]
    Ambiguous(String),
    /// The image is in use by containers.
    #[error("image `{image}` is used by {users} container(s): remove them first")]
    InUse {
        /// The image reference that the caller passed.
        image: String,
        /// The number of containers.
        users: usize,
    },
    /// The image does not exist in the registry.
    #[error("{reference} does not exist in its registry (404 Not Found), or is private and requires a login")]
    NotFound {
        /// The full image reference.
        reference: String,
    },
    /// The registry denied access.
    #[error("not authorized to {action} {reference}: {reason}")]
    NotAuthorized {
        /// `pull` or `push`.
        action: &'static str,
        /// The full image reference.
        reference: String,
        /// The reason for the denial.
        reason: String,
    },
    /// The registry could not be reached, or the connection was lost.
    #[error("registry {registry} cannot be reached: {reason}")]
    Unreachable {
        /// The registry's host and port.
        registry: String,
        /// The connection error.
        reason: String,
    },
    /// The registry returned an error or an invalid response.
    #[error("registry {registry} failed: {reason}")]
    Registry {
        /// The registry's host and port.
        registry: String,
        /// A description of the response.
        reason: String,
    },
}

impl ImageError {
    /// Creates an I/O error. `what` describes the operation that failed.
    pub(crate) fn io(what: impl Into<String>, source: impl Into<io::Error>) -> Self {
        Self::Io { what: what.into(), source: Arc::new(source.into()) }
    }

    /// Returns whether the registry did not respond, as opposed to responding with an error.
    pub(crate) fn is_unreachable(&self) -> bool {
        matches!(self, Self::Unreachable { .. })
    }

    /// Returns whether the store's disk is full.
    pub(crate) fn is_disk_full(&self) -> bool {
        matches!(self, Self::Io { source, .. } if matches!(source.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded))
    }
}
