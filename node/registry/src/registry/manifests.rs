//! The manifest endpoints. A manifest is stored unchanged, and is published to the cluster once all
//! the blobs that it references are present.

use std::time::Duration;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::StreamExt as _;
use http::{HeaderName, HeaderValue, Method, StatusCode, header};
use tokio::time::timeout;

use super::call::Call;
use super::content::{DIGEST, describe, send};
use super::fault::Fault;
use super::route::read_tag;
use super::{Registry, unsupported};
use crate::cluster::{Manifest, Repository, Wanted};
use crate::depot::Blob;
use crate::digest::{Algorithm, Digest};
use crate::manifest::{self, LARGEST, Read};

/// The timeout for receiving a manifest.
const PATIENCE: Duration = Duration::from_secs(60);
/// The maximum number of tags in one push.
const TAGS: usize = 100;

impl Registry {
    pub(super) async fn manifest(&self, call: &Call, at: &Repository, wanted: &Wanted, body: Body) -> Result<Response, Fault> {
        let missing = || Fault::new(StatusCode::NOT_FOUND, "MANIFEST_UNKNOWN", format!("{at} has no manifest {wanted}"));
        match call.parts.method {
            Method::GET | Method::HEAD => {
                let manifest = self.cluster.find(at, wanted).await?.ok_or_else(missing)?;
                if call.parts.method == Method::HEAD {
                    return Ok(describe(manifest.size, &manifest.digest, &manifest.media_type));
                }
                let blob = self.bytes_of(at, &manifest).await?;
                Ok(send(&call.parts, blob, &manifest.digest, &manifest.media_type))
            }
            Method::PUT => self.push(call, at, wanted, body).await,
            Method::DELETE => {
                let withdrawn = self.cluster.withdraw(&call.caller, at, wanted).await?;
                if let Wanted::Digest(digest) = wanted {
                    self.depot.release(digest, &at.to_string())?;
                }
                withdrawn.then(|| StatusCode::ACCEPTED.into_response()).ok_or_else(missing)
            }
            _ => Err(unsupported()),
        }
    }

    /// Opens the blob of a published manifest.
    pub(super) async fn bytes_of(&self, at: &Repository, manifest: &Manifest) -> Result<Blob, Fault> {
        let here = self.depot.read(&manifest.digest).await?;
        let blob = if here.is_some() { here } else { self.open(at, &manifest.digest).await? };
        let lost = || {
            let why = format!("manifest {} is not available on any reachable node", manifest.digest);
            Fault::new(StatusCode::SERVICE_UNAVAILABLE, "UNAVAILABLE", why)
        };
        blob.ok_or_else(lost)
    }

    async fn push(&self, call: &Call, at: &Repository, wanted: &Wanted, body: Body) -> Result<Response, Fault> {
        let tags = tags(call, wanted)?;
        let read = self.store(call, at, wanted, body).await?;
        let digest = read.manifest.digest.clone();
        // Check even a manifest that is already published, because a concurrent delete could remove
        // it along with its blobs.
        let manifest = self.complete(at, read).await?;
        let subject = manifest.subject.clone();
        self.cluster.publish(&call.caller, at, &tags, manifest).await?;
        Ok(published(at, &digest, subject, &tags))
    }

    /// Receives a manifest and stores it as a blob, without publishing it.
    async fn store(&self, call: &Call, at: &Repository, wanted: &Wanted, body: Body) -> Result<Read, Fault> {
        let _place = self.readers.acquire().await;
        let bytes = timeout(PATIENCE, receive(call, body)).await.map_err(|_| slow())??;
        let digest = digest(wanted, &bytes)?;
        let invalid = |why| Fault::new(StatusCode::BAD_REQUEST, "MANIFEST_INVALID", format!("invalid manifest: {why}"));
        let read = manifest::read(&bytes, digest.clone(), call.header(header::CONTENT_TYPE)).map_err(invalid)?;
        let (size, now) = (bytes.len() as u64, (self.clock)());
        self.depot.receive(&digest, size, futures::stream::iter([Ok::<_, String>(bytes)]), now).await?;
        self.depot.hold(&digest, &at.to_string(), now).await?;
        Ok(read)
    }

