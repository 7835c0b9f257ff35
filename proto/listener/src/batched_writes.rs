//! Combines the small writes of an HTTP/2 connection. The `h2` crate flushes after most DATA frames,
//! which costs a system call, a TLS record and a packet for each response.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The size from which data is written without waiting for more. It equals one TLS record.
const BATCH_BYTES: usize = 16 << 10;

/// A stream whose flush only wakes its task. The data is sent by the next read or by the shutdown.
///
/// The stream must therefore belong to one task that tries to read whenever it runs, as the task of
/// an HTTP/2 connection does. No timer is involved.
pub struct BatchedWrites<S> {
    stream: S,
    buffer: Vec<u8>,
    needs_flush: bool,
    /// Whether the task is already due to run, or waits for the stream to accept data.
    is_scheduled: bool,
}

impl<S: AsyncWrite + Unpin> BatchedWrites<S> {
    /// Wraps the stream of an HTTP/2 connection.
    pub fn new(stream: S) -> Self {
        Self { stream, buffer: Vec::new(), needs_flush: false, is_scheduled: false }
    }

    fn poll_write_buffer(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.buffer.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(context, &self.buffer))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => drop(self.buffer.drain(..count)),
            }
        }
        Poll::Ready(Ok(()))
    }

    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_write_buffer(context))?;
        ready!(Pin::new(&mut self.stream).poll_flush(context))?;
        (self.needs_flush, self.is_scheduled) = (false, false);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for BatchedWrites<S> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.needs_flush {
            // Reading continues while the peer accepts no data.
            let _ = self.poll_send(context)?;
        }
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for BatchedWrites<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.buffer.len() >= BATCH_BYTES || bytes.len() > BATCH_BYTES {
            ready!(self.poll_write_buffer(context))?;
        }
        let count = if bytes.len() > BATCH_BYTES {
            ready!(Pin::new(&mut self.stream).poll_write(context, bytes))?
        } else {
            self.buffer.extend_from_slice(bytes);
            bytes.len()
        };
        (self.needs_flush, self.is_scheduled) = (true, false);
        Poll::Ready(Ok(count))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.needs_flush && !std::mem::replace(&mut self.is_scheduled, true) {
            context.waker().wake_by_ref();
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(context))?;
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::*;

    fn available(stream: &mut (impl AsyncRead + Unpin)) -> usize {
        let mut bytes = [0; 64];
        let mut buffer = ReadBuf::new(&mut bytes);
        let _ = Pin::new(stream).poll_read(&mut Context::from_waker(Waker::noop()), &mut buffer);
        buffer.filled().len()
    }

    #[tokio::test]
    async fn flushed_writes_are_sent_together_by_the_next_read() {
        let (stream, mut peer) = duplex(64);
        let mut stream = BatchedWrites::new(stream);
        for _ in 0..3 {
            stream.write_all(b"ab").await.unwrap();
            stream.flush().await.unwrap();
        }
        assert_eq!([available(&mut peer), available(&mut stream), available(&mut peer)], [0, 0, 6]);
    }

    #[tokio::test]
    async fn a_slow_peer_receives_everything_in_order_and_the_buffer_is_bounded() {
        let (stream, mut peer) = duplex(1_000);
        let sizes = [1, BATCH_BYTES, BATCH_BYTES, 7, 5 * BATCH_BYTES, BATCH_BYTES - 1, BATCH_BYTES, 3];
        let parts: Vec<_> = (0_u8..).zip(sizes).map(|(byte, size)| vec![byte; size]).collect();
        let (mut stream, mut received) = (BatchedWrites::new(stream), Vec::new());
        let send = async {
            for part in &parts {
                stream.write_all(part).await?;
                assert!(stream.buffer.len() < 2 * BATCH_BYTES);
            }
            stream.shutdown().await
        };
        tokio::try_join!(send, peer.read_to_end(&mut received)).unwrap();
        assert_eq!(received, parts.concat());
    }
}
