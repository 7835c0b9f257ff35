//! Accepts the registry's TCP connections and limits their number, memory and idle time. The caller
//! supplies the handshake, such as TLS, and the routes.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use cluster_listener::{Limits, Listener};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Sleep, sleep};
use tower::ServiceExt as _;

/// The timeout for the handshake, for receiving request headers (also on an idle connection), and
/// for a stalled write.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(60);
/// The read buffer size, which also limits the size of request headers.
const MAX_BUFFER_BYTES: usize = 64 << 10;
const LIMITS: Limits = Limits {
    connections: Some(1024),
    connections_per_address: Some(256),
    handshakes: None,
    handshake_timeout: Some(CLIENT_TIMEOUT),
    retry_delay: Duration::from_millis(200),
};

/// Serves connections until the future is dropped. `greet` performs the handshake, such as TLS, and
/// returns the routes for that client.
pub async fn serve<G, F, S>(listener: TcpListener, greet: G)
where
    G: Fn(TcpStream) -> F,
    F: Future<Output = io::Result<(S, Router)>> + Send + 'static,
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let mut listener = Listener::new("registry", listener, LIMITS);
    let mut connections = tokio::task::JoinSet::new();
    loop {
        let (stream, _, mut admission) = listener.accept().await;
        while connections.try_join_next().is_some() {}
        // Disable Nagle's algorithm, which would delay the end of a response until the client
        // acknowledges its start.
        let _ = stream.set_nodelay(true);
        let greeting = greet(stream);
        connections.spawn(async move {
            if let Ok((stream, routes)) = admission.handshake(greeting).await {
                // Ignore errors from slow or disconnected clients, because no response can be sent
                // to them.
                let _ = serve_connection(stream, routes).await;
            }
            drop(admission);
        });
    }
}

async fn serve_connection(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static, routes: Router) -> hyper::Result<()> {
    let service = service_fn(move |request: http::Request<hyper::body::Incoming>| routes.clone().oneshot(request.map(Body::new)));
    let mut connection = http1::Builder::new();
    connection.timer(TokioTimer::new()).header_read_timeout(CLIENT_TIMEOUT).max_buf_size(MAX_BUFFER_BYTES);
    connection.serve_connection(TokioIo::new(WriteTimeout { stream, stuck: None }), service).await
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
