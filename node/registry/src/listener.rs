//! Accepts the registry's TCP connections and limits their number, memory and idle time. The caller
//! supplies the handshake, such as TLS, and the routes.

use std::collections::HashMap;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::{Sleep, sleep, timeout};
use tower::ServiceExt as _;

/// The maximum number of concurrent connections. Further clients wait in the listen backlog.
const MAX_CONNECTIONS: usize = 1024;
/// The maximum number of connections from one IP address. Further connections are closed
/// immediately.
const MAX_CONNECTIONS_PER_ADDRESS: usize = 256;
/// The timeout for the handshake, for receiving request headers (also on an idle connection), and
/// for a stalled write.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(60);
/// The read buffer size, which also limits the size of request headers.
const MAX_BUFFER_BYTES: usize = 64 << 10;
/// The delay after a failed accept, which may mean that the process is out of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(200);

/// Serves connections until the future is dropped. `greet` performs the handshake, such as TLS, and
/// returns the routes for that client.
pub async fn serve<G, F, S>(listener: TcpListener, greet: G)
where
    G: Fn(TcpStream) -> F,
    F: Future<Output = io::Result<(S, Router)>> + Send + 'static,
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let (room, guests) = (Arc::new(Semaphore::new(MAX_CONNECTIONS)), Arc::<ConnectionCounts>::default());
    let mut connections = tokio::task::JoinSet::new();
    while let Ok(place) = Arc::clone(&room).acquire_owned().await {
        while connections.try_join_next().is_some() {}
        let (stream, address) = match listener.accept().await {
            Ok((stream, address)) => {
                // Disable Nagle's algorithm, which would delay the end of a response until the
                // client acknowledges its start.
                let _ = stream.set_nodelay(true);
                (stream, address)
            }
            Err(error) => {
                tracing::debug!(%error, "the registry failed to accept a connection");
                sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            }
        };
        let Some(guest) = ConnectionSlot::acquire(&guests, address.ip()) else { continue };
        let greeting = greet(stream);
        connections.spawn(async move {
            if let Ok(Ok((stream, routes))) = timeout(CLIENT_TIMEOUT, greeting).await {
                // Ignore errors from slow or disconnected clients, because no response can be sent
                // to them.
                let _ = serve_connection(stream, routes).await;
            }
            drop((place, guest));
        });
    }
}

async fn serve_connection(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static, routes: Router) -> hyper::Result<()> {
    let service = service_fn(move |request: http::Request<hyper::body::Incoming>| routes.clone().oneshot(request.map(Body::new)));
    let mut connection = http1::Builder::new();
    connection.timer(TokioTimer::new()).header_read_timeout(CLIENT_TIMEOUT).max_buf_size(MAX_BUFFER_BYTES);
    connection.serve_connection(TokioIo::new(WriteTimeout { stream, stuck: None }), service).await
}

/// The number of open connections from each address.
type ConnectionCounts = Mutex<HashMap<IpAddr, usize>>;

/// A guard that counts one connection against its address.
struct ConnectionSlot(Arc<ConnectionCounts>, IpAddr);

impl ConnectionSlot {
    fn acquire(guests: &Arc<ConnectionCounts>, address: IpAddr) -> Option<Self> {
        let mut all = guests.lock().unwrap_or_else(PoisonError::into_inner);
        let count = all.entry(address).or_default();
        (*count < MAX_CONNECTIONS_PER_ADDRESS).then(|| {
            *count += 1;
            Self(Arc::clone(guests), address)
        })
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(count) = all.get_mut(&self.1) {
            *count -= 1;
            if *count == 0 {
                all.remove(&self.1);
            }
        }
    }
}

/// A stream whose writes fail if the peer stops reading for too long.
struct WriteTimeout<S> {
    stream: S,
    stuck: Option<Pin<Box<Sleep>>>,
}

impl<S> WriteTimeout<S> {
    fn check_timeout<T>(&mut self, written: Poll<io::Result<T>>, context: &mut Context<'_>) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.stuck = None;
            return written;
        }
        ready!(self.stuck.get_or_insert_with(|| Box::pin(sleep(CLIENT_TIMEOUT))).as_mut().poll(context));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for WriteTimeout<S> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WriteTimeout<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.check_timeout(written, context)
    }

    fn poll_write_vectored(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[io::IoSlice<'_>]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, bytes);
        self.check_timeout(written, context)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(context);
        self.check_timeout(flushed, context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let shut = Pin::new(&mut self.stream).poll_shutdown(context);
        self.check_timeout(shut, context)
    }
}
