//! Limits the time and size of request headers, while allowing idle connections to stay open
//! indefinitely.
//!
//! hyper's own header timeout starts after the previous response and closes the connection
//! silently. It is therefore given a timer that never fires and only signals when headers are
//! expected. If the headers take too long, invalid bytes are injected, so that hyper responds with
//! 400 and closes the connection.
//!
//! Scripts send `?filters={"type":["container"]}` unescaped, which Go accepts but hyper does not.
//! The request line is therefore percent-encoded as it is read.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use percent_encoding::percent_encode_byte;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;
use tokio::time::{Sleep, sleep};

/// The time limit from the first to the last byte of the headers.
const TIME: Duration = Duration::from_millis(900);
/// The size limit of the headers. It is below hyper's URI limit, which would produce a different
/// status.
const BYTES: usize = 63 << 10;
const SPOILED: &[u8] = b"\0\r\n\r\n";

/// The progress of the headers that are being read.
#[derive(Default)]
struct Head {
    bytes: usize,
    /// The deadline, or `None` before the first byte.
    end: Option<Pin<Box<Sleep>>>,
    line: Line,
}

/// The progress of the request line.
#[derive(Default, Clone, Copy, PartialEq, Eq)]
enum Line {
    #[default]
    Awaited,
    Begun,
    Whole,
}

/// The timer that is passed to hyper. It contains a state while hyper is waiting for headers.
#[derive(Clone, Default)]
pub(super) struct Heads(Arc<Mutex<Option<Head>>>);

/// A sleep that never completes. hyper holds it until the headers are complete.
struct Awaited(Heads);

/// A connection whose request headers are limited.
pub(super) struct Bounded<S> {
    /// The stream, and the channel that returns it on drop. `None` only during the drop.
    lent: Option<(S, oneshot::Sender<S>)>,
    heads: Heads,
}

impl Heads {
    /// Wraps a stream to limit its headers. The receiver gets the stream back when the wrapper is
    /// dropped, even after an upgrade.
    pub(super) fn bound<S>(&self, stream: S) -> (Bounded<S>, oneshot::Receiver<S>) {
        let (back, comes) = oneshot::channel();
        (Bounded { lent: Some((stream, back)), heads: self.clone() }, comes)
    }

    fn head(&self) -> MutexGuard<'_, Option<Head>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl hyper::rt::Timer for Heads {
    fn sleep(&self, _: Duration) -> Pin<Box<dyn hyper::rt::Sleep>> {
        *self.head() = Some(Head::default());
        Box::pin(Awaited(self.clone()))
    }

    fn sleep_until(&self, _: Instant) -> Pin<Box<dyn hyper::rt::Sleep>> {
        self.sleep(Duration::MAX)
    }
}

impl hyper::rt::Sleep for Awaited {}

impl Future for Awaited {
    type Output = ();

    fn poll(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<()> {
        Poll::Pending
    }
}

impl Drop for Awaited {
    fn drop(&mut self) {
        *self.0.head() = None;
    }
}

impl Head {
    /// Reads more header bytes. Returns their number, or `None` if the headers can no longer be
    /// completed.
    fn read(&mut self, stream: Pin<&mut impl AsyncRead>, context: &mut Context<'_>, room: &mut [u8]) -> Poll<io::Result<Option<usize>>> {
        // Leave space for escaping, which turns one byte into three.
        let most = (room.len() / 3).min(BYTES.saturating_sub(self.bytes));
        if most == 0 {
            return Poll::Ready(Ok(None));
        }
        let mut came = ReadBuf::new(&mut room[..most]);
        if stream.poll_read(context, &mut came)?.is_pending() {
            return self.end.as_mut().map_or(Poll::Pending, |end| end.as_mut().poll(context).map(|()| Ok(None)));
        }
        let came = self.line.escape(came.filled());
        room[..came.len()].copy_from_slice(&came);
        self.bytes += came.len();
        if self.line != Line::Awaited {
            self.end.get_or_insert_with(|| Box::pin(sleep(TIME)));
        }
        Poll::Ready(Ok(Some(came.len()).filter(|count| *count > 0 || self.end.is_none())))
    }
}

impl Line {
    fn escape(&mut self, came: &[u8]) -> Vec<u8> {
        let mut escaped = Vec::with_capacity(came.len());
        for &byte in came {
            *self = match (*self, byte) {
                // Some clients send an empty line after a body.
                (Self::Awaited, b'\r' | b'\n') => Self::Awaited,
                (Self::Whole, _) | (_, b'\n') => Self::Whole,
                _ => Self::Begun,
            };
            match (*self, byte) {
                (Self::Begun, b'"' | b'<' | b'>') => escaped.extend(percent_encode_byte(byte).bytes()),
                _ => escaped.push(byte),
            }
        }
        escaped
    }
}

fn stream<S: Unpin>(lent: &mut Option<(S, oneshot::Sender<S>)>) -> io::Result<Pin<&mut S>> {
    lent.as_mut().map(|(stream, _)| Pin::new(stream)).ok_or_else(|| io::ErrorKind::NotConnected.into())
}

impl<S> Drop for Bounded<S> {
    fn drop(&mut self) {
        drop(self.lent.take().map(|(stream, back)| back.send(stream)));
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Bounded<S> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self { lent, heads } = self.get_mut();
        let (stream, mut head) = (stream(lent)?, heads.head());
        let Some(head) = head.as_mut() else { return stream.poll_read(context, buffer) };
        head.read(stream, context, buffer.initialize_unfilled()).map_ok(|came| match came {
            Some(count) => buffer.advance(count),
            None => buffer.put_slice(&SPOILED[..SPOILED.len().min(buffer.remaining())]),
        })
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Bounded<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        stream(&mut self.lent)?.poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        stream(&mut self.lent)?.poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        stream(&mut self.lent)?.poll_shutdown(context)
    }
}