    /// Checks that all referenced blobs exist. Missing blobs that have external URLs are dropped
    /// from the returned metadata.
    async fn complete(&self, at: &Repository, read: Read) -> Result<Manifest, Fault> {
        let Read { mut manifest, is_index, elsewhere } = read;
        for (digest, size) in std::mem::take(&mut manifest.parts) {
            let found = if is_index {
                self.cluster.find(at, &Wanted::Digest(digest.clone())).await?.map(|manifest| manifest.size)
            } else {
                self.hold(at, &digest).await?
            };
            match found {
                Some(found) if found == size => manifest.parts.push((digest, size)),
                Some(found) => {
                    let why = format!("the manifest lists {digest} with {size} bytes, but the blob has {found}");
                    return Err(Fault::new(StatusCode::BAD_REQUEST, "SIZE_INVALID", why));
                }
                None if elsewhere.contains(&digest) => {}
                None => {
                    let why = format!("the manifest references {digest}, which is not in {at}; push it first");
                    return Err(Fault::new(StatusCode::BAD_REQUEST, "MANIFEST_BLOB_UNKNOWN", why));
                }
            }
        }
        Ok(manifest)
    }
}

/// Returns the tags to assign. A push by digest can specify them in `tag` parameters.
fn tags(call: &Call, wanted: &Wanted) -> Result<Vec<String>, Fault> {
    let Wanted::Tag(tag) = wanted else {
        let tags = call.get_all("tag").map(read_tag).collect::<Result<Vec<_>, _>>()?;
        let many = || Fault::new(StatusCode::BAD_REQUEST, "TAG_INVALID", format!("cannot push more than {TAGS} tags at once"));
        return if tags.len() <= TAGS { Ok(tags) } else { Err(many()) };
    };
    Ok(vec![tag.clone()])
}

fn slow() -> Fault {
    Fault::new(StatusCode::REQUEST_TIMEOUT, "MANIFEST_INVALID", "timed out receiving the manifest")
}

async fn receive(call: &Call, body: Body) -> Result<Bytes, Fault> {
    let large = || {
        let why = format!("the manifest exceeds the limit of {LARGEST} bytes");
        Fault::new(StatusCode::PAYLOAD_TOO_LARGE, "MANIFEST_INVALID", why)
    };
    if call.length().is_some_and(|length| length > LARGEST as u64) {
        return Err(large());
    }
    let mut bytes = Vec::new();
    let mut stream = body.into_data_stream();
    while let Some(piece) = stream.next().await {
        bytes.extend_from_slice(&piece.map_err(|error| Fault::new(StatusCode::BAD_REQUEST, "MANIFEST_INVALID", error))?);
        if bytes.len() > LARGEST {
            return Err(large());
        }
    }
    Ok(bytes.into())
}

/// Computes the manifest's digest, and verifies it if the push is by digest.
fn digest(wanted: &Wanted, bytes: &[u8]) -> Result<Digest, Fault> {
    let Wanted::Digest(expected) = wanted else { return Ok(Digest::of(Algorithm::Sha256, bytes)) };
    let found = Digest::of(expected.algorithm(), bytes);
    let wrong = || {
        Fault::new(StatusCode::BAD_REQUEST, "DIGEST_INVALID", format!("the manifest was pushed as {expected}, but its digest is {found}"))
    };
    if found == *expected { Ok(found.clone()) } else { Err(wrong()) }
}

fn published(at: &Repository, digest: &Digest, subject: Option<Digest>, tags: &[String]) -> Response {
    let location = format!("/v2/{}/manifests/{digest}", at.name);
    let mut response = (StatusCode::CREATED, [(header::LOCATION, location), (DIGEST, digest.to_string())]).into_response();
    let subject = subject.map(|subject| ("oci-subject", subject.to_string()));
    for (name, value) in subject.into_iter().chain(tags.iter().map(|tag| ("oci-tag", tag.clone()))) {
        if let Ok(value) = HeaderValue::try_from(value) {
            response.headers_mut().append(HeaderName::from_static(name), value);
        }
    }
    response
}
