//! The client for reading blobs from other nodes and sending blobs to them. The caller provides a
//! `reqwest::Client` that is configured with the cluster's certificates.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use cluster_oci::Digest;
use futures::stream::{BoxStream, unfold};
use futures::{Stream, StreamExt as _};
use http::{StatusCode, header};
use reqwest::{Body, Client, Response};
use tokio::time::timeout;

use crate::blob_store::Blob;
use crate::cluster::Repository;
use crate::timeouts::with_timeouts;

/// The timeout for a node's response headers.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

/// An error from a blob transfer with another node.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PeerError {
    /// The node does not have the blob.
    #[error("the blob was not found on {0}")]
    Missing(String),
    /// The node is unreachable, or the transfer was interrupted.
    #[error("{peer} cannot be reached: {reason}")]
    Unreachable {
        /// The node's address.
        peer: String,
        /// The connection error.
        reason: String,
    },
    /// The node's disk is full.
    #[error("the disk of {0} is full")]
    Full(String),
    /// The node returned an error or an invalid response.
    #[error("request to {peer} failed: {reason}")]
    Refused {
        /// The node's address.
        peer: String,
        /// A description of the response.
        reason: String,
    },
}

/// A node to read a blob from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Source {
    /// The node's address: `https://10.0.0.2:4750`.
    pub peer: String,
    /// Whether to stream the blob even if that node is still downloading it. Nodes must never wait
    /// for each other's downloads in a cycle, or for their own, because they would wait forever. To
    /// prevent that, use an order that all nodes agree on, and set this only for earlier nodes.
    pub follow: bool,
}

