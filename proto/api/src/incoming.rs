//! Accepts connections on a manager's TLS port and on the daemon's Unix socket, and attaches a
//! [`Peer`] to each request.
//!
//! For clients without a certificate, the handshake has a deadline, the connection lasts at most a
//! minute, and each address gets only a few connections. An idle or abusive client therefore
//! cannot delay other clients.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use cluster_listener::{BatchedWrites, ConnectionLimiter, ConnectionSlot, Limits, Listener};
use cluster_types::Timestamp;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream, UnixStream};
use tokio::sync::mpsc;
use tokio::time::{Instant, Sleep};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_stream::wrappers::ReceiverStream;
use tonic::service::Routes;
use tonic::transport::Server;
use tonic::transport::server::Connected;

use crate::authz::{AuthzLayer, CallerStatus};
use crate::flow_control::MAX_FRAME_BYTES;
use crate::identity::Identity;

/// The connection limits of the TLS port. They are high because a thousand agents behind one
/// address may reconnect at the same time.
const LIMITS: Limits = Limits {
    handshakes: Some((1_024, 8_192)),
    handshake_timeout: Some(Duration::from_secs(20)),
    retry_delay: Duration::from_millis(50),
    ..Limits::NONE
};
/// The maximum number of established connections without a certificate, per address and in total. A
/// joining node uses one.
const MAX_ANONYMOUS_CONNECTIONS: (usize, usize) = (64, 512);
/// The maximum lifetime of a connection that has no client certificate. This is ample for joining,
/// which takes a few seconds.
const ANONYMOUS_CONNECTION_TIMEOUT: Duration = Duration::from_secs(60);
/// The number of established connections that may wait for the server.
const ACCEPT_QUEUE_LENGTH: usize = 1_024;
/// The maximum number of concurrent requests on one connection. It is high because each manager
/// forwards all of its requests to the leader over a single connection.
const MAX_CONCURRENT_STREAMS: u32 = 4_096;
/// The interval and timeout of the pings that detect half-open connections.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// The remote end of a connection. It is stored in each request's extensions.
#[derive(Debug, Clone)]
pub enum Peer {
    /// A TLS connection.
    Network {
        /// The identity in the client's certificate, if it presented one.
        identity: Option<Identity>,
        /// The client's address.
        address: SocketAddr,
        /// The last use of a valid access token, which keeps a connection without a certificate
        /// open.
        welcome: LastTokenUse,
    },
    /// A connection on the Unix socket, to which the socket's file mode controls access.
    Socket,
}

/// The last time that a connection presented a valid access token. The authorization layer updates
/// it on each request and during long-running calls.
#[derive(Debug, Clone, Default)]
pub struct LastTokenUse(Arc<Mutex<Option<Instant>>>);

impl LastTokenUse {
    pub(crate) fn record(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }

    /// Returns the time until which the token keeps the connection open.
    fn deadline(&self) -> Option<Instant> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).map(|last| last + ANONYMOUS_CONNECTION_TIMEOUT)
    }
}

/// A TLS connection after its handshake.
pub struct TlsConnection {
    stream: TlsStream<TcpStream>,
    peer: Peer,
    /// The limits that apply if the client presented no certificate.
    stranger: Option<AnonymousLimits>,
}

/// The limits on a connection without a certificate.
struct AnonymousLimits {
    /// The connection's slot in the limiter. It is released once the client presents a valid token.
    guest: Option<ConnectionSlot>,
    end: Pin<Box<Sleep>>,
    welcome: LastTokenUse,
}

/// Returns a server builder with the limits that all servers share.
#[must_use]
pub fn server() -> Server {
    let server = Server::builder().max_concurrent_streams(MAX_CONCURRENT_STREAMS).max_frame_size(MAX_FRAME_BYTES);
    server.http2_keepalive_interval(Some(KEEPALIVE_INTERVAL)).http2_keepalive_timeout(Some(KEEPALIVE_INTERVAL))
}

/// A running server. The functions that return one are not generic, so that HTTP/2 is compiled in this
/// crate, which is optimized for speed.
pub type Serving = BoxFuture<'static, Result<(), tonic::transport::Error>>;

/// Serves the TLS port until `stop` completes.
#[inline(never)]
pub fn serve_tls(routes: Routes, connections: ReceiverStream<io::Result<TlsConnection>>, stop: BoxFuture<'static, ()>) -> Serving {
    Box::pin(server().add_routes(routes).serve_with_incoming_shutdown(connections, stop))
}

