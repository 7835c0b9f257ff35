//! The registry's cluster backend, which serves lookups from the managers' state and blobs from
//! other nodes.
//!
//! An anonymous client on loopback acts as this host: it may push, and may change images that were
//! pushed from this host. A client with an access token acts as a cluster user. Remote clients must
//! present a token.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use cluster_api::pb::list_own_images_request::What;
use cluster_api::{ApiError, ApiErrorKind, pb};
use cluster_registry::{Action, Caller, Cluster, ClusterError, Digest, Manifest, ManifestRef, Repository};
use cluster_types::{AccessLevel, AccessToken, ImageRef};

use super::managers::{ManagerConnections, ask};
use super::replication::{ReplicationError, Replicator};

/// How long a successfully verified token is cached.
const TOKEN_CACHE_TTL: Duration = Duration::from_secs(10);
/// The timeout for a manager to fetch a manifest from an external registry.
const MIRROR_TIMEOUT: Duration = Duration::from_secs(15);

/// Implements [`Cluster`] for one listener of the registry.
pub(super) struct ClusterBackend {
    pub(super) link: Arc<ManagerConnections>,
    pub(super) copies: Arc<Replicator>,
    /// Whether the listener is on loopback.
    pub(super) is_here: bool,
    pub(super) believed: Mutex<HashMap<(String, AccessLevel), Instant>>,
}

#[async_trait]
impl Cluster for ClusterBackend {
    async fn authorize(&self, caller: &Caller, repository: Option<&Repository>, act: Action) -> Result<(), ClusterError> {
        match (token(caller)?, act) {
            (Some(token), Action::Login | Action::Pull) => self.verify_token(&token, AccessLevel::Read, repository).await,
            (Some(token), Action::Push | Action::Delete) => self.verify_token(&token, AccessLevel::Deploy, repository).await,
            // Always challenge an anonymous login. If the login succeeded, the client would never
            // send its password, even for later requests that need it.
            (None, Action::Login) => Err(ClusterError::Unauthenticated),
            (None, _) if self.is_here => Ok(()),
            (None, _) => Err(ClusterError::Unauthenticated),
        }
    }

    async fn find_manifest(&self, repository: &Repository, wanted: &ManifestRef) -> Result<Option<Manifest>, ClusterError> {
        if repository.mirrored.is_some() && self.link.local_node().is_none() {
            return Ok(None);
        }
        let (tag, digest) = split(wanted);
        let vouched = repository.mirrored.is_some();
        let request = pb::FindImageRequest { repository: cluster_repository(repository), tag, digest, vouched, limits: None };
        let found = ask!(self.link, None, find_image(request)).map_err(to_cluster_error)?.manifest;
        let found = match (found, &repository.mirrored, wanted) {
            (None, Some(registry), ManifestRef::Digest(digest)) => self.mirror(registry, &repository.name, digest).await?,
            (found, ..) => found,
        };
        Ok(found.as_ref().and_then(manifest_from_proto))
    }

    async fn publish(&self, caller: &Caller, repository: &Repository, tags: &[String], manifest: Manifest) -> Result<(), ClusterError> {
        let contents: Vec<Digest> = manifest.parts.iter().map(|(digest, _)| digest).chain([&manifest.digest]).cloned().collect();
        self.copies.replicate(&contents).await.map_err(unavailable)?;
        let request = publish_request(cluster_repository(repository), tags.to_vec(), &manifest);
        let token = token(caller)?;
        let mut answer = ask!(self.link, token.as_ref(), publish_image(request.clone()));
        // Another stack has the same content. The managers let a limited token name it once this node has confirmed
        // that the client has uploaded it too.
        if token.is_some() && answer.as_ref().is_err_and(|error| error.kind == ApiErrorKind::Precondition) {
            let received = pb::PublishImageRequest { tags: Vec::new(), ..request.clone() };
            ask!(self.link, None, publish_image(received)).map_err(to_cluster_error)?;
            answer = ask!(self.link, token.as_ref(), publish_image(request));
        }
        answer.map_err(to_write_error(caller)).map(drop)
    }

    async fn delete_manifest(&self, caller: &Caller, repository: &Repository, wanted: &ManifestRef) -> Result<bool, ClusterError> {
        let (tag, digest) = split(wanted);
        let request = pb::WithdrawImageRequest { repository: cluster_repository(repository), tag, digest, by_operator: false };
        let answer = ask!(self.link, token(caller)?.as_ref(), withdraw_image(request)).map_err(to_write_error(caller))?;
        Ok(answer.found)
    }

