//! Reads a body from a client or a replica, and reports its end only if the sender completed it.
//!
//! hyper treats an HTTP/2 stream that is reset with NO_ERROR as complete. If the router forwarded
//! it that way, a replica would store half an upload.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http::Version;
use http_body::{Body as _, Frame};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;

/// The error of an incomplete body.
pub(crate) type BodyError = Box<dyn std::error::Error + Send + Sync>;
pub(crate) type FramePoll = Poll<Option<Result<Frame<Bytes>, BodyError>>>;

/// How long the rest of an HTTP/2 upload is discarded after its request has ended.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(5);

/// The body of a client's request. Dropping it does not reset an HTTP/2 stream at once, because some
/// clients then lose the response that they have just received.
pub(crate) struct ClientBody(Option<Incoming>, Version);

impl ClientBody {
    pub(crate) fn new(body: Incoming, version: Version) -> Self {
        Self(Some(body).filter(|body| !body.is_end_stream()), version)
    }

    pub(crate) fn poll(&mut self, context: &mut Context<'_>) -> FramePoll {
        self.0.as_mut().map_or(Poll::Ready(None), |body| poll_incoming(body, self.1, context))
    }

    pub(crate) fn is_end_stream(&self) -> bool {
        self.0.as_ref().is_none_or(Incoming::is_end_stream)
    }

    pub(crate) fn remaining_bytes(&self) -> Option<u64> {
        self.0.as_ref().map_or(Some(0), |body| body.size_hint().exact())
    }
}

impl Drop for ClientBody {
    fn drop(&mut self) {
        // The stream stays open meanwhile, so the connection's limit on streams also bounds these tasks.
        if let Some(mut body) = self.0.take_if(|body| self.1 == Version::HTTP_2 && !body.is_end_stream()) {
            let discard = async move { while let Some(Ok(_)) = body.frame().await {} };
            cluster_async::spawn(async { tokio::time::timeout(DISCARD_TIMEOUT, discard).await });
        }
    }
}

/// Polls the next frame of a body.
pub(crate) fn poll_incoming(body: &mut Incoming, version: Version, context: &mut Context<'_>) -> FramePoll {
    Poll::Ready(match ready!(Pin::new(&mut *body).poll_frame(context)?) {
        None if version == Version::HTTP_2 && !body.is_end_stream() => Some(Err("the HTTP/2 stream was reset".into())),
        frame => frame.map(Ok),
    })
}
