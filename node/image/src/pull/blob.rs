//! Reads a blob from a registry, and resumes with a `Range` request when the connection breaks or
//! stalls. The caller verifies the content.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cluster_oci::Digest;
use futures::{Stream, stream};
use reqwest::header::{CONTENT_RANGE, RANGE};
use reqwest::{Method, Response, StatusCode};
use tokio::time::{Instant, sleep, timeout};

use super::registry::Registry;
use super::retry::Failure;
use crate::error::ImageError;

/// The number of bytes that must arrive within the stall timeout. Otherwise a slow registry could
/// block a pull forever.
const MIN_PROGRESS_BYTES: u64 = 64 << 10;
/// After this many new bytes, earlier interruptions no longer count against the limit on attempts.
const RETRY_RESET_BYTES: u64 = 1 << 20;

/// A download in progress.
pub(super) struct BlobReader {
    registry: Arc<Registry>,
    path: String,
    response: Response,
    /// The number of bytes returned so far.
    offset: u64,
    /// The number of bytes to skip in the response because the registry ignored the `Range` header.
    skip: u64,
    /// The number of failed attempts, and the offset of the last failure.
    failures: (u32, u64),
    /// The time spent waiting and the bytes received since the last [`MIN_PROGRESS_BYTES`] arrived.
    window: (Duration, u64),
}

impl BlobReader {
    pub(super) async fn open(registry: Arc<Registry>, digest: &Digest) -> Result<Self, ImageError> {
        let path = format!("blobs/{digest}");
        let response = registry.call(&registry.request(Method::GET, &path)).await?;
        Ok(Self { registry, path, response, offset: 0, skip: 0, failures: (0, 0), window: (Duration::ZERO, 0) })
    }

    /// Returns the next chunk, or `None` at the end of the blob.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, ImageError> {
        loop {
            match self.receive().await {
                Ok(None) => return Ok(None),
                Ok(Some(mut chunk)) => {
                    let skipped = chunk.split_to(chunk.len().min(usize::try_from(self.skip).unwrap_or(usize::MAX)));
                    self.skip -= skipped.len() as u64;
                    self.offset += chunk.len() as u64;
                    if !chunk.is_empty() {
                        return Ok(Some(chunk));
                    }
                }
                Err(failure) => self.resume(failure).await?,
            }
        }
    }

    pub(super) fn into_stream(self) -> impl Stream<Item = Result<Bytes, ImageError>> + Send {
        stream::try_unfold(self, |mut reader| async move { Ok(reader.next().await?.map(|chunk| (chunk, reader))) })
    }

    async fn receive(&mut self) -> Result<Option<Bytes>, Failure> {
        let (stall_timeout, started) = (self.registry.config.stall_timeout, Instant::now());
        let received = timeout(stall_timeout / 2, self.response.chunk()).await;
        self.window.0 += started.elapsed();
        if let Ok(Ok(Some(chunk))) = &received {
            self.window.1 += chunk.len() as u64;
        }
        if self.window.1 >= MIN_PROGRESS_BYTES {
            self.window = (Duration::ZERO, 0);
        }
        if self.window.0 >= stall_timeout {
            return Err(self.registry.stall_error().into());
        }
        received.map_err(|_| Failure::transient(self.registry.stall_error()))?.map_err(|error| self.registry.connection_failure(error))
    }

    async fn resume(&mut self, failure: Failure) -> Result<(), ImageError> {
        let mut attempts = if self.offset - self.failures.1 >= RETRY_RESET_BYTES { 0 } else { self.failures.0 };
        self.response = loop {
            attempts += 1;
            let Some(pause) = failure.backoff(attempts, self.registry.config.retry_pause) else { return Err(failure.error) };
            tracing::info!(error = %failure.error, blob = self.path, offset = self.offset, "a download was interrupted; resuming");
            sleep(pause).await;
            let request = self.registry.request(Method::GET, &self.path).header(RANGE, format!("bytes={}-", self.offset));
            match self.registry.call(&request).await {
                // Keep retrying, because the registry may be restarting.
                Err(error) if error.is_unreachable() => {}
                response => break response?,
            }
        };
        self.failures = (attempts, self.offset);
        let is_partial = self.response.status() == StatusCode::PARTIAL_CONTENT;
        self.skip = if is_partial { 0 } else { self.offset };
        let range = self.response.headers().get(CONTENT_RANGE).and_then(|range| range.to_str().ok());
        if is_partial && !range.is_some_and(|range| range.starts_with(&format!("bytes {}-", self.offset))) {
            return Err(self.registry.failed(format!("the download of {} did not resume at byte {} as requested", self.path, self.offset)));
        }
        Ok(())
    }
}
