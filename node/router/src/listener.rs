//! Accepts and serves client connections.
//!
//! A retired router never closes an idle connection itself, because that could race with the
//! client's next request. It sends `Connection: close` with the next HTTP/1 response, and `GOAWAY`
//! immediately on HTTP/2.

mod connection_limit;
mod proxy_protocol;
pub(crate) mod scanner;
mod timeouts;

use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use cluster_listener::BatchedWrites;
use cluster_types::Scheme;
use futures::FutureExt as _;
use http::{HeaderValue, Method, Request, Response, StatusCode, Version, header};
use http_body::Body as _;
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

pub(crate) use self::connection_limit::ConnectionLimiter;
use self::connection_limit::ConnectionPermit;
use self::scanner::ScannedHead;
pub(crate) use self::timeouts::ActiveRequest;
use self::timeouts::{ActivityTracker, IdleReason, TrackedStream, first_bytes};
use crate::error_response::ErrorResponse;
use crate::head::{has_token, header_value};
use crate::incoming_body::ClientBody;
use crate::pool::{Logins, STREAM_BUFFER_BYTES};
use crate::response_body::ResponseBody;
use crate::router::Router;
use crate::{request, tls};

/// The delay before retrying after `accept` fails, for example because no file descriptors are
/// left.
pub(crate) const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(20);
/// The limits of an HTTP/1 request's headers.
const MAX_HEADER_BYTES: usize = 64 << 10;
const MAX_HEADER_FIELDS: usize = 1_000;
/// The HTTP/2 limits: concurrent streams, header list size, and the flow control window of a
/// connection.
const H2_MAX_CONCURRENT_STREAMS: u32 = 100;
const H2_MAX_HEADER_LIST_BYTES: u32 = 64 << 10;
const H2_CONNECTION_WINDOW_BYTES: u32 = 4 << 20;
/// How long to keep reading from a client before closing. Closing with unread data would reset the
/// connection and discard the response.
const LINGER_TIMEOUT: Duration = Duration::from_secs(2);

/// The client end of a connection.
pub(crate) struct Peer {
    pub(crate) address: IpAddr,
    pub(crate) text: HeaderValue,
    pub(crate) scheme: Scheme,
    pub(crate) logins: Logins,
}

/// The state shared by the requests of one connection.
struct ClientConnection {
    router: Arc<Router>,
    peer: Peer,
    /// The address whose connection limit applies.
    counts_as: Option<IpAddr>,
    activity: Arc<ActivityTracker>,
}

/// A client stream, with or without TLS.
trait ClientStream: AsyncRead + AsyncWrite + Unpin + Send {
    fn socket(&self) -> &TcpStream;
}

impl ClientStream for TcpStream {
    fn socket(&self) -> &TcpStream {
        self
    }
}

impl ClientStream for tokio_rustls::server::TlsStream<TcpStream> {
    fn socket(&self) -> &TcpStream {
        self.get_ref().0
    }
}

/// Accepts connections until the router is retired.
pub(crate) async fn accept(router: Arc<Router>, listener: Arc<TcpListener>, scheme: Scheme) {
    while let Some(accepted) = router.retired.run_until_cancelled(listener.accept()).await {
        match accepted {
            Ok((stream, from)) => drop(cluster_async::spawn(serve(Arc::clone(&router), stream, from.ip().to_canonical(), scheme))),
            Err(_) => tokio::time::sleep(ACCEPT_RETRY_DELAY).await,
        }
    }
}

async fn serve(router: Arc<Router>, stream: TcpStream, mut address: IpAddr, scheme: Scheme) {
    let greeted = Box::pin(timeout(router.limits.head, handshake(&router, stream, &mut address, scheme))).await;
    let Ok(Ok((stream, is_h2))) = greeted else { return };
    let peer = Peer { address, text: header_value(&address.to_string()), scheme, logins: Logins::default() };
    let guest = Arc::new(ClientConnection { router, peer, counts_as: stream.place.1, activity: Arc::clone(&stream.activity) });
    if is_h2 { Box::pin(guest.serve_http2(stream)).await } else { guest.serve_http1(stream).await }
}

/// Handles the connection limit, the PROXY protocol and TLS. Returns the stream and whether it uses
/// HTTP/2.
async fn handshake(router: &Router, mut stream: TcpStream, address: &mut IpAddr, scheme: Scheme) -> io::Result<(TrackedStream, bool)> {
    let (is_balancer, has_preface) = {
        let routing = &router.table.load().all.routing;
        (routing.trusts(*address), routing.proxy_protocol)
    };
    let mut place = router.crowd.try_acquire(Some(*address).filter(|_| !is_balancer), &router.limits)?;
    if is_balancer
        && has_preface
        && let Some(client) = proxy_protocol::read_client_address(&mut stream).await?
    {
        (*address, place) = (client, router.crowd.try_acquire(Some(client), &router.limits)?);
    }
    let (is_h2, unread, stream): (_, _, Box<dyn ClientStream>) = if scheme == Scheme::Http {
        let first = first_bytes(&mut stream).await?;
        (first.starts_with(b"PRI"), first, Box::new(stream))
    } else {
        let stream = Box::pin(tls::accept(router, stream)).await?.ok_or(io::ErrorKind::ConnectionAborted)?;
        (stream.get_ref().1.alpn_protocol() == Some(b"h2"), Bytes::new(), Box::new(stream))
    };
    Ok((TrackedStream { stream, unread, replayed: Bytes::new(), activity: ActivityTracker::new(is_h2), place }, is_h2))
}

