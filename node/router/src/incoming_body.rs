//! Reads a body from a client or a replica, and reports its end only if the sender completed it.
//!
//! hyper treats an HTTP/2 stream that is reset with NO_ERROR as complete. If the router forwarded
//! it that way, a replica would store half an upload.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::Version;
use http_body::{Body as _, Frame};
use hyper::body::Incoming;

/// The error of an incomplete body.
pub(crate) type BodyError = Box<dyn std::error::Error + Send + Sync>;
pub(crate) type FramePoll = Poll<Option<Result<Frame<Bytes>, BodyError>>>;

/// Polls the next frame of a body.
pub(crate) fn poll_incoming(body: &mut Incoming, version: Version, context: &mut Context<'_>) -> FramePoll {
    Poll::Ready(match ready!(Pin::new(&mut *body).poll_frame(context)?) {
        None if version == Version::HTTP_2 && !body.is_end_stream() => Some(Err("the HTTP/2 stream was reset".into())),
        frame => frame.map(Ok),
    })
}
