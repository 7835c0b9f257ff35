//! How long a client may take: to say what it wants, to take its answer, and to come again. A connection in use sets no timer for that. It counts
//! what moves, and is looked at now and then.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::sync::Notify;

use super::{Place, Stream};
use crate::limits::Limits;

const LENGTH: &[u8] = b"content-length:";

/// See the module. One for each connection.
#[derive(Default)]
pub(super) struct Patience {
    state: Mutex<State>,
    wake: Notify,
}

#[derive(Default)]
struct State {
    /// Whether its bytes are those of HTTP/1.
    is_text: bool,
    /// A head that has begun.
    head: Option<Heading>,
    /// Requests that are not answered whole, and those of them whose client has not taken what there is.
    open: usize,
    untaken: usize,
    /// Grows with each head, and each piece of an answer.
    moves: u64,
    /// Nobody looks before it is woken.
    is_dozing: bool,
    /// Who is to hear that the client has ended its side, once that has its answer.
    ended: Option<Waker>,
}

/// Follows the lines of a head. hyper drops a length that stands beside a coding without a word, and a balancer before us may have gone by it.
#[derive(Default)]
struct Heading {
    column: usize,
    is_other_line: bool,
    has_length: bool,
    has_lines: bool,
    is_whole: bool,
}

/// A request whose head is there.
pub(crate) struct Busy {
    patience: Arc<Patience>,
    is_untaken: bool,
    pub(super) had_length: bool,
    pub(super) place: Option<Place>,
}

/// A client's connection whose bytes are noticed.
pub(super) struct Noticed {
    pub(super) stream: Box<dyn Stream>,
    pub(super) patience: Arc<Patience>,
    pub(super) _place: Place,
}

impl Patience {
    /// A client of HTTP/1 that connects wants something.
    pub(super) fn new(is_h2: bool) -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::new(State { is_text: !is_h2, head: (!is_h2).then(Heading::default), ..State::default() }),
            ..Self::default()
        })
    }

    pub(super) fn begin(self: &Arc<Self>) -> Busy {
        let mut state = self.state.lock();
        state.open += 1;
        self.moved(&mut state);
        Busy {
            patience: Arc::clone(self),
            is_untaken: false,
            place: None,
            had_length: state.head.take().is_some_and(|head| head.has_length),
        }
    }

    /// What follows is no HTTP.
    pub(super) fn look_away(&self) {
        self.state.lock().is_text = false;
    }

    /// Waits until the client has taken too long.
    pub(super) async fn over(&self, limits: &Limits) {
        let (mut seen, mut since) = (0, Instant::now());
        loop {
            tokio::time::sleep(limits.head / 10).await;
            let left = {
                let mut state = self.state.lock();
                if std::mem::replace(&mut seen, state.moves) != seen {
                    since = Instant::now();
                    continue;
                }
                state.is_dozing = true;
                state.limit(limits).saturating_sub(since.elapsed())
            };
            if tokio::time::timeout(left, self.wake.notified()).await.is_err() {
                return;
            }
        }
    }

    fn moved(&self, state: &mut State) {
        state.moves += 1;
        if std::mem::take(&mut state.is_dozing) {
            self.wake.notify_one();
        }
    }

    /// A client that has ended its side may still wait for its answer, or be gone: nothing tells the two apart.
    fn read(&self, bytes: &[u8], waker: &Waker) -> Poll<()> {
        let mut state = self.state.lock();
        if state.is_text && state.open > 0 && bytes.is_empty() {
            state.ended.replace(waker.clone()).is_none().then(|| self.moved(&mut state));
            return Poll::Pending;
        }
        if state.is_text && state.open == 0 {
            state.head.is_none().then(|| self.moved(&mut state));
            state.head.get_or_insert_default().follow(bytes);
        }
        Poll::Ready(())
    }
}

impl State {
    fn limit(&self, limits: &Limits) -> Duration {
        match self {
            Self { untaken: 1.., .. } => limits.stall,
            Self { head: Some(_), .. } | Self { ended: Some(_), .. } => limits.head,
            Self { open: 0, .. } => limits.idle,
            _ => Duration::MAX,
        }
    }
}

impl Heading {
    fn follow(&mut self, bytes: &[u8]) {
        for byte in bytes {
            match byte {
                _ if self.is_whole => return,
                b'\r' => {}
                b'\n' if self.column == 0 => self.is_whole = self.has_lines,
                b'\n' => (self.column, self.is_other_line, self.has_lines) = (0, false, true),
                _ if self.is_other_line => {}
                _ => {
                    self.is_other_line = LENGTH.get(self.column) != Some(&byte.to_ascii_lowercase());
                    self.column += 1;
                    self.has_length |= !self.is_other_line && self.column == LENGTH.len();
                }
            }
        }
    }
}

impl Busy {
    /// The client has asked for more of its answer. Whether it got some.
    pub(crate) fn offers(&mut self, has_some: bool) {
        if has_some || self.is_untaken {
            let mut state = self.patience.state.lock();
            state.untaken = state.untaken + usize::from(has_some) - usize::from(std::mem::replace(&mut self.is_untaken, has_some));
            self.patience.moved(&mut state);
        }
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        let mut state = self.patience.state.lock();
        (state.open, state.untaken) = (state.open - 1, state.untaken - usize::from(self.is_untaken));
        self.patience.moved(&mut state);
        state.ended.take().into_iter().for_each(Waker::wake);
    }
}

impl Noticed {
    /// Ends our side, and reads until the client has ended its own.
    pub(super) async fn linger(&mut self) -> io::Result<u64> {
        self.stream.shutdown().await?;
        tokio::io::copy(&mut self.stream, &mut tokio::io::sink()).await
    }
}

impl AsyncRead for Noticed {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        self.patience.read(&buffer.filled()[before..], context.waker()).map(Ok)
    }
}

impl AsyncWrite for Noticed {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(mut self: Pin<&mut Self>, context: &mut Context<'_>, parts: &[io::IoSlice<'_>]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