/// Leases a blob on another node for an hour, and returns its size. The node must have the blob or
/// be downloading it. If `repository` is given, the blob must already be leased to that repository
/// on that node. This finds blobs when a client has pushed the parts of one image to different
/// nodes.
///
/// # Errors
/// Fails if the node does not have the blob or is unreachable.
pub async fn lease(client: &Client, peer: &str, digest: &Digest, repository: Option<&Repository>) -> Result<u64, PeerError> {
    let query = repository.map(|repository| [("for", repository.to_string())]);
    let response = send_request(peer, client.head(blob_url(peer, digest)).query(&query)).await?;
    let length = response.headers().get(header::CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
    length.ok_or_else(|| PeerError::Refused { peer: peer.to_owned(), reason: "the response has no Content-Length header".to_owned() })
}

/// Requests that a node fetch a blob that no node has. Returns once the download has started.
///
/// # Errors
/// Fails if the node cannot fetch the blob or is unreachable.
pub async fn start_fetch(client: &Client, peer: &str, digest: &Digest, size: u64) -> Result<(), PeerError> {
    send_request(peer, client.head(blob_url(peer, digest)).query(&[("bring", size)])).await.map(drop)
}

/// Returns whether a node has the complete blob on disk. If so, the blob is leased there for an
/// hour.
pub async fn has_complete_blob(client: &Client, peer: &str, digest: &Digest) -> bool {
    send_request(peer, client.head(blob_url(peer, digest)).query(&[("whole", "")])).await.is_ok()
}

/// Streams a blob from one node, starting at `offset`.
///
/// # Errors
/// Fails if the node does not have the blob or is unreachable.
pub async fn read(
    client: &Client,
    source: &Source,
    digest: &Digest,
    offset: u64,
) -> Result<impl Stream<Item = Result<Bytes, PeerError>> + Send + use<>, PeerError> {
    let peer = &source.peer;
    let mut request = client.get(blob_url(peer, digest));
    if !source.follow {
        request = request.query(&[("whole", "")]);
    }
    if offset > 0 {
        request = request.header(header::RANGE, format!("bytes={offset}-"));
    }
    let response = send_request(peer, request).await?;
    let expected = if offset > 0 { StatusCode::PARTIAL_CONTENT } else { StatusCode::OK };
    if response.status() != expected {
        return Err(PeerError::Refused {
            peer: peer.to_owned(),
            reason: format!("it returned the unexpected status {}", response.status()),
        });
    }
    let peer = peer.clone();
    Ok(with_timeouts(response.bytes_stream())
        .map(move |piece| piece.map_err(|reason| PeerError::Unreachable { peer: peer.clone(), reason })))
}

/// Streams a whole blob from the first of `sources` that has it. If a node fails, the next one
/// resumes at the same offset. If none is left, the stream ends with the last error. The content is
/// not verified here; `BlobStore::receive` does that.
pub fn read_any(
    client: Client,
    sources: impl IntoIterator<Item = Source>,
    digest: Digest,
    size: u64,
) -> impl Stream<Item = Result<Bytes, PeerError>> + Send {
    let reader = FailoverReader { client, sources: sources.into_iter().collect(), digest, size, offset: 0, from: None };
    unfold(reader, |mut reader| async move { reader.next().await.map(|piece| (piece, reader)) })
}

/// Sends a blob to a node. Returns once the node has synced it to disk.
///
/// # Errors
/// Fails if the node rejects the blob or is unreachable.
pub async fn write(client: &Client, peer: &str, digest: &Digest, content: Blob) -> Result<(), PeerError> {
    let size = content.size();
    let request = client.put(blob_url(peer, digest)).header(header::CONTENT_LENGTH, size);
    check(peer, request.body(Body::wrap_stream(content.read(0..size))).send().await).await.map(drop)
}

/// The state of [`read_any`].
struct FailoverReader {
    client: Client,
    sources: VecDeque<Source>,
    digest: Digest,
    size: u64,
    offset: u64,
    from: Option<BoxStream<'static, Result<Bytes, PeerError>>>,
}

impl FailoverReader {
    async fn next(&mut self) -> Option<Result<Bytes, PeerError>> {
        let mut failed = None;
        while self.offset < self.size {
            let error = match &mut self.from {
                None => match self.open_next_source().await {
                    None => {
                        self.offset = self.size;
                        return Some(Err(failed.unwrap_or_else(|| PeerError::Missing("any other node".to_owned()))));
                    }
                    Some(Ok(())) => continue,
                    Some(Err(error)) => error,
                },
                Some(from) => match from.next().await {
                    Some(Ok(piece)) => {
                        self.offset += piece.len() as u64;
                        return Some(Ok(piece));
                    }
                    Some(Err(error)) => error,
                    None => PeerError::Missing("the last node that was tried".to_owned()),
                },
            };
            self.from = None;
            failed = Some(error);
        }
        None
    }

    /// Opens the blob on the next node. Returns `None` if no node is left.
    async fn open_next_source(&mut self) -> Option<Result<(), PeerError>> {
        let source = self.sources.pop_front()?;
        let from = read(&self.client, &source, &self.digest, self.offset).await;
        Some(from.map(|from| self.from = Some(from.boxed())))
    }
}

fn blob_url(peer: &str, digest: &Digest) -> String {
    format!("{}/depot/{digest}", peer.trim_end_matches('/'))
}

async fn send_request(peer: &str, request: reqwest::RequestBuilder) -> Result<Response, PeerError> {
    match timeout(RESPONSE_TIMEOUT, request.send()).await {
        Ok(answer) => check(peer, answer).await,
        Err(_) => {
            let reason = format!("it did not respond within {} s", RESPONSE_TIMEOUT.as_secs());
            Err(PeerError::Unreachable { peer: peer.to_owned(), reason })
        }
    }
}

async fn check(peer: &str, answer: reqwest::Result<Response>) -> Result<Response, PeerError> {
    let response = answer.map_err(|error| PeerError::Unreachable { peer: peer.to_owned(), reason: error.to_string() })?;
    match response.status() {
        status if status.is_success() => Ok(response),
        StatusCode::NOT_FOUND => Err(PeerError::Missing(peer.to_owned())),
        StatusCode::INSUFFICIENT_STORAGE => Err(PeerError::Full(peer.to_owned())),
        status => {
            let mut reason = format!("{status} ");
            reason.push_str(&response.text().await.unwrap_or_default().chars().take(500).collect::<String>());
            Err(PeerError::Refused { peer: peer.to_owned(), reason })
        }
    }
}