    async fn tags(&self, repository: &Repository, after: &str, most: usize) -> Result<Option<Vec<String>>, ClusterError> {
        let repository = cluster_repository(repository);
        let front = format!("{repository}:");
        let (mut tags, mut more) = (Vec::new(), true);
        while more && tags.len() < most {
            let after = tags.last().cloned().unwrap_or_else(|| after.to_owned());
            let most = u32::try_from(most - tags.len()).unwrap_or(u32::MAX);
            let answer =
                self.list(pb::ListOwnImagesRequest { repository: repository.clone(), after, most, ..list_request(What::Tags) }).await?;
            more = answer.more && !answer.items.is_empty();
            tags.extend(answer.items.into_iter().filter_map(|tag| Some(tag.name.strip_prefix(&front)?.to_owned())));
        }
        let is_known = !tags.is_empty() || {
            let one = pb::ListOwnImagesRequest { repository, most: 1, ..list_request(What::Manifests) };
            !self.list(one).await?.items.is_empty()
        };
        Ok(is_known.then_some(tags))
    }

    async fn repositories(&self, caller: &Caller, after: &str, most: usize) -> Result<Vec<String>, ClusterError> {
        let most = u32::try_from(most).unwrap_or(u32::MAX);
        let request = pb::ListOwnImagesRequest { after: after.to_owned(), most, ..list_request(What::Repositories) };
        Ok(ask!(self.link, token(caller)?.as_ref(), list_own_images(request)).map_err(to_cluster_error)?.repositories)
    }

    async fn referrers(&self, repository: &Repository, subject: &Digest) -> Result<Vec<Manifest>, ClusterError> {
        let repository = cluster_repository(repository);
        let answer =
            self.list(pb::ListOwnImagesRequest { repository, subject: subject.to_string(), ..list_request(What::Manifests) }).await?;
        Ok(answer.items.iter().filter_map(manifest_from_proto).collect())
    }

    async fn lease(&self, repository: &Repository, digest: &Digest) -> Result<Option<u64>, ClusterError> {
        match self.size(repository, digest).await? {
            None => self.copies.lease_from_peers(repository, digest).await.map_err(unavailable),
            Some(size) => Ok(self.copies.fetch(digest, size).await.map_err(unavailable)?.then_some(size)),
        }
    }

    async fn fetch(&self, repository: &Repository, digest: &Digest) -> Result<Option<u64>, ClusterError> {
        let size = match self.size(repository, digest).await? {
            None => self.copies.lease_from_peers(repository, digest).await.map_err(unavailable)?,
            known => known,
        };
        let Some(size) = size else { return Ok(None) };
        Ok(self.copies.fetch(digest, size).await.map_err(unavailable)?.then_some(size))
    }
}

impl ClusterBackend {
    /// Mirrors an external image that a service uses into the cluster, and returns its manifest.
    async fn mirror(&self, registry: &str, repository: &str, digest: &Digest) -> Result<Option<pb::Named>, ClusterError> {
        let (registry, repository, digest) = (registry.to_owned(), repository.to_owned(), digest.to_string());
        let request = pb::AdoptImageRequest { registry, repository, digest };
        let answer = ask!(self.link, None, adopt_image(request), within MIRROR_TIMEOUT).map_err(to_cluster_error)?;
        Ok(answer.manifest)
    }

    /// Checks with the managers that the token is valid and grants `access`.
    async fn verify_token(&self, token: &AccessToken, access: AccessLevel, repository: Option<&Repository>) -> Result<(), ClusterError> {
        let repository = repository.map(cluster_repository).unwrap_or_default();
        let key = (format!("{token} {repository}"), access);
        if self.token_cache().get(&key).is_some_and(|then| then.elapsed() < TOKEN_CACHE_TTL) {
            return Ok(());
        }
        if access == AccessLevel::Read {
            let one = pb::ListOwnImagesRequest { most: 1, ..list_request(What::Repositories) };
            // Treat an unknown token like a missing one.
            let answer = ask!(self.link, Some(token), list_own_images(one)).map_err(to_cluster_error);
            answer.map_err(|refusal| if matches!(refusal, ClusterError::Denied(_)) { ClusterError::Unauthenticated } else { refusal })?;
        } else {
            ask!(self.link, Some(token), list_keepers(pb::ListKeepersRequest {})).map_err(to_cluster_error).map(drop)?;
        }
        // A token that is limited to some stacks is refused the repositories of others.
        if !repository.is_empty() {
            let one = pb::ListOwnImagesRequest { repository, most: 1, ..list_request(What::Tags) };
            ask!(self.link, Some(token), list_own_images(one)).map_err(to_cluster_error)?;
        }
        let mut believed = self.token_cache();
        believed.retain(|_, then| then.elapsed() < TOKEN_CACHE_TTL);
        believed.insert(key, Instant::now());
        Ok(())
    }

