//! The manifest endpoints. A manifest is stored unchanged, and is published to the cluster once all
//! the blobs that it references are present.

use std::time::Duration;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use cluster_oci::{Algorithm, Digest};
use futures::StreamExt as _;
use http::{HeaderName, HeaderValue, Method, StatusCode, header};
use tokio::time::timeout;

use super::content::{DIGEST_HEADER, blob_response, head_response};
use super::error::RegistryError;
use super::request::RequestInfo;
use super::route::parse_tag;
use super::{Registry, unsupported};
use crate::blob_store::Blob;
use crate::cluster::{Manifest, ManifestRef, Repository};
use crate::manifest::{self, MAX_MANIFEST_BYTES, ParsedManifest};

/// The timeout for receiving a manifest.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum number of tags in one push.
const MAX_TAGS_PER_PUSH: usize = 100;

impl Registry {
    pub(super) async fn manifest(
        &self,
        call: &RequestInfo,
        at: &Repository,
        wanted: &ManifestRef,
        body: Body,
    ) -> Result<Response, RegistryError> {
        let missing = || RegistryError::new(StatusCode::NOT_FOUND, "MANIFEST_UNKNOWN", format!("{at} has no manifest {wanted}"));
        match call.parts.method {
            Method::GET | Method::HEAD => {
                let manifest = self.cluster.find_manifest(at, wanted).await?.ok_or_else(missing)?;
                if call.parts.method == Method::HEAD {
                    return Ok(head_response(manifest.size, &manifest.digest, &manifest.media_type));
                }
                let blob = self.open_manifest(at, &manifest).await?;
                Ok(blob_response(&call.parts, blob, &manifest.digest, &manifest.media_type))
            }
            Method::PUT => self.push(call, at, wanted, body).await,
            Method::DELETE => {
                let withdrawn = self.cluster.delete_manifest(&call.caller, at, wanted).await?;
                if let ManifestRef::Digest(digest) = wanted {
                    self.blob_store.release(digest, &at.to_string())?;
                }
                withdrawn.then(|| StatusCode::ACCEPTED.into_response()).ok_or_else(missing)
            }
            _ => Err(unsupported()),
        }
    }

    /// Opens the blob of a published manifest.
    pub(super) async fn open_manifest(&self, at: &Repository, manifest: &Manifest) -> Result<Blob, RegistryError> {
        let here = self.blob_store.read(&manifest.digest).await?;
        let blob = if here.is_some() { here } else { self.open_blob(at, &manifest.digest).await? };
        let lost = || {
            let why = format!(
                "manifest {} is not available on any reachable node; if its nodes are lost, push or import it again",
                manifest.digest
            );
            RegistryError::new(StatusCode::SERVICE_UNAVAILABLE, "UNAVAILABLE", why)
        };
        blob.ok_or_else(lost)
    }

    async fn push(&self, call: &RequestInfo, at: &Repository, wanted: &ManifestRef, body: Body) -> Result<Response, RegistryError> {
        let tags = tags(call, wanted)?;
        let read = self.store(call, at, wanted, body).await?;
        let digest = read.manifest.digest.clone();
        // Check the references even if the manifest is already published, because a concurrent
        // delete could remove it along with its blobs.
        let manifest = self.check_references(at, read).await?;
        let subject = manifest.subject.clone();
        self.cluster.publish(&call.caller, at, &tags, manifest).await?;
        Ok(published(at, &digest, subject, &tags))
    }

    /// Receives a manifest and stores it as a blob, without publishing it.
    async fn store(&self, call: &RequestInfo, at: &Repository, wanted: &ManifestRef, body: Body) -> Result<ParsedManifest, RegistryError> {
        let _place = self.readers.acquire().await;
        let bytes = timeout(BODY_TIMEOUT, read_body(call, body)).await.map_err(|_| timeout_error())??;
        let digest = digest(wanted, &bytes)?;
        let invalid = |why| RegistryError::new(StatusCode::BAD_REQUEST, "MANIFEST_INVALID", format!("invalid manifest: {why}"));
        let read = manifest::parse(&bytes, digest.clone(), call.header(header::CONTENT_TYPE)).map_err(invalid)?;
        let (size, now) = (bytes.len() as u64, (self.clock)());
        self.blob_store.receive(&digest, size, futures::stream::iter([Ok::<_, String>(bytes)]), now).await?;
        self.blob_store.lease(&digest, &at.to_string(), now).await?;
        Ok(read)
    }

