//! The pool of idle connections to one port of one replica. Each connection carries one request at
//! a time.
//!
//! A server may close an idle connection just as a request is sent, and it is then unknown whether
//! the request was processed. A request that cannot be retried therefore uses a new connection, or
//! one that has been idle for less than half of the server's observed keep-alive time.

mod abortable;

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddrV4;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_types::route::AppProtocol;
use http::{Request, Response};
use hyper::body::Incoming;
use hyper::client::conn::{TrySendError, http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

pub(crate) use self::abortable::AbortableConnections;
use crate::refusal::PortHistory;
use crate::tls;
use crate::upload::AttemptBody;

/// The timeout for connecting to a replica. It is short because replicas are nearby, but it allows
/// for one lost packet.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_500);
const MAX_IDLE_CONNECTIONS: usize = 1_024;
/// The upper bound on a server's assumed keep-alive time, regardless of observations.
const MAX_ASSUMED_KEEP_ALIVE: Duration = Duration::from_secs(2);
/// How long an observed close limits the keep-alive estimate. It expires because the close may have
/// had another cause.
const CLOSE_OBSERVATION_TTL: Duration = Duration::from_secs(10);
/// The number of bytes buffered for a slow peer in each direction.
pub(crate) const STREAM_BUFFER_BYTES: u32 = 256 << 10;

/// The pool of idle connections to one port of one replica.
pub(crate) struct ConnectionPool {
    pub(crate) address: SocketAddrV4,
    pub(crate) protocol: AppProtocol,
    cords: Arc<AbortableConnections>,
    free: Mutex<IdleConnections>,
    history: Mutex<PortHistory>,
}

#[derive(Default)]
struct IdleConnections {
    /// The connections, each with the time at which it became idle, oldest first.
    connections: VecDeque<(UpstreamConnection, Instant)>,
    /// How long the server has been observed to keep an idle connection open.
    borne: Duration,
    /// The idle time after which the server closed a connection, and when that happened.
    closed: Option<(Duration, Instant)>,
}

/// A connection to a replica.
pub(crate) struct UpstreamConnection {
    sender: RequestSender,
    /// The time at which the last response started. The server may have started its idle timer as
    /// early as that, even if our client took much longer to read the response.
    pub(crate) answered: Option<Instant>,
}

enum RequestSender {
    Http1(http1::SendRequest<AttemptBody>),
    Http2(http2::SendRequest<AttemptBody>),
}

impl ConnectionPool {
    pub(crate) fn new(address: SocketAddrV4, protocol: AppProtocol, cords: Arc<AbortableConnections>) -> Self {
        Self { address, protocol, cords, free: Mutex::default(), history: Mutex::default() }
    }

    pub(crate) fn history(&self) -> PortHistory {
        *self.history.lock()
    }

    fn record_dial(&self, error: Option<io::ErrorKind>) {
        let mut history = self.history.lock();
        history.has_accepted |= error.is_none();
        history.refusing_since =
            (error == Some(io::ErrorKind::ConnectionRefused)).then(|| history.refusing_since.unwrap_or_else(Instant::now));
    }

    pub(crate) fn take(&self, may_repeat: bool, now: Instant) -> Option<UpstreamConnection> {
        let free = &mut *self.free.lock();
        let oldest = free.connections.front().map(|(_, since)| now - *since)?;
        let most = free
            .closed
            .filter(|(_, at)| now - *at < CLOSE_OBSERVATION_TTL)
            .map_or(MAX_ASSUMED_KEEP_ALIVE, |(after, _)| after.min(MAX_ASSUMED_KEEP_ALIVE));
        free.borne = free.borne.max(oldest).min(most);
        let is_safe = |connection: &UpstreamConnection| may_repeat || connection.answered.is_some_and(|at| now - at < free.borne / 2);
        let place = free.connections.iter().rposition(|(connection, _)| connection.is_ready() && is_safe(connection))?;
        free.connections.remove(place).map(|(connection, _)| connection)
    }

    /// Returns a connection to the pool after its response is complete.
    pub(crate) fn release(&self, connection: UpstreamConnection) {
        let mut free = self.free.lock();
        if free.connections.len() >= MAX_IDLE_CONNECTIONS {
            free.connections.pop_front();
        }
        if !connection.is_closed() {
            free.connections.push_back((connection, Instant::now()));
        }
    }

    pub(crate) fn close_idle(&self, unused: Duration) {
        self.free.lock().connections.retain(|(_, since)| since.elapsed() < unused);
    }

    pub(crate) async fn connect(self: &Arc<Self>, host: &str) -> io::Result<UpstreamConnection> {
        let stream = dial(self.address).await;
        self.record_dial(stream.as_ref().err().map(io::Error::kind));
        let stream = stream?;
        stream.set_nodelay(true)?;
        let stream = self.cords.register(stream)?;
        let sender = match self.protocol {
            AppProtocol::Http => self.handshake_http1(stream).await,
            AppProtocol::Https => self.handshake_http1(tokio::time::timeout(4 * CONNECT_TIMEOUT, tls::connect(stream, host)).await??).await,
            AppProtocol::H2c => {
                let greeted = http2::Builder::new(TokioExecutor::new())
                    .initial_stream_window_size(STREAM_BUFFER_BYTES)
                    .handshake(TokioIo::new(stream));
                greeted.await.map(|(sender, driver)| self.drive(RequestSender::Http2(sender), driver))
            }
        };
        Ok(UpstreamConnection { sender: sender.map_err(io::Error::other)?, answered: None })
    }

    async fn handshake_http1(
        self: &Arc<Self>,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    ) -> hyper::Result<RequestSender> {
        let (sender, driver) = http1::Builder::new().max_buf_size(STREAM_BUFFER_BYTES as usize).handshake(TokioIo::new(stream)).await?;
        Ok(self.drive(RequestSender::Http1(sender), driver.with_upgrades()))
    }

    fn drive(self: &Arc<Self>, sender: RequestSender, driver: impl Future<Output = hyper::Result<()>> + Send + 'static) -> RequestSender {
        let pool = Arc::downgrade(self);
        tokio::spawn(async move {
            // The result is ignored, because any error is also returned to the request that uses
            // the connection.
            let _ = driver.await;
            pool.upgrade().inspect(|pool| pool.record_close());
        });
        sender
    }

    /// Handles a closed connection. If it was idle, its idle time reveals the server's keep-alive
    /// timeout.
    fn record_close(&self) {
        let (free, now) = (&mut *self.free.lock(), Instant::now());
        let Some(place) = free.connections.iter().position(|(connection, _)| connection.is_closed()) else { return };
        let after = free.connections.remove(place).map_or(MAX_ASSUMED_KEEP_ALIVE, |(_, since)| now - since);
        if free.closed.is_none_or(|(before, at)| after <= before || now - at >= CLOSE_OBSERVATION_TTL) {
            (free.closed, free.borne) = (Some((after, now)), free.borne.min(after));
        }
    }
}

pub(crate) async fn dial(address: SocketAddrV4) -> io::Result<TcpStream> {
    tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await?
}

impl UpstreamConnection {
    pub(crate) fn send(
        &mut self,
        request: Request<AttemptBody>,
    ) -> impl Future<Output = Result<Response<Incoming>, TrySendError<Request<AttemptBody>>>> {
        match &mut self.sender {
            RequestSender::Http1(sender) => futures::future::Either::Left(sender.try_send_request(request)),
            RequestSender::Http2(sender) => futures::future::Either::Right(sender.try_send_request(request)),
        }
    }

    fn is_ready(&self) -> bool {
        match &self.sender {
            RequestSender::Http1(sender) => sender.is_ready(),
            RequestSender::Http2(sender) => sender.is_ready(),
        }
    }

    fn is_closed(&self) -> bool {
        match &self.sender {
            RequestSender::Http1(sender) => sender.is_closed(),
            RequestSender::Http2(sender) => sender.is_closed(),
        }
    }
}
