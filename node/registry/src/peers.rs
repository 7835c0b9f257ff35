//! Content between nodes: what is in the depot or arriving there, with nothing asked of anybody else, and content that another node wants to have
//! here. The daemon serves it to nodes of its cluster alone. The other side is `peers::client`.

pub mod client;

use std::borrow::Cow;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use futures::future::BoxFuture;
use http::{Method, StatusCode, header};

use crate::depot::{Depot, DepotError};
use crate::digest::Digest;
use crate::patience::patiently;
use crate::registry::Clock;
use crate::registry::content::{BINARY, send};
use crate::registry::fault::Fault;

/// Sees to it that content of this size, which no node has, begins to arrive in the depot. Why it does not, for people.
pub type Bring = Box<dyn Fn(Digest, u64) -> BoxFuture<'static, Result<(), String>> + Send + Sync>;

struct Peers {
    depot: Arc<Depot>,
    bring: Bring,
    clock: Clock,
}

/// What a server serves to other nodes: `/depot/DIGEST`.
pub fn routes(depot: Arc<Depot>, bring: Bring, clock: Clock) -> Router {
    Router::new().route("/depot/{digest}", get(read).put(store)).with_state(Arc::new(Peers { depot, bring, clock }))
}

/// Sends content, or says what it is like and holds it for an hour: who asks that has told somebody that it is there. With `for=REPOSITORY` only
/// what that was promised counts, with `whole` only what has arrived. With `bring=SIZE` it is fetched when it is not here.
async fn read(State(peers): State<Arc<Peers>>, Path(digest): Path<String>, request: Request) -> Result<Response, Fault> {
    let (digest, request, now) = (parse(&digest)?, request.into_parts().0, (peers.clock)());
    let missing = || Fault::new(StatusCode::NOT_FOUND, "BLOB_UNKNOWN", format!("{digest} is not on this node"));
    let asked: Vec<_> = form_urlencoded::parse(request.uri.query().unwrap_or_default().as_bytes()).collect();
    let size = asked.iter().find(|(name, _)| name == "bring").and_then(|(_, size)| size.parse().ok());
    if let Some(size) = size.filter(|_| request.method == Method::HEAD)
        && peers.depot.read(&digest).await?.is_none()
    {
        let brought = (peers.bring)(digest.clone(), size).await;
        // Where this disk may be the cause, another node is worth asking.
        let status = if peers.depot.has_spare(size) { StatusCode::BAD_GATEWAY } else { StatusCode::INSUFFICIENT_STORAGE };
        brought.map_err(|reason| Fault::new(status, "UNAVAILABLE", reason))?;
    }
    let blob = peers.depot.read(&digest).await?.ok_or_else(missing)?;
    let counts = |(name, value): &(Cow<'_, str>, Cow<'_, str>)| match &**name {
        "for" => peers.depot.is_held(&digest, value, now),
        "whole" => !blob.is_arriving(),
        _ => true,
    };
    if !asked.iter().all(counts) {
        return Err(missing());
    }
    if request.method == Method::HEAD {
        peers.depot.hold(&digest, "", now).await?;
    }
    Ok(send(&request, blob, &digest, BINARY))
}

/// Answers when it is safe.
async fn store(State(peers): State<Arc<Peers>>, Path(digest): Path<String>, request: Request) -> Result<Response, Fault> {
    let digest = parse(&digest)?;
    let length = request.headers().get(header::CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
    let unknown = || Fault::new(StatusCode::LENGTH_REQUIRED, "SIZE_INVALID", "content comes with its length");
    let length = length.ok_or_else(unknown)?;
    if !peers.depot.has_spare(length) {
        return Err(DepotError::Full.into());
    }
    let stream = patiently(request.into_body().into_data_stream());
    peers.depot.receive(&digest, length, stream, (peers.clock)()).await?;
    Ok(StatusCode::CREATED.into_response())
}

fn parse(text: &str) -> Result<Digest, Fault> {
    text.parse().map_err(|error| Fault::new(StatusCode::BAD_REQUEST, "DIGEST_INVALID", error))
}