impl ClientConnection {
    /// Serves HTTP/1. hyper keeps 16 KB of buffers per connection, and most connections are idle
    /// most of the time. To save memory, we hand the connection to hyper only while it is active.
    async fn serve_http1(self: Arc<Self>, mut stream: TrackedStream) {
        while let Some(resting) = Box::pin(self.serve_until_idle(stream)).await {
            stream = resting;
            let Ok(Ok(())) = timeout(self.router.limits.idle, stream.wait_for_data()).await else { return };
        }
    }

    /// Serves requests until the connection is idle or has its first long head, and then returns its stream. Returns `None` if
    /// the connection was closed.
    async fn serve_until_idle(self: &Arc<Self>, stream: TrackedStream) -> Option<TrackedStream> {
        let mut builder = http1::Builder::new();
        builder.max_header_size(MAX_HEADER_BYTES).max_buf_size(STREAM_BUFFER_BYTES as usize).header_read_timeout(None);
        // Copying a response behind its headers is cheaper than a vectored write.
        builder.writev(false);
        builder.title_case_headers(true);
        if self.activity.allows_long_heads() {
            builder.max_headers(MAX_HEADER_FIELDS);
        }
        let service = service_fn(|request| Arc::clone(self).handle_request(request));
        let mut connection = builder.serve_connection(TokioIo::new(stream), service).with_upgrades();
        let serving = std::future::poll_fn(|context| match Pin::new(&mut connection).poll(context) {
            Poll::Pending if self.activity.begins_long_head() => Poll::Ready(None),
            polled => polled.map(Some),
        });
        let ended = tokio::select! {
            biased;
            ended = serving => ended,
            lull = self.activity.wait_for_inactivity(&self.router.limits) => if lull == IdleReason::TimedOut { return None } else { None },
        };
        let (mut stream, unread) = connection.into_parts().map(|parts| (parts.io.into_inner(), parts.read_buf))?;
        match ended {
            // Between requests, hyper can have read only empty lines.
            None if self.activity.is_idle() => return Some(stream),
            None => return Some(TrackedStream { replayed: unread, ..stream }),
            Some(Ok(()))
                if unread.is_empty() && stream.unread.is_empty() && self.activity.is_idle() && !self.router.retired.is_cancelled() => {}
            Some(_) => drop(timeout(LINGER_TIMEOUT, stream.linger()).await),
        }
        None
    }

    async fn serve_http2(self: Arc<Self>, stream: TrackedStream) {
        let mut builder = http2::Builder::new(TokioExecutor::new());
        builder
            .max_concurrent_streams(H2_MAX_CONCURRENT_STREAMS)
            .max_header_list_size(H2_MAX_HEADER_LIST_BYTES)
            .initial_connection_window_size(H2_CONNECTION_WINDOW_BYTES);
        let mut connection = builder
            .serve_connection(TokioIo::new(BatchedWrites::new(stream)), service_fn(|request| Arc::clone(&self).handle_request(request)));
        let limits = &self.router.limits;
        let last = tokio::select! {
            biased;
            _ = &mut connection => return,
            () = self.router.retired.cancelled() => self.activity.wait_for_inactivity(limits).map(drop).boxed(),
            _ = self.activity.wait_for_inactivity(limits) => tokio::time::sleep(limits.head).boxed(),
        };
        Pin::new(&mut connection).graceful_shutdown();
        futures::future::select(connection, last).await;
    }

    fn handle_request(self: Arc<Self>, mut request: Request<Incoming>) -> impl Future<Output = Result<Response<ResponseBody>, Infallible>> {
        let is_last = request.headers().contains_key(header::CONNECTION) && has_token(request.headers(), &header::CONNECTION, "close");
        let (mut busy, scanned) = self.activity.begin(!request.body().is_end_stream(), is_last);
        let version = request.version();
        let (is_h2, is_head) = (version == Version::HTTP_2, request.method() == Method::HEAD);
        busy.place = is_h2.then(|| self.router.crowd.try_acquire(self.counts_as, &self.router.limits).ok()).flatten();
        let is_upgrade = scanned.as_ref().is_some_and(ScannedHead::is_upgrade);
        let checked = if is_h2 { Ok(()) } else { scanned.ok_or(ScannedHead::UNKNOWN).and_then(|scanned| scanned.apply(&mut request)) };
        let request = request.map(|body| ClientBody::new(body, version));
        async move {
            let mut response = if let Err(reason) = checked {
                ErrorResponse::bad_request(reason).response()
            } else if is_h2 && busy.place.is_none() {
                ErrorResponse::TOO_MANY_REQUESTS.response()
            } else {
                request::handle(&self.router, &self.peer, request).await
            };
            let is_upgraded = response.status() == StatusCode::SWITCHING_PROTOCOLS;
            if is_upgrade {
                self.activity.record_upgrade(is_upgraded);
            }
            if !is_upgraded && self.router.retired.is_cancelled() {
                response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
            }
            if is_h2 && is_head {
                response.body_mut().clear();
            }
            response.body_mut().busy = Some(busy);
            Ok(response)
        }
    }
}
