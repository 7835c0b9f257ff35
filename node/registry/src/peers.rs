//! The HTTP endpoints through which nodes read and replicate each other's blobs, including blobs
//! that are still being downloaded. The daemon only serves them to nodes of its cluster. The client
//! is in `peers::client`.

pub mod client;

use std::borrow::Cow;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use cluster_oci::Digest;
use futures::future::BoxFuture;
use http::{Method, StatusCode, header};

use crate::blob_store::{BlobStore, BlobStoreError};
use crate::registry::Clock;
use crate::registry::content::{OCTET_STREAM, blob_response};
use crate::registry::error::RegistryError;
use crate::timeouts::with_timeouts;

/// A callback that starts downloading a blob into the blob store when no node has it. It receives
/// the blob's digest and size, and its error is a message for users.
pub type FetchBlob = Box<dyn Fn(Digest, u64) -> BoxFuture<'static, Result<(), String>> + Send + Sync>;

struct Peers {
    blob_store: Arc<BlobStore>,
    bring: FetchBlob,
    clock: Clock,
}

/// Returns the routes for other nodes: `/depot/DIGEST`.
pub fn routes(blob_store: Arc<BlobStore>, bring: FetchBlob, clock: Clock) -> Router {
    Router::new().route("/depot/{digest}", get(read).put(store)).with_state(Arc::new(Peers { blob_store, bring, clock }))
}

/// Handles GET and HEAD for a blob. HEAD also leases it for an hour, because the calling node will
/// report it to a client as present.
///
/// With `for=REPOSITORY`, the blob must be leased to that repository. With `whole`, it must be
/// complete. With `bring=SIZE`, it is fetched if it is missing.
async fn read(State(peers): State<Arc<Peers>>, Path(digest): Path<String>, request: Request) -> Result<Response, RegistryError> {
    let (digest, request, now) = (parse(&digest)?, request.into_parts().0, (peers.clock)());
    let missing = || RegistryError::new(StatusCode::NOT_FOUND, "BLOB_UNKNOWN", format!("{digest} is not on this node"));
    let asked: Vec<_> = form_urlencoded::parse(request.uri.query().unwrap_or_default().as_bytes()).collect();
    let size = asked.iter().find(|(name, _)| name == "bring").and_then(|(_, size)| size.parse().ok());
    if let Some(size) = size.filter(|_| request.method == Method::HEAD)
        && peers.blob_store.read(&digest).await?.is_none()
    {
        let brought = (peers.bring)(digest.clone(), size).await;
        // If the fetch fails and this node is low on disk space, respond with 507 so that the
        // caller tries another node.
        let status = if peers.blob_store.has_space_for_peer(size) { StatusCode::BAD_GATEWAY } else { StatusCode::INSUFFICIENT_STORAGE };
        brought.map_err(|reason| RegistryError::new(status, "UNAVAILABLE", reason))?;
    }
    let blob = peers.blob_store.read(&digest).await?.ok_or_else(missing)?;
    let counts = |(name, value): &(Cow<'_, str>, Cow<'_, str>)| match &**name {
        "for" => peers.blob_store.is_leased_to(&digest, value, now),
        "whole" => !blob.is_downloading(),
        _ => true,
    };
    if !asked.iter().all(counts) {
        return Err(missing());
    }
    if request.method == Method::HEAD {
        peers.blob_store.lease(&digest, "", now).await?;
    }
    Ok(blob_response(&request, blob, &digest, OCTET_STREAM))
}

/// Stores a blob, and responds once it is synced to disk.
async fn store(State(peers): State<Arc<Peers>>, Path(digest): Path<String>, request: Request) -> Result<Response, RegistryError> {
    let digest = parse(&digest)?;
    let length = request.headers().get(header::CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
    let unknown = || RegistryError::new(StatusCode::LENGTH_REQUIRED, "SIZE_INVALID", "the Content-Length header is required");
    let length = length.ok_or_else(unknown)?;
    if !peers.blob_store.has_space_for_peer(length) {
        return Err(BlobStoreError::Full.into());
    }
    let stream = with_timeouts(request.into_body().into_data_stream());
    peers.blob_store.receive(&digest, length, stream, (peers.clock)()).await?;
    Ok(StatusCode::CREATED.into_response())
}

fn parse(text: &str) -> Result<Digest, RegistryError> {
    text.parse().map_err(|error| RegistryError::new(StatusCode::BAD_REQUEST, "DIGEST_INVALID", error))
}
