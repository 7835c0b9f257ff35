//! Bounds the head of a request in time and size, while a connection that says nothing may stay for ever.
//!
//! hyper's own timer counts from the last answer, and ends a connection without a word. So it is given one that never runs out, and only tells
//! when a head is awaited. A head that takes too long is ended with bytes that none can have: hyper answers 400, and closes.
//!
//! Scripts write `?filters={"type":["container"]}` as it is, which Go takes and hyper does not. So the first line is escaped on its way.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use percent_encoding::percent_encode_byte;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;
use tokio::time::{Sleep, sleep};

/// From the first byte of a head to its last.
const TIME: Duration = Duration::from_millis(900);
/// Its bytes: fewer than hyper takes of a path, for which it has another status.
const BYTES: usize = 63 << 10;
const SPOILED: &[u8] = b"\0\r\n\r\n";

/// What has come of the head that is awaited.
#[derive(Default)]
struct Head {
    bytes: usize,
    /// None before its first byte.
    end: Option<Pin<Box<Sleep>>>,
    line: Line,
}

/// How far the first line has come.
#[derive(Default, Clone, Copy, PartialEq, Eq)]
enum Line {
    #[default]
    Awaited,
    Begun,
    Whole,
}

/// The timer for hyper. It has a head while one is awaited.
#[derive(Clone, Default)]
pub(super) struct Heads(Arc<Mutex<Option<Head>>>);

/// hyper holds it until a head is whole.
struct Awaited(Heads);

/// A connection whose heads are bounded.
pub(super) struct Bounded<S> {
    /// The stream, and who gets it back. None only while this is dropped.
    lent: Option<(S, oneshot::Sender<S>)>,
    heads: Heads,
}

impl Heads {
    /// Bounds the heads of a stream. It comes back when it is dropped, whoever has taken it over.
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
    /// Reads on. Gives how many bytes came, or none when this head will never be whole.
    fn read(&mut self, stream: Pin<&mut impl AsyncRead>, context: &mut Context<'_>, room: &mut [u8]) -> Poll<io::Result<Option<usize>>> {
        // An escape takes three bytes.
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
