//! A connection to a replica over either HTTP version, with the response that it is receiving.

use std::error::Error as _;
use std::io;
use std::task::{Context, Poll, Waker};

use cluster_types::Scheme;
use http::{Response, Version};
use http_body::{Body as _, SizeHint};
use hyper::body::Incoming;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};

use super::STREAM_BUFFER_BYTES;
use crate::head::RequestHead;
use crate::http1::{self, ReplicaStream};
use crate::incoming_body::{FramePoll, poll_incoming};
use crate::upload::AttemptBody;

/// The maximum size of the headers of an HTTP/2 response.
const MAX_HEADER_LIST_BYTES: u32 = 256 << 10;

/// A connection to a replica.
pub(crate) enum UpstreamConnection {
    Http1(Box<http1::Connection>),
    Http2(Box<Http2Connection>),
}

pub(crate) struct Http2Connection {
    sender: http2::SendRequest<AttemptBody>,
    scheme: Scheme,
    body: Option<Incoming>,
}

/// The reason why a request got no response.
pub(crate) enum SendError {
    /// The replica did not start processing the request.
    NotProcessed,
    /// The replica may have processed the request.
    Interrupted,
}

impl UpstreamConnection {
    /// Starts HTTP/2 on a stream. `on_close` is woken when the connection ends.
    pub(super) async fn http2(stream: impl ReplicaStream + 'static, scheme: Scheme, on_close: Waker) -> io::Result<Self> {
        let handshake = http2::Builder::new(TokioExecutor::new())
            .initial_stream_window_size(STREAM_BUFFER_BYTES)
            .max_header_list_size(MAX_HEADER_LIST_BYTES)
            .handshake(TokioIo::new(stream));
        let (sender, driver) = handshake.await.map_err(io::Error::other)?;
        cluster_async::spawn(async move {
            // Any error is also returned to the request that uses the connection.
            let _ = driver.await;
            on_close.wake();
        });
        Ok(Self::Http2(Box::new(Http2Connection { sender, scheme, body: None })))
    }

    /// Sends a request and returns the head of the response. The body is read from the connection.
    pub(crate) async fn send(&mut self, head: &RequestHead, body: AttemptBody) -> Result<Response<()>, SendError> {
        match self {
            Self::Http1(connection) => connection.send(head, body).await,
            Self::Http2(connection) => Box::pin(connection.send(head, body)).await,
        }
    }

    pub(crate) fn poll_frame(&mut self, context: &mut Context<'_>) -> FramePoll {
        match self {
            Self::Http1(connection) => connection.poll_frame(context),
            Self::Http2(connection) => {
                connection.body.as_mut().map_or(Poll::Ready(None), |body| poll_incoming(body, Version::HTTP_2, context))
            }
        }
    }

    pub(crate) fn is_end_stream(&self) -> bool {
        match self {
            Self::Http1(connection) => connection.remaining() == Some(0),
            Self::Http2(connection) => connection.body.as_ref().is_none_or(Incoming::is_end_stream),
        }
    }

    pub(crate) fn size_hint(&self) -> SizeHint {
        match self {
            Self::Http1(connection) => connection.remaining().map(SizeHint::with_exact).unwrap_or_default(),
            Self::Http2(connection) => connection.body.as_ref().map(Incoming::size_hint).unwrap_or_default(),
        }
    }

    /// Ends an exchange whose response is complete, and returns whether the connection can be reused.
    pub(crate) fn finish(&mut self) -> bool {
        match self {
            Self::Http1(connection) => connection.finish(),
            Self::Http2(connection) => connection.body.take().is_some(),
        }
    }

    /// Returns whether an idle connection is usable. If it is, `on_close` is woken when that changes.
    pub(super) fn is_open(&mut self, on_close: &Waker) -> bool {
        match self {
            Self::Http1(connection) => connection.poll_closed(&mut Context::from_waker(on_close)).is_pending(),
            Self::Http2(connection) => !connection.sender.is_closed(),
        }
    }
}

impl Http2Connection {
    async fn send(&mut self, head: &RequestHead, body: AttemptBody) -> Result<Response<()>, SendError> {
        match self.sender.try_send_request(head.http2_request(self.scheme, body)).await {
            Ok(response) => Ok(response.map(|body| self.body = Some(body))),
            Err(error) if error.message().is_some() || was_not_processed(error.error()) => Err(SendError::NotProcessed),
            Err(_) => Err(SendError::Interrupted),
        }
    }
}

/// Returns whether an HTTP/2 server indicated that it did not process the request (RFC 9113, 8.7).
fn was_not_processed(error: &hyper::Error) -> bool {
    let cause = error.source().and_then(|cause| cause.downcast_ref::<h2::Error>()).filter(|cause| cause.is_remote());
    cause.is_some_and(|cause| cause.reason() == Some(if cause.is_go_away() { h2::Reason::NO_ERROR } else { h2::Reason::REFUSED_STREAM }))
}
