//! Client timeouts for sending request headers, reading a response and staying idle between
//! requests. Instead of setting a timer for each operation, an active connection increments a
//! progress counter, and a timeout task checks that counter periodically.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::sync::Notify;

use super::scanner::{RequestScanner, ScannedHead};
use super::{ClientStream, ConnectionPermit};
use crate::limits::Limits;

/// The size of the first read, before hyper allocates its buffers. It is enough for the headers of
/// many requests.
const INITIAL_READ_BYTES: usize = 512;
/// The first interval between checks. A connection that is used once returns its buffers soon, and one
/// that stays busy is checked ever less often.
const FIRST_CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// Tracks the activity of one connection to enforce its timeouts.
#[derive(Default)]
pub(super) struct ActivityTracker {
    state: Mutex<State>,
    wake: Notify,
}

#[derive(Default)]
struct State {
    /// Whether the connection carries HTTP/1.
    is_text: bool,
    /// Whether the timeout for a request's head is running, although none of it may have arrived.
    awaits_head: bool,
    scanner: RequestScanner,
    /// The number of requests in flight, and how many of them have response data that the client
    /// has not read.
    open: usize,
    untaken: usize,
    /// Whether the last request had a body, part of which may arrive after the response.
    had_body: bool,
    /// Whether the client asked to close the connection after the response.
    is_closing: bool,
    /// Whether writing to the client is blocked.
    is_clogged: bool,
    /// Incremented for each request and each chunk of a response.
    moves: u64,
    /// Whether the timeout task is asleep and must be woken on progress.
    is_dozing: bool,
    /// The reader to wake after the response, if the client has half-closed the connection.
    ended: Option<Waker>,
}

/// The reason why a connection is inactive.
#[derive(PartialEq, Eq)]
pub(super) enum IdleReason {
    /// No request is in progress, so the connection needs no buffers.
    Idle,
    /// The client exceeded a timeout.
    TimedOut,
}

/// A guard for a request whose headers have been received.
pub(crate) struct ActiveRequest {
    activity: Arc<ActivityTracker>,
    is_untaken: bool,
    pub(super) place: Option<ConnectionPermit>,
}

/// A client stream that reports its reads and writes to an [`ActivityTracker`].
pub(super) struct TrackedStream {
    pub(super) stream: Box<dyn ClientStream>,
    /// Bytes that were already read from the stream and must be returned first.
    pub(super) unread: Bytes,
    /// The start of a long head, which hyper gets again. It precedes `unread`, and has been scanned.
    pub(super) replayed: Bytes,
    pub(super) activity: Arc<ActivityTracker>,
    pub(super) place: ConnectionPermit,
}

impl ActivityTracker {
    /// Creates a tracker. For HTTP/1, the header timeout starts immediately.
    pub(super) fn new(is_h2: bool) -> Arc<Self> {
        let state = State { is_text: !is_h2, awaits_head: !is_h2, scanner: RequestScanner::pausing(), ..State::default() };
        Arc::new(Self { state: Mutex::new(state), ..Self::default() })
    }

    /// Returns whether hyper must be restarted with room for a long head. That is so once, when it
    /// waits for the rest of such a head and has sent all earlier responses.
    pub(super) fn begins_long_head(&self) -> bool {
        let mut state = self.state.lock();
        state.open == 0 && !state.is_clogged && state.scanner.resume()
    }

    pub(super) fn allows_long_heads(&self) -> bool {
        self.state.lock().scanner.reads_long_heads()
    }

    /// Holds back a read while the scanner is paused. No waker is needed, because hyper is restarted.
    fn poll_unpaused(&self) -> Poll<()> {
        let mut state = self.state.lock();
        if state.is_text && state.scanner.blocks_read() { Poll::Pending } else { Poll::Ready(()) }
    }

    /// Records the start of a request. For HTTP/1, it also returns what was scanned of it.
    pub(super) fn begin(self: &Arc<Self>, has_body: bool, is_last: bool) -> (ActiveRequest, Option<ScannedHead>) {
        let mut state = self.state.lock();
        (state.open, state.had_body, state.is_closing, state.awaits_head) = (state.open + 1, has_body, is_last, false);
        self.record_progress(&mut state);
        (ActiveRequest { activity: Arc::clone(self), is_untaken: false, place: None }, state.scanner.next_head())
    }

    /// Records the answer to an upgrade request. After an upgrade, the stream is no longer scanned.
    pub(super) fn record_upgrade(&self, is_accepted: bool) {
        let mut state = self.state.lock();
        state.is_text &= !is_accepted;
        state.scanner.decline_upgrade();
    }

    /// Returns whether every request that the client started has been read and answered.
    pub(super) fn is_idle(&self) -> bool {
        self.state.lock().is_idle()
    }

    /// Waits until the connection becomes idle or exceeds a timeout.
    pub(super) async fn wait_for_inactivity(&self, limits: &Limits) -> IdleReason {
        let (mut seen, mut since, mut interval) = (0, Instant::now(), FIRST_CHECK_INTERVAL);
        loop {
            tokio::time::sleep(interval).await;
            interval = (2 * interval).min(limits.head / 10);
            let left = {
                let mut state = self.state.lock();
                if std::mem::replace(&mut seen, state.moves) != seen {
                    since = Instant::now();
                    continue;
                }
                if state.is_idle() {
                    return IdleReason::Idle;
                }
                state.is_dozing = true;
                state.limit(limits).saturating_sub(since.elapsed())
            };
            if tokio::time::timeout(left, self.wake.notified()).await.is_err() {
                return IdleReason::TimedOut;
            }
        }
    }