    fn token_cache(&self) -> std::sync::MutexGuard<'_, HashMap<(String, AccessLevel), Instant>> {
        self.believed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the size of a blob that is one of the repository's manifests or is referenced by
    /// one.
    async fn size(&self, repository: &Repository, digest: &Digest) -> Result<Option<u64>, ClusterError> {
        let (repository, content) = (cluster_repository(repository), digest.to_string());
        let answer = self.list(pb::ListOwnImagesRequest { repository, content, most: 1, ..list_request(What::Manifests) }).await?;
        Ok(answer.items.iter().filter_map(manifest_from_proto).find_map(|manifest| {
            let itself = (manifest.digest.clone(), manifest.size);
            manifest.parts.into_iter().chain([itself]).find(|(part, _)| part == digest).map(|(_, size)| size)
        }))
    }

    async fn list(&self, request: pb::ListOwnImagesRequest) -> Result<pb::ListOwnImagesResponse, ClusterError> {
        ask!(self.link, None, list_own_images(request)).map_err(to_cluster_error)
    }
}

/// Parses the caller's password as an access token.
fn token(caller: &Caller) -> Result<Option<AccessToken>, ClusterError> {
    match caller {
        Caller::Anonymous => Ok(None),
        Caller::Login { password, .. } => password.parse().map(Some).map_err(|_| ClusterError::Unauthenticated),
    }
}

/// Returns the cluster's name for a repository, which may mirror an external one.
fn cluster_repository(repository: &Repository) -> String {
    match &repository.mirrored {
        None => repository.name.clone(),
        Some(registry) => {
            let (registry, repository) = (registry.clone(), repository.name.clone());
            ImageRef { registry, repository, tag: None, digest: None }.cluster_repository()
        }
    }
}

fn split(wanted: &ManifestRef) -> (String, String) {
    match wanted {
        ManifestRef::Tag(tag) => (tag.clone(), String::new()),
        ManifestRef::Digest(digest) => (String::new(), digest.to_string()),
    }
}

fn list_request(what: What) -> pb::ListOwnImagesRequest {
    pb::ListOwnImagesRequest { what: what.into(), ..Default::default() }
}

/// Converts a manifest from its protobuf message. Returns `None` if the message is not a manifest
/// that this version can parse.
fn manifest_from_proto(named: &pb::Named) -> Option<Manifest> {
    let Some(pb::named::Content::Manifest(manifest)) = named.content.clone() else { return None };
    let parts = manifest.blobs.iter().map(|blob| Some((blob.digest.parse().ok()?, blob.size)));
    Some(Manifest {
        digest: named.name.split_once('@')?.1.parse().ok()?,
        media_type: manifest.media_type,
        size: manifest.size,
        parts: parts.collect::<Option<_>>()?,
        subject: manifest.subject.and_then(|subject| subject.parse().ok()),
        artifact_type: manifest.artifact_type,
        config: manifest.config.and_then(|config| config.parse().ok()),
    })
}

pub(super) fn publish_request(repository: String, tags: Vec<String>, manifest: &Manifest) -> pb::PublishImageRequest {
    let kept = Some(manifest_to_proto(manifest));
    pb::PublishImageRequest {
        repository,
        tags,
        digest: manifest.digest.to_string(),
        manifest: kept,
        by_operator: false,
        stack: String::new(),
    }
}

/// Converts a manifest to its protobuf message.
pub(super) fn manifest_to_proto(manifest: &Manifest) -> pb::Manifest {
    let blobs = manifest.parts.iter().map(|(digest, size)| pb::Blob { digest: digest.to_string(), size: *size });
    pb::Manifest {
        media_type: manifest.media_type.clone(),
        size: manifest.size,
        blobs: blobs.collect(),
        subject: manifest.subject.as_ref().map(ToString::to_string),
        artifact_type: manifest.artifact_type.clone(),
        config: manifest.config.as_ref().map(ToString::to_string),
        origin: None,
    }
}

/// Returns the error conversion for write requests. Anonymous callers get an authentication
/// challenge instead of a denial, because clients send their password only when challenged.
fn to_write_error(caller: &Caller) -> impl Fn(ApiError) -> ClusterError {
    let is_known = *caller != Caller::Anonymous;
    move |error| match to_cluster_error(error) {
        ClusterError::Denied(_) if !is_known => ClusterError::Unauthenticated,
        refusal => refusal,
    }
}

fn to_cluster_error(error: ApiError) -> ClusterError {
    match error.kind {
        ApiErrorKind::Unavailable | ApiErrorKind::Timeout | ApiErrorKind::Internal => ClusterError::Unavailable(error.message),
        _ => ClusterError::Denied(error.message),
    }
}

fn unavailable(error: ReplicationError) -> ClusterError {
    ClusterError::Unavailable(error.to_string())
}
