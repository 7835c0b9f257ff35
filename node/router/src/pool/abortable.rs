//! Upstream connections that another task can abort, whether a request, an HTTP/2 stream or a
//! tunnel is using them.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// All connections to one replica. It holds `None` once they have been aborted.
pub(crate) struct AbortableConnections(Mutex<Option<BTreeMap<usize, Arc<Mutex<TcpStream>>>>>);

/// A TCP stream that its [`AbortableConnections`] can abort.
pub(super) struct AbortableStream(Arc<Mutex<TcpStream>>, Arc<AbortableConnections>);

impl Default for AbortableConnections {
    fn default() -> Self {
        Self(Mutex::new(Some(BTreeMap::new())))
    }
}

impl AbortableConnections {
    pub(super) fn register(self: &Arc<Self>, stream: TcpStream) -> io::Result<AbortableStream> {
        let stream = Arc::new(Mutex::new(stream));
        self.0.lock().as_mut().ok_or(io::ErrorKind::HostUnreachable)?.insert(Arc::as_ptr(&stream).addr(), Arc::clone(&stream));
        Ok(AbortableStream(stream, Arc::clone(self)))
    }

    /// Aborts all connections. Readers get an error instead of an end of stream, which could be
    /// mistaken for the end of a response.
    pub(crate) fn abort_all(&self) {
        for stream in self.0.lock().take().unwrap_or_default().values() {
            let _ = rustix::net::connect_unspec(&*stream.lock());
        }
    }

    pub(crate) fn is_aborted(&self) -> bool {
        self.0.lock().is_none()
    }
}

impl Drop for AbortableStream {
    fn drop(&mut self) {
        self.1.0.lock().as_mut().map(|all| all.remove(&Arc::as_ptr(&self.0).addr()));
    }
}

impl AsyncRead for AbortableStream {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.lock()).poll_read(context, buffer)
    }
}

impl AsyncWrite for AbortableStream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.0.lock()).poll_write(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.lock()).poll_shutdown(context)
    }
}
