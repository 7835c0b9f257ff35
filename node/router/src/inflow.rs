//! A body that comes in, from a client or from a replica. Its end is its sender's word that it is whole.
//!
//! hyper lets a stream of HTTP/2 that is reset with NO_ERROR end like a whole one. Passed on so, half an upload would be stored.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::Version;
use http_body::{Body as _, Frame};
use hyper::body::Incoming;

/// Why a body broke off.
pub(crate) type Broken = Box<dyn std::error::Error + Send + Sync>;
pub(crate) type Polled = Poll<Option<Result<Frame<Bytes>, Broken>>>;

/// The next piece.
pub(crate) fn poll(body: &mut Incoming, version: Version, context: &mut Context<'_>) -> Polled {
    Poll::Ready(match ready!(Pin::new(&mut *body).poll_frame(context)?) {
        None if version == Version::HTTP_2 && !body.is_end_stream() => Some(Err("its stream was reset".into())),
        frame => frame.map(Ok),
    })
}
