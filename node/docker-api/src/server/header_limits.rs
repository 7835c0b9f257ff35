//! Limits the time and size of request headers, while allowing idle connections to stay open
//! indefinitely.
//!
//! hyper's own header timeout is unsuitable, because it starts right after the previous response
//! and closes the connection silently. We therefore give hyper a timer that never fires, and use
//! its calls to that timer to detect when it is waiting for headers. If the headers take too long,
//! we inject invalid bytes into the stream, so that hyper responds with 400 and closes the
//! connection.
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
const HEADER_TIMEOUT: Duration = Duration::from_millis(900);
/// The size limit of the headers. It is below hyper's URI limit, so that an oversized request
/// always gets our 400 response and not hyper's different status.
const MAX_HEADER_BYTES: usize = 63 << 10;
const INVALID_HEADER_BYTES: &[u8] = b"\0\r\n\r\n";

/// The progress of the headers that are being read.
#[derive(Default)]
struct HeaderState {
    bytes: usize,
    /// The deadline, or `None` before the first byte.
    end: Option<Pin<Box<Sleep>>>,
    line: RequestLine,
}

/// The progress of the request line.
#[derive(Default, Clone, Copy, PartialEq, Eq)]
enum RequestLine {
    #[default]
    NotStarted,
    Started,
    Complete,
}

/// The timer that is passed to hyper. It holds a `HeaderState` only while hyper is waiting for
/// headers.
#[derive(Clone, Default)]
pub(super) struct HeaderTimer(Arc<Mutex<Option<HeaderState>>>);

/// A sleep that never completes. hyper holds it until the headers are complete.
struct HeaderSleep(HeaderTimer);

/// A connection whose request headers are limited.
pub(super) struct HeaderLimitedStream<S> {
    /// The stream, and the channel through which `drop` hands the stream back to the caller of
    /// `HeaderTimer::wrap`. `None` only during the drop.
    borrowed: Option<(S, oneshot::Sender<S>)>,
    heads: HeaderTimer,
}

impl HeaderTimer {
    /// Wraps a stream to limit its headers. The receiver gets the stream back when the wrapper is
    /// dropped, even after an upgrade.
    pub(super) fn wrap<S>(&self, stream: S) -> (HeaderLimitedStream<S>, oneshot::Receiver<S>) {
        let (back, comes) = oneshot::channel();
        (HeaderLimitedStream { borrowed: Some((stream, back)), heads: self.clone() }, comes)
    }

    fn head(&self) -> MutexGuard<'_, Option<HeaderState>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl hyper::rt::Timer for HeaderTimer {
    fn sleep(&self, _: Duration) -> Pin<Box<dyn hyper::rt::Sleep>> {
        *self.head() = Some(HeaderState::default());
        Box::pin(HeaderSleep(self.clone()))
    }

    fn sleep_until(&self, _: Instant) -> Pin<Box<dyn hyper::rt::Sleep>> {
        self.sleep(Duration::MAX)
    }
}

impl hyper::rt::Sleep for HeaderSleep {}

impl Future for HeaderSleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<()> {
        Poll::Pending
    }
}

impl Drop for HeaderSleep {
    fn drop(&mut self) {
        *self.0.head() = None;
    }
}

impl HeaderState {
    /// Reads more header bytes. Returns their number, or `None` if the headers can no longer be
    /// completed.
    fn read(&mut self, stream: Pin<&mut impl AsyncRead>, context: &mut Context<'_>, room: &mut [u8]) -> Poll<io::Result<Option<usize>>> {
        // Leave space for escaping, which turns one byte into three.
        let most = (room.len() / 3).min(MAX_HEADER_BYTES.saturating_sub(self.bytes));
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
        if self.line != RequestLine::NotStarted {
            self.end.get_or_insert_with(|| Box::pin(sleep(HEADER_TIMEOUT)));
        }
        Poll::Ready(Ok(Some(came.len()).filter(|count| *count > 0 || self.end.is_none())))
    }
}

impl RequestLine {
    fn escape(&mut self, came: &[u8]) -> Vec<u8> {
        let mut escaped = Vec::with_capacity(came.len());
        for &byte in came {
            *self = match (*self, byte) {
                // Skip empty lines before the request line, because some clients send one after the
                // previous request's body.
                (Self::NotStarted, b'\r' | b'\n') => Self::NotStarted,
                (Self::Complete, _) | (_, b'\n') => Self::Complete,
                _ => Self::Started,
            };
            match (*self, byte) {
                (Self::Started, b'"' | b'<' | b'>') => escaped.extend(percent_encode_byte(byte).bytes()),
                _ => escaped.push(byte),
            }
        }
        escaped
    }
}

fn stream<S: Unpin>(borrowed: &mut Option<(S, oneshot::Sender<S>)>) -> io::Result<Pin<&mut S>> {
    borrowed.as_mut().map(|(stream, _)| Pin::new(stream)).ok_or_else(|| io::ErrorKind::NotConnected.into())
}

impl<S> Drop for HeaderLimitedStream<S> {
    fn drop(&mut self) {
        drop(self.borrowed.take().map(|(stream, back)| back.send(stream)));
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for HeaderLimitedStream<S> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self { borrowed, heads } = self.get_mut();
        let (stream, mut head) = (stream(borrowed)?, heads.head());
        let Some(head) = head.as_mut() else { return stream.poll_read(context, buffer) };
        head.read(stream, context, buffer.initialize_unfilled()).map_ok(|came| match came {
            Some(count) => buffer.advance(count),
            None => buffer.put_slice(&INVALID_HEADER_BYTES[..INVALID_HEADER_BYTES.len().min(buffer.remaining())]),
        })
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for HeaderLimitedStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        stream(&mut self.borrowed)?.poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        stream(&mut self.borrowed)?.poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        stream(&mut self.borrowed)?.poll_shutdown(context)
    }
}
