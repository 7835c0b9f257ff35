//! A client's TLS connection, and the detection of client disconnects.
//!
//! Clients may close their sending side and keep reading, which on TCP looks the same as a
//! disconnect. To tell the two apart, the server sends a TLS key update when the input ends. A live
//! client's TLS library handles the update without the application noticing. If the client has
//! exited, its host responds with a TCP reset. TCP keepalive detects hosts that do not respond at
//! all.

use std::io;
use std::os::fd::AsFd as _;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use rustix::net::{Shutdown, shutdown, sockopt};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf, Ready};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;

/// The TCP keepalive idle time and interval, and the number of probes that may go unanswered.
const KEEPALIVE: (Duration, u32) = (Duration::from_secs(5), 5);

/// The TLS stream of a client, shared with its watcher.
pub(super) struct TlsConnection(Arc<Mutex<TlsStream<TcpStream>>>);

/// Detects that a client has disconnected. Dropping it shuts down the connection, even if another
/// task has taken over the stream.
pub(super) struct DisconnectWatcher {
    /// A duplicate of the socket, for observing readiness without consuming data or the stream's
    /// events.
    socket: TcpStream,
    line: Weak<Mutex<TlsStream<TcpStream>>>,
}

/// Enables keepalive, and returns the connection and its watcher.
pub(super) fn with_watcher(stream: TlsStream<TcpStream>) -> io::Result<(TlsConnection, DisconnectWatcher)> {
    let socket = TcpStream::from_std(duplicate(stream.get_ref().0)?)?;
    socket.set_nodelay(true)?;
    sockopt::set_socket_keepalive(&socket, true)?;
    sockopt::set_tcp_keepidle(&socket, KEEPALIVE.0)?;
    sockopt::set_tcp_keepintvl(&socket, KEEPALIVE.0)?;
    sockopt::set_tcp_keepcnt(&socket, KEEPALIVE.1)?;
    let line = Arc::new(Mutex::new(stream));
    let watch = DisconnectWatcher { socket, line: Arc::downgrade(&line) };
    Ok((TlsConnection(line), watch))
}

fn duplicate(socket: &TcpStream) -> io::Result<std::net::TcpStream> {
    Ok(socket.as_fd().try_clone_to_owned()?.into())
}

impl DisconnectWatcher {
    /// Waits until the client has disconnected.
    pub(super) async fn hung_up(&self) {
        self.until(Interest::READABLE, Ready::is_read_closed).await;
        // Send only one key update, because clients treat repeated key updates as an attack.
        if let (Some(line), Ok(mut socket)) = (self.line.upgrade().map(TlsConnection), duplicate(&self.socket)) {
            let mut stream = line.stream();
            let tls = stream.get_mut().1;
            // Ignore the result. If the write would block, other data is already in flight, and
            // that data triggers the reset just as well.
            drop(tls.refresh_traffic_keys().map(|()| tls.write_tls(&mut socket)));
        }
        self.until(Interest::WRITABLE, Ready::is_write_closed).await;
    }

    async fn until(&self, interest: Interest, is_there: fn(Ready) -> bool) {
        while self.socket.ready(interest).await.is_ok_and(|ready| !is_there(ready)) {
            // Clear the readiness, so that tokio waits for the next event.
            drop(self.socket.try_io(interest, || Err::<(), _>(io::ErrorKind::WouldBlock.into())));
        }
    }
}

impl Drop for DisconnectWatcher {
    fn drop(&mut self) {
        // Ignore errors, because the connection may already be closed.
        let _ = shutdown(&self.socket, Shutdown::Both);
    }
}

impl TlsConnection {
    fn stream(&self) -> MutexGuard<'_, TlsStream<TcpStream>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl AsyncRead for TlsConnection {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match Pin::new(&mut *self.stream()).poll_read(context, buffer) {
            // Treat this as a normal EOF, because Python clients half-close the TCP connection
            // without a TLS `close_notify`. HTTP framing still detects truncated requests.
            Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => Poll::Ready(Ok(())),
            other => other,
        }
    }
}

impl AsyncWrite for TlsConnection {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.stream()).poll_write(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.stream()).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.stream()).poll_shutdown(context)
    }
}
