//! Streams a request body to a replica. The body is read only after a connection is established and
//! only as fast as the replica accepts it. Its start is buffered for retries. A client that sends
//! too slowly or too much is rejected.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http_body::{Body, Frame};
use parking_lot::Mutex;
use tokio::time::{Sleep, sleep};

use crate::error_response::ErrorResponse;
use crate::head::RequestHead;
use crate::incoming_body::ClientBody;
use crate::limits::Limits;

/// The maximum number of bytes and of chunks that are buffered for a retry.
const MAX_REPLAY_BYTES: u64 = 64 << 10;
const MAX_REPLAY_CHUNKS: usize = 64;

/// The body of a request. It holds `None` if there is no body, as in most requests.
#[derive(Default)]
pub(crate) struct Upload(Option<Arc<Mutex<UploadState>>>);

/// The request body as read by one attempt.
pub(crate) struct AttemptBody {
    source: Option<Arc<Mutex<UploadState>>>,
    turn: u32,
    /// The number of chunks that this attempt has read.
    place: usize,
}

struct UploadState {
    body: ClientBody,
    length: Option<u64>,
    /// All chunks read so far, or `None` once they exceed the replay limits.
    kept: Option<Vec<Bytes>>,
    bytes: u64,
    most: u64,
    /// The number of the current attempt. Only that attempt may read the body.
    turn: u32,
    moved: Instant,
    pace: Option<MinimumRate>,
    fault: Option<ErrorResponse>,
}

/// Enforces a minimum upload rate. Only time spent waiting for the client counts.
struct MinimumRate {
    limits: (Duration, usize),
    /// The remaining time and bytes of the current period.
    due: (Duration, usize),
    waiting: Option<Pin<Box<Sleep>>>,
}

impl Upload {
    /// Wraps a request body. gRPC streams have no minimum rate, because they may be idle
    /// indefinitely.
    pub(crate) fn new(body: ClientBody, limits: &Limits, head: &RequestHead) -> Self {
        let limits = (limits.body, limits.pace);
        let (length, pace) = (body.remaining_bytes(), (!head.is_grpc()).then_some(MinimumRate { limits, due: limits, waiting: None }));
        let source = |body| UploadState {
            body,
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

    pub(crate) fn limit(&self, most: u64) -> Result<(), ErrorResponse> {
        let Some(mut source) = self.0.as_ref().map(|source| source.lock()) else { return Ok(()) };
        source.most = source.most.min(most);
        if source.length > Some(most) { Err(ErrorResponse::TOO_LARGE) } else { Ok(()) }
    }

    /// Returns whether the whole body fits in the replay buffer.
    pub(crate) fn is_replayable(&self) -> bool {
        self.0.as_ref().is_none_or(|source| source.lock().length.is_some_and(|length| length <= MAX_REPLAY_BYTES))
    }

    pub(crate) fn attempt_body(&self) -> AttemptBody {
        AttemptBody { source: self.0.clone(), turn: self.0.as_ref().map_or(0, |source| source.lock().turn), place: 0 }
    }

    /// Detaches the body from the previous attempt. Returns whether it can still be replayed.
    pub(crate) fn rewind(&self) -> bool {
        self.0.as_ref().map(|source| source.lock()).is_none_or(|mut source| {
            source.turn += 1;
            source.kept.is_some()
        })
    }

    /// Returns the time since the last chunk was received.
    pub(crate) fn idle_time(&self) -> Duration {
        self.0.as_ref().map_or(Duration::MAX, |source| source.lock().moved.elapsed())
    }

    /// Returns the error that the client caused, if any.
    pub(crate) fn client_error(&self) -> Option<ErrorResponse> {
        self.0.as_ref()?.lock().fault
    }
}

impl UploadState {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Frame<Bytes>>, ErrorResponse>> {
        let Poll::Ready(frame) = self.body.poll(context) else {
            return self.pace.as_mut().map_or(Poll::Pending, |pace| pace.poll(context).map(|()| Err(ErrorResponse::REQUEST_TIMEOUT)));
        };
        let Some(frame) = frame.transpose().map_err(|_| ErrorResponse::bad_request("the request body is incomplete or malformed"))? else {
            return Poll::Ready(Ok(None));
        };
        let bytes = frame.data_ref().map_or(0, Bytes::len);
        (self.bytes, self.moved) = (self.bytes + bytes as u64, Instant::now());
        self.pace.iter_mut().for_each(|pace| pace.record_bytes(bytes));
        match (&mut self.kept, frame.data_ref()) {
            (Some(kept), Some(data)) if self.bytes <= MAX_REPLAY_BYTES && kept.len() < MAX_REPLAY_CHUNKS => kept.push(data.clone()),
            _ => self.kept = None,
        }
        Poll::Ready(if self.bytes > self.most { Err(ErrorResponse::TOO_LARGE) } else { Ok(Some(frame)) })
    }
}

impl MinimumRate {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        self.waiting.get_or_insert_with(|| Box::pin(sleep(self.due.0))).as_mut().poll(context)
    }

    fn record_bytes(&mut self, bytes: usize) {
        let left = self.waiting.take().map_or(self.due.0, |waiting| waiting.deadline() - tokio::time::Instant::now());
        self.due = if bytes >= self.due.1 { self.limits } else { (left, self.due.1 - bytes) };
    }
}

impl Body for AttemptBody {
    type Data = Bytes;
    type Error = &'static str;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let Self { source: Some(source), turn, place } = self.get_mut() else { return Poll::Ready(None) };
        let mut source = Some(source.lock()).filter(|source| source.turn == *turn).ok_or("the request body was taken over by a retry")?;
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