    fn record_progress(&self, state: &mut State) {
        state.moves += 1;
        if std::mem::take(&mut state.is_dozing) {
            self.wake.notify_one();
        }
    }

    fn record_write<T>(&self, polled: Poll<T>) -> Poll<T> {
        self.state.lock().is_clogged = polled.is_pending();
        polled
    }

    /// Records a read. While a request is in flight, the end of input is not reported yet, because
    /// we cannot tell a client that is gone from one that has half-closed the connection and is
    /// waiting for its response. Returns how many bytes at the end must be held back.
    fn record_read(&self, bytes: &mut [u8], waker: &Waker) -> Poll<usize> {
        let mut state = self.state.lock();
        if state.is_text && state.open > 0 && bytes.is_empty() {
            state.ended.replace(waker.clone()).is_none().then(|| self.record_progress(&mut state));
            return Poll::Pending;
        }
        if !state.is_text {
            return Poll::Ready(0);
        }
        let (was_in_body, held) = (state.scanner.is_in_body(), state.scanner.scan(bytes));
        // The rest of an upload that has been answered has its own timeouts.
        let has_head = !was_in_body || state.scanner.is_in_head();
        if has_head && state.open == 0 && !std::mem::replace(&mut state.awaits_head, true) {
            self.record_progress(&mut state);
        }
        Poll::Ready(held)
    }
}

impl State {
    fn is_idle(&self) -> bool {
        matches!(self, Self { is_text: true, awaits_head: false, open: 0, had_body: false, is_clogged: false, .. })
            && self.scanner.is_between_requests()
    }

    fn limit(&self, limits: &Limits) -> Duration {
        match self {
            Self { untaken: 1.., .. } => limits.stall,
            Self { awaits_head: true, .. } | Self { ended: Some(_), .. } => limits.head,
            Self { open: 0, .. } if self.scanner.is_in_head() => limits.head,
            Self { open: 0, .. } => limits.idle,
            _ => Duration::MAX,
        }
    }
}

impl ActiveRequest {
    /// Records that the response body was polled, and whether it had data.
    pub(crate) fn record_body_poll(&mut self, has_some: bool) {
        if has_some || self.is_untaken {
            let mut state = self.activity.state.lock();
            state.untaken = state.untaken + usize::from(has_some) - usize::from(std::mem::replace(&mut self.is_untaken, has_some));
            self.activity.record_progress(&mut state);
        }
    }
}

impl Drop for ActiveRequest {
    fn drop(&mut self) {
        let mut state = self.activity.state.lock();
        (state.open, state.untaken) = (state.open - 1, state.untaken - usize::from(self.is_untaken));
        self.activity.record_progress(&mut state);
        state.ended.take().into_iter().for_each(Waker::wake);
    }
}

impl TrackedStream {
    /// Lets the end of a connection's last response share a packet with the FIN that follows it.
    fn cork_before_close(&self) {
        if matches!(*self.activity.state.lock(), State { is_closing: true, is_text: true, open: 0, had_body: false, .. }) {
            // If this fails, the connection only needs one more packet.
            let _ = rustix::net::sockopt::set_tcp_cork(self.stream.socket(), true);
        }
    }

    /// Waits until the client sends data.
    pub(super) async fn wait_for_data(&mut self) -> io::Result<()> {
        if self.unread.is_empty() && self.replayed.is_empty() {
            self.unread = first_bytes(&mut self.stream).await?;
        }
        Ok(())
    }

    /// Shuts down the write side, and discards input until the client closes its side.
    pub(super) async fn linger(&mut self) -> io::Result<u64> {
        self.stream.shutdown().await?;
        tokio::io::copy(&mut self.stream, &mut tokio::io::sink()).await
    }
}

/// Reads the first bytes from a client. The result is empty if the client has closed its side.
pub(super) async fn first_bytes(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Bytes> {
    let mut bytes = Vec::with_capacity(INITIAL_READ_BYTES);
    stream.read_buf(&mut bytes).await.map(|_| bytes.into())
}

impl AsyncRead for TrackedStream {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if !self.replayed.is_empty() {
            let count = self.replayed.len().min(buffer.remaining());
            buffer.put_slice(&self.replayed.split_to(count));
            return Poll::Ready(Ok(()));
        }
        ready!(self.activity.poll_unpaused());
        let before = buffer.filled().len();
        match self.unread.len().min(buffer.remaining()) {
            0 => ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?,
            count => buffer.put_slice(&self.unread.split_to(count)),
        }
        let held = ready!(self.activity.record_read(&mut buffer.filled_mut()[before..], context.waker()));
        if held > 0 {
            let end = buffer.filled().len() - held;
            self.unread = [&buffer.filled()[end..], &self.unread[..]].concat().into();
            buffer.set_filled(end);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for TrackedStream {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.cork_before_close();
        let polled = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.activity.record_write(polled)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.stream).poll_flush(context);
        self.activity.record_write(polled)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.stream).poll_shutdown(context);
        self.activity.record_write(polled)
    }
}
