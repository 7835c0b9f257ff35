//! The body of an answer: our own words, or what a replica sends, as it sends it. When the last of it is through, the request is no longer open and
//! the connection is free for the next.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, MaybeDone, maybe_done};
use http::{Response, StatusCode, Version, header};
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;

use crate::book::Note;
use crate::door::Busy;
use crate::head::{self, EVENTS};
use crate::inflow::{self, Broken, Polled};
use crate::pool::{Connection, Pool};
use crate::replica::Open;
use crate::step::Packer;

/// See the module.
#[derive(Default)]
pub(crate) struct Answer {
    source: Source,
    pub(crate) packer: Option<Box<Packer>>,
    /// Goes into the log when the answer is gone.
    pub(crate) note: Option<Note>,
    pub(crate) busy: Option<Busy>,
}

/// A request at its replica.
pub(crate) struct Exchange {
    pub(crate) open: Open,
    pub(crate) pool: Arc<Pool>,
    pub(crate) connection: Connection,
}

#[derive(Default)]
enum Source {
    #[default]
    Nothing,
    Ours(Bytes),
    Passed(Box<Passed>),
}

struct Passed {
    body: Incoming,
    version: Version,
    exchange: Exchange,
    events: Option<Events>,
}

/// Server-sent events end between two of them when their replica is to stop. The client then comes again by itself.
struct Events {
    closing_time: MaybeDone<BoxFuture<'static, Duration>>,
    /// Ends of lines in a row at the end of what has passed.
    line_ends: usize,
}

impl Answer {
    pub(crate) fn text(status: StatusCode, text: String) -> Response<Self> {
        let mut response = Response::new(Self { source: Source::Ours(text.into()), ..Self::default() });
        *response.status_mut() = status;
        response.headers_mut().insert(header::CONTENT_TYPE, header::HeaderValue::from_static("text/plain; charset=utf-8"));
        response
    }

    pub(crate) fn passed(response: Response<Incoming>, exchange: Exchange) -> Response<Self> {
        let (mut parts, body) = response.into_parts();
        let is_endless = body.size_hint().exact().is_none() && !parts.headers.contains_key(header::CONTENT_ENCODING);
        let events = (is_endless && head::has_type(&parts.headers, EVENTS))
            .then(|| Events { closing_time: maybe_done(Box::pin(exchange.open.0.closing_time())), line_ends: 2 });
        let (is_empty, mut source) =
            (body.is_end_stream(), Source::Passed(Box::new(Passed { body, version: parts.version, exchange, events })));
        if parts.status != StatusCode::SWITCHING_PROTOCOLS {
            head::strip(&mut parts.headers, |_| false);
            is_empty.then(|| source.finish());
        }
        parts.version = Version::HTTP_11;
        Response::from_parts(parts, Self { source, ..Self::default() })
    }

    /// For HEAD: hyper leaves the body out only with HTTP/1.
    pub(crate) fn clear(&mut self) {
        (self.source, self.packer) = (Source::Nothing, None);
    }

    /// For a tunnel, which keeps the request open.
    pub(crate) fn take_open(&mut self) -> Option<Open> {
        if let Source::Passed(passed) = std::mem::take(&mut self.source) { Some(passed.exchange.open) } else { None }
    }
}

impl Source {
    fn poll(&mut self, context: &mut Context<'_>) -> Polled {
        let Self::Passed(passed) = self else {
            return Poll::Ready(if let Self::Ours(text) = std::mem::take(self) { Some(Ok(Frame::data(text))) } else { None });
        };
        if passed.events.as_mut().is_some_and(|events| Pin::new(&mut events.closing_time).poll(context).is_ready() && events.line_ends >= 2)
        {
            *self = Self::Nothing;
            return Poll::Ready(None);
        }
        let frame = ready!(inflow::poll(&mut passed.body, passed.version, context)).transpose()?;
        if let Some((events, data)) = passed.events.as_mut().zip(frame.as_ref().and_then(Frame::data_ref)) {
            let signs = data.iter().filter(|byte| **byte != b'\r');
            events.line_ends = signs.fold(events.line_ends, |ends, byte| if *byte == b'\n' { ends + 1 } else { 0 });
        }
        if frame.as_ref().is_none_or(Frame::is_trailers) || passed.body.is_end_stream() {
            self.finish();
        }
        Poll::Ready(frame.map(Ok))
    }

    fn finish(&mut self) {
        if let Self::Passed(passed) = std::mem::take(self)
            && !passed.exchange.open.0.is_gone()
        {
            passed.exchange.pool.keep(passed.exchange.connection);
        }
    }
}

impl Body for Answer {
    type Data = Bytes;
    type Error = Broken;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Polled {
        let Self { source, packer, note, busy } = self.get_mut();
        let polled = match packer {
            Some(packer) => packer.poll(|| source.poll(context)),
            None => source.poll(context),
        };
        busy.iter_mut().for_each(|busy| busy.offers(polled.is_ready()));
        if let (Poll::Ready(Some(Ok(frame))), Some(note)) = (&polled, note) {
            note.sent(frame.data_ref().map_or(0, Bytes::len));
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        matches!(self.source, Source::Nothing) && self.packer.is_none()
    }

    fn size_hint(&self) -> SizeHint {
        match &self.source {
            _ if self.packer.is_some() => SizeHint::new(),
            Source::Nothing => SizeHint::with_exact(0),
            Source::Ours(text) => SizeHint::with_exact(text.len() as u64),
            Source::Passed(passed) => passed.body.size_hint(),
        }
    }
}
