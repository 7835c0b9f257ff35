//! The registry's interface to the cluster: authorization, repository metadata, and access to blobs
//! on other nodes. The daemon implements it using the managers' state.

use std::fmt;

use async_trait::async_trait;
use cluster_oci::Digest;

/// The cluster-wide operations that the registry depends on.
#[async_trait]
pub trait Cluster: Send + Sync + 'static {
    /// Checks that the caller may perform an action on a repository. `None` means the registry as a
    /// whole, for listing repositories (`Pull`) or logging in (`Login`).
    async fn authorize(&self, caller: &Caller, repository: Option<&Repository>, act: Action) -> Result<(), ClusterError>;

    /// Returns the manifest that a tag or digest points to in this repository.
    async fn find_manifest(&self, repository: &Repository, wanted: &ManifestRef) -> Result<Option<Manifest>, ClusterError>;

    /// Atomically records a manifest under its digest and these tags. The manifest must be in the
    /// local blob store. Each blob that it references must also be there, or must have been found
    /// by `fetch`. Returns once everything is replicated to enough nodes and committed to the Raft
    /// log.
    async fn publish(&self, caller: &Caller, repository: &Repository, tags: &[String], manifest: Manifest) -> Result<(), ClusterError>;

    /// Deletes a tag, or a manifest with all its tags. Returns whether it existed.
    async fn delete_manifest(&self, caller: &Caller, repository: &Repository, wanted: &ManifestRef) -> Result<bool, ClusterError>;

    /// Returns up to `most` tags that sort after `after` in byte order, or `None` if the repository
    /// does not exist.
    async fn tags(&self, repository: &Repository, after: &str, most: usize) -> Result<Option<Vec<String>>, ClusterError>;

    /// Returns up to `most` of the repositories that the caller may read, and that sort after `after` in byte order.
    async fn repositories(&self, caller: &Caller, after: &str, most: usize) -> Result<Vec<String>, ClusterError>;

    /// Returns the manifests in this repository whose subject is `subject`, ordered by digest.
    async fn referrers(&self, repository: &Repository, subject: &Digest) -> Result<Vec<Manifest>, ClusterError>;

    /// Finds a blob of this repository on any node, leases it there for an hour, and returns its
    /// size. The lease is needed because a client does not upload a blob that is reported as
    /// present. Returns `None` in the same cases as `fetch`. The default implementation calls
    /// `fetch`, but the blob does not have to be downloaded.
    async fn lease(&self, repository: &Repository, digest: &Digest) -> Result<Option<u64>, ClusterError> {
        self.fetch(repository, digest).await
    }

    /// Makes a blob of this repository available in the local blob store, and returns its size as
    /// soon as the download has started.
    ///
    /// Returns `None` if no node has the blob, or if the blob does not belong to the repository,
    /// even if it is stored locally. A blob belongs to the repository if one of the repository's
    /// manifests references it, or if another node has leased it to the repository (a client may
    /// push to several nodes).
    async fn fetch(&self, repository: &Repository, digest: &Digest) -> Result<Option<u64>, ClusterError>;
}

/// The identity of a client.
#[derive(Clone, Default, PartialEq, Eq)]
pub enum Caller {
    /// A client without credentials.
    #[default]
    Anonymous,
    /// A client that sent credentials.
    Login {
        /// The user name.
        name: String,
        /// The password or token.
        password: String,
    },
}

impl Caller {
    /// Returns the password, which distinguishes clients from each other, or an empty string for an
    /// anonymous client.
    pub(crate) fn password(&self) -> &str {
        if let Self::Login { password, .. } = self { password } else { "" }
    }
}

impl fmt::Debug for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Anonymous => f.write_str("Anyone"),
            Self::Login { name, .. } => write!(f, "Login({name})"),
        }
    }
}

/// An action that requires authorization.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Log in. Old clients send a password only after an anonymous request for this action has
    /// failed with `ClusterError::Unauthenticated`, so return that error whenever a password might
    /// be needed later. A client without a password can still do everything that `Anonymous` may
    /// do.
    Login,
    /// Read blobs, manifests and tags.
    Pull,
    /// Add blobs, manifests and tags.
    Push,
    /// Delete blobs, manifests and tags.
    Delete,
}

/// A repository of the cluster, or of an external registry that this one mirrors.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Repository {
    /// The host of the mirrored registry, such as `docker.io`. Clients that use this registry as a
    /// mirror send it in `?ns=`.
    pub mirrored: Option<String>,
    /// The validated repository name.
    pub name: String,
}

/// A mirrored repository is formatted so that it can never collide with a cluster repository.
impl fmt::Display for Repository {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.mirrored {
            Some(host) => write!(f, "{} of {host}", self.name),
            None => f.write_str(&self.name),
        }
    }
}

/// A reference to a manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ManifestRef {
    /// The manifest that this tag currently points to.
    Tag(String),
    /// The manifest with this digest.
    Digest(Digest),
}

impl fmt::Display for ManifestRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tag(tag) => f.write_str(tag),
            Self::Digest(digest) => digest.fmt(f),
        }
    }
}

/// The metadata of a manifest that the cluster records. The manifest itself, including its
/// annotations, is stored as a blob.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Manifest {
    /// The digest of the manifest.
    pub digest: Digest,
    /// The media type that it was pushed with.
    pub media_type: String,
    /// The size of the manifest in bytes.
    pub size: u64,
    /// The digest of the image configuration, if any.
    pub config: Option<Digest>,
    /// The digest and size of each distinct blob that it references: the configuration and layers,
    /// or the manifests of an index.
    pub parts: Vec<(Digest, u64)>,
    /// The manifest that this one refers to, which does not have to exist.
    pub subject: Option<Digest>,
    /// The artifact type, for content other than images.
    pub artifact_type: Option<String>,
}

/// An error from a cluster operation.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ClusterError {
    /// The caller's credentials are missing or invalid.
    #[error("authentication required: run `docker login` with a token from `cluster registry token` as the password")]
    Unauthenticated,
    /// The caller is not allowed to perform the action.
    #[error("{0}")]
    Denied(String),
    /// The cluster is temporarily unable to handle the request.
    #[error("{0}")]
    Unavailable(String),
}
