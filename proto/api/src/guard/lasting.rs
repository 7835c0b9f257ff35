//! A call that lasts, such as a session or a watch: its caller is judged again while it does, and cut off when it may no longer.

use std::sync::LazyLock;
use std::time::Duration;

use http::Response;
use http_body::Frame;
use http_body_util::{BodyExt as _, BodyStream, StreamBody};
use tokio::time::{Instant, Interval, interval_at};
use tonic::Status;
use tonic::body::Body;
use tower::BoxError;

use super::Admit;
use super::claim::Claim;

/// Time between two looks.
const PERIOD: Duration = Duration::from_secs(1);

/// Looks after one call.
pub(super) struct Watch {
    claim: Claim,
    admit: Admit,
    look: Interval,
}

impl Watch {
    pub(super) fn new(claim: Claim, admit: Admit) -> Self {
        // All calls are looked at in the same instant: an idle process wakes once for them.
        static FIRST: LazyLock<std::time::Instant> = LazyLock::new(std::time::Instant::now);
        let passed = Duration::from_nanos(FIRST.elapsed().subsec_nanos().into());
        Self { claim, admit, look: interval_at(Instant::now() + PERIOD.saturating_sub(passed), PERIOD) }
    }

    /// The call's answer, whose stream ends with the refusal when its caller loses the right to it.
    pub(super) async fn over<R, E>(mut self, call: impl Future<Output = Result<Response<R>, E>>) -> Result<Response<Body>, E>
    where
        R: http_body::Body<Data = bytes::Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        tokio::select! {
            biased;
            answer = call => Ok(answer?.map(|body| if body.is_end_stream() { Body::new(body) } else { self.stream(body) })),
            status = self.lost() => Ok(status.into_http()),
        }
    }

    /// Ends when the caller may no longer.
    async fn lost(&mut self) -> Status {
        loop {
            self.look.tick().await;
            if let Err(status) = self.claim.judge(&self.admit) {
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
                // First: a stream that always has more must not keep the look from being made.
                biased;
                status = watch.lost() => Some((Ok::<_, BoxError>(farewell(&status)), None)),
                frame = futures::StreamExt::next(&mut frames) => Some((frame?, Some((watch, frames)))),
            }
        })))
    }
}

/// The last frame of a stream that is cut off: why.
fn farewell(status: &Status) -> Frame<bytes::Bytes> {
    let mut trailers = http::HeaderMap::new();
    if let Err(error) = status.add_header(&mut trailers) {
        tracing::error!(%error, "a refusal cannot be told");
    }
    Frame::trailers(trailers)
}
