//! The body of a request on its way to a replica: read as fast as that takes it, and not before a connection stands. Its beginning is kept for
//! another try. A client that sends too slowly, or too much, is cut off.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::Version;
use http_body::{Body, Frame};
use hyper::body::Incoming;
use parking_lot::Mutex;
use tokio::time::{Sleep, sleep};

use crate::head::Head;
use crate::inflow;
use crate::limits::Limits;
use crate::refusal::Refusal;

/// Bytes and pieces that are kept for another try.
const KEPT: u64 = 64 << 10;
const PIECES: usize = 64;

/// See the module. Most requests have none.
#[derive(Default)]
pub(crate) struct Upload(Option<Arc<Mutex<Source>>>);

/// What one try reads of it.
pub(crate) struct Sent {
    source: Option<Arc<Mutex<Source>>>,
    turn: u32,
    /// Pieces that it has had.
    place: usize,
}

struct Source {
    body: Incoming,
    version: Version,
    length: Option<u64>,
    /// All that was read, as long as that is little.
    kept: Option<Vec<Bytes>>,
    bytes: u64,
    most: u64,
    /// The try that may read.
    turn: u32,
    moved: Instant,
    pace: Option<Pace>,
    fault: Option<Refusal>,
}

/// Only the time counts in which the client is waited for.
struct Pace {
    limits: (Duration, usize),
    /// So many bytes are due in so much time.
    due: (Duration, usize),
    waiting: Option<Pin<Box<Sleep>>>,
}

impl Upload {
    /// A stream may be silent for as long as it likes.
    pub(crate) fn new(body: Incoming, limits: &Limits, head: &Head) -> Self {
        let limits = (limits.head, limits.pace);
        let (length, pace) = (body.size_hint().exact(), (!head.is_grpc()).then_some(Pace { limits, due: limits, waiting: None }));
        let source = |body| Source {
            body,
            version: head.parts.version,
            length,
            kept: Some(Vec::new()),
            bytes: 0,
            most: u64::MAX,
            turn: 0,
            moved: Instant::now(),
            pace,
            fault: None,
        };
        Self(Some(body).filter(|body| !body.is_end_stream()).map(source).map(|source| Arc::new(Mutex::new(source))))
    }

    pub(crate) fn limit(&self, most: u64) -> Result<(), Refusal> {
        let Some(mut source) = self.0.as_ref().map(|source| source.lock()) else { return Ok(()) };
        source.most = source.most.min(most);
        if source.length > Some(most) { Err(Refusal::TOO_LARGE) } else { Ok(()) }
    }

    /// Whether all of it will be kept.
    pub(crate) fn is_small(&self) -> bool {
        self.0.as_ref().is_none_or(|source| source.lock().length.is_some_and(|length| length <= KEPT))
    }

    pub(crate) fn send(&self) -> Sent {
        Sent { source: self.0.clone(), turn: self.0.as_ref().map_or(0, |source| source.lock().turn), place: 0 }
    }

    /// Takes it from the last try. Whether it is still whole.
    pub(crate) fn rewind(&self) -> bool {
        self.0.as_ref().map(|source| source.lock()).is_none_or(|mut source| {
            source.turn += 1;
            source.kept.is_some()
        })
    }

    /// For how long nothing of it has moved.
    pub(crate) fn quiet(&self) -> Duration {
        self.0.as_ref().map_or(Duration::MAX, |source| source.lock().moved.elapsed())
    }

    /// What its client has done wrong.
    pub(crate) fn fault(&self) -> Option<Refusal> {
        self.0.as_ref()?.lock().fault
    }
}

impl Source {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Frame<Bytes>>, Refusal>> {
        let Poll::Ready(frame) = inflow::poll(&mut self.body, self.version, context) else {
            return self.pace.as_mut().map_or(Poll::Pending, |pace| pace.poll(context).map(|()| Err(Refusal::SLOW)));
        };
        let Some(frame) = frame.transpose().map_err(|_| Refusal::unclear("its body breaks off"))? else { return Poll::Ready(Ok(None)) };
        let bytes = frame.data_ref().map_or(0, Bytes::len);
        (self.bytes, self.moved) = (self.bytes + bytes as u64, Instant::now());
        self.pace.iter_mut().for_each(|pace| pace.came(bytes));
        match (&mut self.kept, frame.data_ref()) {
            (Some(kept), Some(data)) if self.bytes <= KEPT && kept.len() < PIECES => kept.push(data.clone()),
            _ => self.kept = None,
        }
        Poll::Ready(if self.bytes > self.most { Err(Refusal::TOO_LARGE) } else { Ok(Some(frame)) })
    }
}

impl Pace {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        self.waiting.get_or_insert_with(|| Box::pin(sleep(self.due.0))).as_mut().poll(context)
    }

    fn came(&mut self, bytes: usize) {
        let left = self.waiting.take().map_or(self.due.0, |waiting| waiting.deadline() - tokio::time::Instant::now());
        self.due = if bytes >= self.due.1 { self.limits } else { (left, self.due.1 - bytes) };
    }
}

impl Body for Sent {
    type Data = Bytes;
    type Error = &'static str;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let Self { source: Some(source), turn, place } = self.get_mut() else { return Poll::Ready(None) };
        let mut source = Some(source.lock()).filter(|source| source.turn == *turn).ok_or("another try has the body")?;
        let frame = match source.kept.as_ref().and_then(|kept| kept.get(*place)) {
            Some(data) => Ok(Some(Frame::data(data.clone()))),
            None => ready!(source.poll(context)),
        };
        *place += 1;
        Poll::Ready(frame.map_err(|fault| source.fault.insert(fault).why).transpose())
    }

    fn is_end_stream(&self) -> bool {
        let source = self.source.as_ref().map(|source| source.lock());
        source.is_none_or(|it| {
            it.turn == self.turn && it.body.is_end_stream() && it.kept.as_ref().is_none_or(|kept| kept.len() <= self.place)
        })
    }
}
