//! Asks other nodes for content, and sends it to them. Whoever uses it gives the `reqwest::Client` that knows the cluster's certificates.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{BoxStream, unfold};
use futures::{Stream, StreamExt as _};
use http::{StatusCode, header};
use reqwest::{Body, Client, Response};
use tokio::time::timeout;

use crate::cluster::Repository;
use crate::depot::Blob;
use crate::digest::Digest;
use crate::patience::patiently;

/// How long a node may take to begin its answer.
const PATIENCE: Duration = Duration::from_secs(20);

/// Why another node did not give or take content.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PeerError {
    /// It does not have it.
    #[error("{0} does not have it")]
    Missing(String),
    /// It cannot be reached, or stopped in the middle.
    #[error("{peer} cannot be reached: {reason}")]
    Unreachable {
        /// Its address.
        peer: String,
        /// What failed.
        reason: String,
    },
    /// It has no room.
    #[error("the disk of {0} is full")]
    Full(String),
    /// It said no.
    #[error("{peer} refused: {reason}")]
    Refused {
        /// Its address.
        peer: String,
        /// What it said.
        reason: String,
    },
}

/// Where to read from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Source {
    /// The node's address: `https://10.0.0.2:4750`.
    pub peer: String,
    /// Whether to follow what is still arriving there. Never let two nodes do that with each other, or one with itself: they would wait for what
    /// nobody brings. Any order of the nodes that all agree on will do: each follows those before it.
    pub follow: bool,
}

/// How large content is that a node has, or that is arriving there. It holds it for an hour then. With a repository, only what that was promised
/// there counts: a client may have pushed a part of an image to another node than the rest.
///
/// # Errors
/// When the node does not have it, or cannot be reached.
pub async fn hold(client: &Client, peer: &str, digest: &Digest, repository: Option<&Repository>) -> Result<u64, PeerError> {
    let query = repository.map(|repository| [("for", repository.to_string())]);
    let response = ask(peer, client.head(address(peer, digest)).query(&query)).await?;
    let length = response.headers().get(header::CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
    length.ok_or_else(|| PeerError::Refused { peer: peer.to_owned(), reason: "it says no size".to_owned() })
}

/// Has a node fetch what no node has. Returns when it begins to arrive there.
///
/// # Errors
/// When the node does not get it, or cannot be reached.
pub async fn bring(client: &Client, peer: &str, digest: &Digest, size: u64) -> Result<(), PeerError> {
    ask(peer, client.head(address(peer, digest)).query(&[("bring", size)])).await.map(drop)
}

/// Whether a node has all of some content safely on its disk. It holds it for an hour then.
pub async fn keeps(client: &Client, peer: &str, digest: &Digest) -> bool {
    ask(peer, client.head(address(peer, digest)).query(&[("whole", "")])).await.is_ok()
}

/// The content from byte `offset` on, from one node.
///
/// # Errors
/// When the node does not have it, or cannot be reached.
pub async fn read(
    client: &Client,
    source: &Source,
    digest: &Digest,
    offset: u64,
) -> Result<impl Stream<Item = Result<Bytes, PeerError>> + Send + use<>, PeerError> {
    let peer = &source.peer;
    let mut request = client.get(address(peer, digest));
    if !source.follow {
        request = request.query(&[("whole", "")]);
    }
    if offset > 0 {
        request = request.header(header::RANGE, format!("bytes={offset}-"));
    }
    let response = ask(peer, request).await?;
    let expected = if offset > 0 { StatusCode::PARTIAL_CONTENT } else { StatusCode::OK };
    if response.status() != expected {
        return Err(PeerError::Refused { peer: peer.to_owned(), reason: format!("it answered with {}", response.status()) });
    }
    let peer = peer.clone();
    Ok(patiently(response.bytes_stream()).map(move |piece| piece.map_err(|reason| PeerError::Unreachable { peer: peer.clone(), reason })))
}

/// All of the content, from whichever of these nodes has it, the first one first. When one stops, the next goes on where it stopped; the stream ends
/// with the last one's error when none is left. What comes is not checked: `Depot::receive` does that.
pub fn read_any(
    client: Client,
    sources: impl IntoIterator<Item = Source>,
    digest: Digest,
    size: u64,
) -> impl Stream<Item = Result<Bytes, PeerError>> + Send {
    let reader = Reader { client, sources: sources.into_iter().collect(), digest, size, offset: 0, from: None };
    unfold(reader, |mut reader| async move { reader.next().await.map(|piece| (piece, reader)) })
}

/// Sends content to a node. Returns when it is safe there.
///
/// # Errors
/// When the node does not take it, or cannot be reached.
pub async fn write(client: &Client, peer: &str, digest: &Digest, content: Blob) -> Result<(), PeerError> {
    let size = content.size();
    let request = client.put(address(peer, digest)).header(header::CONTENT_LENGTH, size);
    check(peer, request.body(Body::wrap_stream(content.read(0..size))).send().await).await.map(drop)
}

/// See `read_any`.
struct Reader {
    client: Client,
    sources: VecDeque<Source>,
    digest: Digest,
    size: u64,
    offset: u64,
    from: Option<BoxStream<'static, Result<Bytes, PeerError>>>,
}

impl Reader {
    async fn next(&mut self) -> Option<Result<Bytes, PeerError>> {
        let mut failed = None;
        while self.offset < self.size {
            let error = match &mut self.from {
                None => match self.begin().await {
                    None => {
                        self.offset = self.size;
                        return Some(Err(failed.unwrap_or_else(|| PeerError::Missing("no other node".to_owned()))));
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
                    None => PeerError::Missing("the last node".to_owned()),
                },
            };
            self.from = None;
            failed = Some(error);
        }
        None
    }

    /// Asks the next node; none when there is none left.
    async fn begin(&mut self) -> Option<Result<(), PeerError>> {
        let source = self.sources.pop_front()?;
        let from = read(&self.client, &source, &self.digest, self.offset).await;
        Some(from.map(|from| self.from = Some(from.boxed())))
    }
}

fn address(peer: &str, digest: &Digest) -> String {
    format!("{}/depot/{digest}", peer.trim_end_matches('/'))
}

async fn ask(peer: &str, request: reqwest::RequestBuilder) -> Result<Response, PeerError> {
    match timeout(PATIENCE, request.send()).await {
        Ok(answer) => check(peer, answer).await,
        Err(_) => {
            let reason = format!("it did not answer for {} s", PATIENCE.as_secs());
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
