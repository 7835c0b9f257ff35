//! Sends an image to a registry outside: the parts that it lacks, then the manifest, which makes it an image there.

use std::fmt::Display;
use std::io;

use bytes::Bytes;
use cluster_types::ImageRef;
use futures::Stream;
use futures::future::BoxFuture;
use reqwest::header::{CONTENT_TYPE, LOCATION};
use reqwest::{Body, Response, StatusCode};

use super::Credentials;
use super::registry::Registry;
use crate::error::ImageError;
use crate::store::Inner;

/// What is sent.
#[derive(Debug, Clone)]
pub struct Outgoing {
    /// The manifest, byte for byte.
    pub manifest: Vec<u8>,
    /// Its type.
    pub media_type: String,
    /// The digest and the size of each part.
    pub parts: Vec<(String, u64)>,
}

/// See the module.
pub(crate) async fn push<S, E>(
    inner: &Inner,
    image: &ImageRef,
    credentials: Option<Credentials>,
    outgoing: Outgoing,
    read: impl Fn(String) -> BoxFuture<'static, Result<S, E>> + Send,
) -> Result<(), ImageError>
where
    S: Stream<Item = Result<Bytes, io::Error>> + Send + 'static,
    E: Display,
{
    let registry = Registry::outside(inner, image.clone(), credentials).await?.for_writing();
    for (digest, size) in &outgoing.parts {
        let known = registry.call(|client| client.head(registry.url("blobs", digest))).await?;
        if known.status() == StatusCode::OK {
            continue;
        }
        let begun = registry.call(|client| client.post(registry.url("blobs", "uploads/"))).await?;
        let mut place = place(&registry, registry.check(begun).await?)?;
        place.query_pairs_mut().append_pair("digest", digest);
        let content =
            read(digest.clone()).await.map_err(|error| ImageError::io(format!("read {digest}"), io::Error::other(error.to_string())))?;
        registry.put(place, Body::wrap_stream(content), *size).await?;
    }
    let place = registry.url("manifests", image.tag.as_deref().unwrap_or("latest"));
    let (bytes, media_type) = (Bytes::from(outgoing.manifest), outgoing.media_type);
    let put = registry.call(|client| client.put(&place).header(CONTENT_TYPE, &media_type).body(bytes.clone())).await?;
    registry.check(put).await.map(drop)
}

/// Where an upload goes on.
fn place(registry: &Registry, begun: Response) -> Result<reqwest::Url, ImageError> {
    let place = begun.headers().get(LOCATION).and_then(|place| registry.root().ok()?.join(place.to_str().ok()?).ok());
    place.ok_or_else(|| registry.failed("it does not say where an upload goes".to_owned()))
}