/// Serves the Unix socket until `stop` completes.
#[inline(never)]
pub fn serve_socket(
    routes: Routes,
    connections: BoxStream<'static, io::Result<SocketConnection>>,
    stop: BoxFuture<'static, ()>,
) -> Serving {
    // The lookup is consulted only for callers with a certificate. Clients of the Unix socket have
    // none, so they are never rejected.
    let authorization = AuthzLayer::new(Arc::new(|_, _: Option<&Identity>| CallerStatus::Removed));
    Box::pin(Server::builder().layer(authorization).add_routes(routes).serve_with_incoming_shutdown(connections, stop))
}

/// A connection on the Unix socket.
pub struct SocketConnection(BatchedWrites<UnixStream>);

impl SocketConnection {
    /// Wraps an accepted stream.
    pub fn new(stream: UnixStream) -> Self {
        Self(BatchedWrites::new(stream))
    }
}

impl Connected for TlsConnection {
    type ConnectInfo = Peer;

    fn connect_info(&self) -> Peer {
        self.peer.clone()
    }
}

impl Connected for SocketConnection {
    type ConnectInfo = Peer;

    fn connect_info(&self) -> Peer {
        Peer::Socket
    }
}

/// Accepts connections on `listener` and yields them after their TLS handshake. Dropping the stream
/// stops accepting.
#[must_use]
pub fn tls(listener: TcpListener, config: Arc<ServerConfig>) -> ReceiverStream<io::Result<TlsConnection>> {
    let (ready, incoming) = mpsc::channel(ACCEPT_QUEUE_LENGTH);
    cluster_async::spawn(async move {
        let acceptor = TlsAcceptor::from(config);
        let mut listener = Listener::new("manager", listener, LIMITS);
        let strangers = ConnectionLimiter::new(MAX_ANONYMOUS_CONNECTIONS.0, MAX_ANONYMOUS_CONNECTIONS.1);
        loop {
            let (stream, address, mut admission) = tokio::select! {
                biased;
                () = ready.closed() => return,
                accepted = listener.accept() => accepted,
            };
            let (acceptor, ready, strangers) = (acceptor.clone(), ready.clone(), Arc::clone(&strangers));
            cluster_async::spawn(async move {
                match admission.handshake(handshake(acceptor, stream, address, &strangers)).await {
                    Ok(connection) => drop(ready.send(Ok(connection)).await),
                    Err(error) => tracing::debug!(%address, %error, "TLS handshake failed"),
                }
            });
        }
    });
    ReceiverStream::new(incoming)
}

/// Returns whether a certificate has expired by this host's clock.
pub(crate) fn has_expired(identity: &Identity) -> bool {
    identity.expires_at() < Timestamp::from_unix(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}

async fn handshake(
    acceptor: TlsAcceptor,
    stream: TcpStream,
    address: SocketAddr,
    strangers: &Arc<ConnectionLimiter>,
) -> io::Result<TlsConnection> {
    stream.set_nodelay(true)?;
    let stream = acceptor.accept(stream).await?;
    let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let identity = certificate.map(|der| Identity::from_certificate(der)).transpose().map_err(io::Error::other)?;
    let identity = identity.map(|identity| Identity { ended: has_expired(&identity), ..identity });
    let welcome = LastTokenUse::default();
    let stranger = identity.is_none().then(|| AnonymousLimits {
        guest: Some(strangers.admit(address.ip())),
        end: Box::pin(tokio::time::sleep(ANONYMOUS_CONNECTION_TIMEOUT)),
        welcome: welcome.clone(),
    });
    // A listener for both families reports IPv4 clients with mapped addresses.
    let address = SocketAddr::new(address.ip().to_canonical(), address.port());
    Ok(TlsConnection { stream, peer: Peer::Network { identity, address, welcome }, stranger })
}

impl AnonymousLimits {
    /// Returns whether the connection has timed out or been evicted. Otherwise, registers the task
    /// to be woken when that happens.
    fn is_exceeded(&mut self, cx: &mut Context<'_>) -> bool {
        if let Some(end) = self.welcome.deadline() {
            self.guest = None;
            if end > self.end.deadline() {
                self.end.as_mut().reset(end);
            }
        }
        self.end.as_mut().poll(cx).is_ready() || self.guest.as_mut().is_some_and(|guest| guest.poll_evicted(cx).is_ready())
    }
}

impl AsyncRead for TlsConnection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.stranger.as_mut().is_some_and(|stranger| stranger.is_exceeded(cx)) {
            return Poll::Ready(Err(io::Error::new(
                io::ErrorKind::ConnectionAborted,
                "the unauthenticated connection timed out or was evicted",
            )));
        }
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for TlsConnection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

impl AsyncRead for SocketConnection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl AsyncWrite for SocketConnection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
