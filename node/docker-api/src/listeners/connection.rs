//! A client's connection over TLS, and how it is found that he is gone.
//!
//! Clients close their sending side and read on, and on TCP that looks like their end. So when it comes, something is sent that no program sees: a
//! change of keys. A host whose program is gone answers with a reset. Hosts that say nothing at all are found by the kernel's probes.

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

/// Silence before a probe and between two, and how many may go unanswered.
const PROBES: (Duration, u32) = (Duration::from_secs(5), 5);

/// What is read and written.
pub(super) struct Line(Arc<Mutex<TlsStream<TcpStream>>>);

/// Watches a line. When it is dropped the connection ends, whoever has taken that over.
pub(super) struct Watch {
    /// The same socket once more: what happens there is heard here, and taken from nobody.
    socket: TcpStream,
    line: Weak<Mutex<TlsStream<TcpStream>>>,
}

/// Both for one connection.
pub(super) fn watched(stream: TlsStream<TcpStream>) -> io::Result<(Line, Watch)> {
    let socket = TcpStream::from_std(again(stream.get_ref().0)?)?;
    socket.set_nodelay(true)?;
    sockopt::set_socket_keepalive(&socket, true)?;
    sockopt::set_tcp_keepidle(&socket, PROBES.0)?;
    sockopt::set_tcp_keepintvl(&socket, PROBES.0)?;
    sockopt::set_tcp_keepcnt(&socket, PROBES.1)?;
    let line = Arc::new(Mutex::new(stream));
    let watch = Watch { socket, line: Arc::downgrade(&line) };
    Ok((Line(line), watch))
}

fn again(socket: &TcpStream) -> io::Result<std::net::TcpStream> {
    Ok(socket.as_fd().try_clone_to_owned()?.into())
}

impl Watch {
    /// Ends when the client is gone.
    pub(super) async fn hung_up(&self) {
        self.until(Interest::READABLE, Ready::is_read_closed).await;
        // Once: clients take many of these for an attack.
        if let (Some(line), Ok(mut socket)) = (self.line.upgrade().map(Line), again(&self.socket)) {
            let mut stream = line.stream();
            let tls = stream.get_mut().1;
            // Where it cannot be written now, other bytes are on their way and ask the same.
            drop(tls.refresh_traffic_keys().map(|()| tls.write_tls(&mut socket)));
        }
        self.until(Interest::WRITABLE, Ready::is_write_closed).await;
    }

    async fn until(&self, interest: Interest, is_there: fn(Ready) -> bool) {
        while self.socket.ready(interest).await.is_ok_and(|ready| !is_there(ready)) {
            // So tokio waits for the next event.
            drop(self.socket.try_io(interest, || Err::<(), _>(io::ErrorKind::WouldBlock.into())));
        }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = shutdown(&self.socket, Shutdown::Both);
    }
}

impl Line {
    fn stream(&self) -> MutexGuard<'_, TlsStream<TcpStream>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl AsyncRead for Line {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match Pin::new(&mut *self.stream()).poll_read(context, buffer) {
            // Python closes its sending side below TLS. A request says by itself whether it is whole.
            Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => Poll::Ready(Ok(())),
            other => other,
        }
    }
}

impl AsyncWrite for Line {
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