    /// Checks that all referenced blobs exist. Missing blobs that have external URLs are dropped
    /// from the returned metadata.
    async fn check_references(&self, at: &Repository, read: ParsedManifest) -> Result<Manifest, RegistryError> {
        let ParsedManifest { mut manifest, is_index, elsewhere } = read;
        for (digest, size) in std::mem::take(&mut manifest.parts) {
            let found = if is_index {
                self.cluster.find_manifest(at, &ManifestRef::Digest(digest.clone())).await?.map(|manifest| manifest.size)
            } else {
                self.lease_blob(at, &digest).await?
            };
            match found {
                Some(found) if found == size => manifest.parts.push((digest, size)),
                Some(found) => {
                    let why = format!("the manifest lists {digest} with {size} bytes, but the blob has {found}");
                    return Err(RegistryError::new(StatusCode::BAD_REQUEST, "SIZE_INVALID", why));
                }
                None if elsewhere.contains(&digest) => {}
                None => {
                    let why = format!("the manifest references {digest}, which is not in {at}; push it first");
                    return Err(RegistryError::new(StatusCode::BAD_REQUEST, "MANIFEST_BLOB_UNKNOWN", why));
                }
            }
        }
        Ok(manifest)
    }
}

/// Returns the tags to assign. A push by digest can specify them in `tag` parameters.
fn tags(call: &RequestInfo, wanted: &ManifestRef) -> Result<Vec<String>, RegistryError> {
    let ManifestRef::Tag(tag) = wanted else {
        let tags = call.get_all("tag").map(parse_tag).collect::<Result<Vec<_>, _>>()?;
        let many = || {
            RegistryError::new(StatusCode::BAD_REQUEST, "TAG_INVALID", format!("cannot push more than {MAX_TAGS_PER_PUSH} tags at once"))
        };
        return if tags.len() <= MAX_TAGS_PER_PUSH { Ok(tags) } else { Err(many()) };
    };
    Ok(vec![tag.clone()])
}

fn timeout_error() -> RegistryError {
    RegistryError::new(StatusCode::REQUEST_TIMEOUT, "MANIFEST_INVALID", "timed out receiving the manifest")
}

async fn read_body(call: &RequestInfo, body: Body) -> Result<Bytes, RegistryError> {
    let large = || {
        let why = format!("the manifest exceeds the limit of {MAX_MANIFEST_BYTES} bytes");
        RegistryError::new(StatusCode::PAYLOAD_TOO_LARGE, "MANIFEST_INVALID", why)
    };
    if call.content_length().is_some_and(|length| length > MAX_MANIFEST_BYTES as u64) {
        return Err(large());
    }
    let mut bytes = Vec::new();
    let mut stream = body.into_data_stream();
    while let Some(piece) = stream.next().await {
        bytes.extend_from_slice(&piece.map_err(|error| RegistryError::new(StatusCode::BAD_REQUEST, "MANIFEST_INVALID", error))?);
        if bytes.len() > MAX_MANIFEST_BYTES {
            return Err(large());
        }
    }
    Ok(bytes.into())
}

/// Computes the manifest's digest, and verifies it if the push is by digest.
fn digest(wanted: &ManifestRef, bytes: &[u8]) -> Result<Digest, RegistryError> {
    let ManifestRef::Digest(expected) = wanted else { return Ok(Digest::of(Algorithm::Sha256, bytes)) };
    let found = Digest::of(expected.algorithm(), bytes);
    let wrong = || {
        RegistryError::new(
            StatusCode::BAD_REQUEST,
            "DIGEST_INVALID",
            format!("the manifest was pushed as {expected}, but its digest is {found}"),
        )
    };
    if found == *expected { Ok(found.clone()) } else { Err(wrong()) }
}

fn published(at: &Repository, digest: &Digest, subject: Option<Digest>, tags: &[String]) -> Response {
    let location = format!("/v2/{}/manifests/{digest}", at.name);
    let mut response = (StatusCode::CREATED, [(header::LOCATION, location), (DIGEST_HEADER, digest.to_string())]).into_response();
    let subject = subject.map(|subject| ("oci-subject", subject.to_string()));
    for (name, value) in subject.into_iter().chain(tags.iter().map(|tag| ("oci-tag", tag.clone()))) {
        if let Ok(value) = HeaderValue::try_from(value) {
            response.headers_mut().append(HeaderName::from_static(name), value);
        }
    }
    response
}
