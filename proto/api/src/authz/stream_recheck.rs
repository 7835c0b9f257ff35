//! Rechecks authorization during long-running calls, such as sessions and watches, and terminates a
//! call whose caller has lost access.

use std::time::Duration;

use cluster_async::next_tick;
use http::Response;
use http_body::Frame;
use http_body_util::{BodyExt as _, BodyStream, StreamBody};
use tokio::time::{Instant, sleep_until};
use tonic::Status;
use tonic::body::Body;
use tower::BoxError;

use super::SharedIdentityLookup;
use super::claim::Claim;

/// The interval between checks.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Rechecks the authorization of one call.
pub(super) struct Recheck {
    claim: Claim,
    admit: SharedIdentityLookup,
    due: Instant,
}

impl Recheck {
    pub(super) fn new(claim: Claim, admit: SharedIdentityLookup) -> Self {
        Self { claim, admit, due: next_tick(RECHECK_INTERVAL) }
    }

    /// Runs the call. If the caller loses access, the response or its stream ends with the
    /// authorization error.
    pub(super) async fn run<R, E>(mut self, call: impl Future<Output = Result<Response<R>, E>>) -> Result<Response<Body>, E>
    where
        R: http_body::Body<Data = bytes::Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        tokio::select! {
            biased;
            answer = call => Ok(answer?.map(|body| if body.is_end_stream() { Body::new(body) } else { self.stream(body) })),
            status = self.access_lost() => Ok(status.into_http()),
        }
    }

    /// Completes with the authorization error when the caller loses access.
    async fn access_lost(&mut self) -> Status {
        loop {
            sleep_until(self.due).await;
            self.due = next_tick(RECHECK_INTERVAL);
            if let Err(status) = self.claim.authorize(&self.admit) {
                return status;
            }
        }
    }

    fn stream<R>(self, body: R) -> Body
    where
        R: http_body::Body<Data = bytes::Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        let frames = BodyStream::new(body.map_err(Into::into).boxed_unsync());
        Body::new(StreamBody::new(futures::stream::unfold(Some((self, frames)), async |open| {
            let (mut watch, mut frames) = open?;
            tokio::select! {
                // Poll the check first, so that a stream that is always ready cannot starve it.
                biased;
                status = watch.access_lost() => Some((Ok::<_, BoxError>(error_trailers(&status)), None)),
                frame = futures::StreamExt::next(&mut frames) => Some((frame?, Some((watch, frames)))),
            }
        })))
    }
}

/// Builds the trailers that end a terminated stream with `status`.
fn error_trailers(status: &Status) -> Frame<bytes::Bytes> {
    let mut trailers = http::HeaderMap::new();
    if let Err(error) = status.add_header(&mut trailers) {
        tracing::error!(%error, "failed to encode the authorization error");
    }
    Frame::trailers(trailers)
}
