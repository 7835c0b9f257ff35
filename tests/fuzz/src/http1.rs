//! Compares the router's HTTP/1 parsers with hyper's, on input that arrives in pieces of any size.
//!
//! The first byte of an input sets the size of the pieces, and whether the rest is a client's requests
//! or a replica's response. In requests, one control character stands for many header fields.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use bytes::{Bytes, BytesMut};
use cluster_router::parsers::{BodyStep, RequestScanner, ResponseDecoder};
use http::{HeaderMap, Method, Request, Response, StatusCode, Uri};
use http_body_util::{BodyExt as _, Empty};
use hyper::body::Incoming;
use hyper::rt::{Read, ReadBufCursor, Write};

use crate::Target;

/// The status, the headers, the data and the trailers.
type Decoded = (StatusCode, HeaderMap, Vec<u8>, HeaderMap);
type SharedScanner = Arc<Mutex<RequestScanner>>;

/// The byte that stands for `MANY_FIELDS` fields. Two of them are just short of a long head.
const ABBREVIATION: u8 = 0x1e;
const MANY_FIELDS: usize = 44;
/// Enough for more fields than the router accepts. A far longer input would exhaust the polls.
const MAX_ABBREVIATIONS: usize = 24;
/// hyper's limit for the fields of a head or a trailer, until it is given more room.
const DEFAULT_MAX_FIELDS: usize = 100;

/// A request as the router would forward it.
#[derive(Debug, PartialEq)]
struct Accepted {
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    /// The data and the trailers, if the body is complete.
    body: Option<(Bytes, Option<HeaderMap>)>,
}

/// A connection whose peer sends some pieces and then closes its side.
struct Wire {
    pieces: VecDeque<Vec<u8>>,
    /// Bytes that were scanned, and that hyper had not parsed when it was restarted.
    replayed: Bytes,
    scanner: Option<SharedScanner>,
    /// A server sends nothing before it has received something.
    waits_for_write: bool,
}

pub(crate) fn open() -> Target {
    Box::new(|input| match input {
        [mode, rest @ ..] if mode % 2 == 0 => compare_requests(&expand(rest), usize::from(mode / 2) + 1),
        [mode, rest @ ..] => compare_response(rest, usize::from(mode / 2) + 1),
        [] => {}
    })
}

fn expand(input: &[u8]) -> Vec<u8> {
    input.splitn(MAX_ABBREVIATIONS + 1, |byte| *byte == ABBREVIATION).collect::<Vec<_>>().join(&b"a:b\r\n".repeat(MANY_FIELDS)[..])
}

/// The scanner may let more requests through than hyper alone, but each that hyper alone accepts must
/// stay the same. Every body must be a part of the input, so that no byte of it can have been replaced.
fn compare_requests(input: &[u8], step: usize) {
    let (plain, _) = serve(input, input.len(), None);
    let (scanned, refusal) = serve(input, step, Some(&Arc::new(Mutex::new(RequestScanner::pausing()))));
    let may_have_long_trailer = input.split(|byte| *byte == b'\n').count() >= DEFAULT_MAX_FIELDS;
    for (own, expected) in scanned.iter().zip(&plain) {
        if may_have_long_trailer && own.body.is_none() && own.headers.contains_key("transfer-encoding") {
            return assert_eq!((&own.method, &own.uri, &own.headers), (&expected.method, &expected.uri, &expected.headers));
        }
        assert_eq!(own, expected);
    }
    let has_odd_trailer = scanned.last().is_some_and(|last| last.body.as_ref().is_some_and(|(_, trailers)| trailers.is_some()));
    let has_two_lengths = refusal.is_some_and(|reason| reason.contains("both"));
    assert!(scanned.len() >= plain.len() || has_two_lengths || has_odd_trailer, "{refusal:?} after {scanned:?}");
    for Accepted { body, headers, .. } in scanned.iter().filter(|request| request.headers.contains_key("content-length")) {
        let data = body.as_ref().map_or(&[][..], |(data, _)| data);
        assert!(data.is_empty() || input.windows(data.len()).any(|part| part == data), "{headers:?} {data:?}");
    }
}

/// Returns the requests that a server accepts, and why the scanner has refused the next one.
fn serve(input: &[u8], step: usize, scanner: Option<&SharedScanner>) -> (Vec<Accepted>, Option<&'static str>) {
    let (accepted, refusal) = (&Mutex::new(Vec::new()), &Mutex::new(None));
    let service = hyper::service::service_fn(|mut request: Request<Incoming>| {
        let checked = scanner.map_or(Ok(()), |scanner| {
            let mut scanner = scanner.lock().expect("no panic");
            let head = scanner.next_head().ok_or("no head")?;
            if head.is_upgrade() {
                scanner.decline_upgrade();
            }
            head.apply(&mut request)
        });
        async move {
            *refusal.lock().expect("no panic") = checked.err();
            let (head, body) = request.into_parts();
            let body = body.collect().await.ok().map(|body| (body.trailers().cloned(), body.to_bytes()));
            let body = body.map(|(trailers, data)| (data, trailers));
            let connection = if checked.is_ok() && body.is_some() { "keep-alive" } else { "close" };
            accepted.lock().expect("no panic").extend(checked.map(|()| Accepted {
                method: head.method,
                uri: head.uri,
                headers: head.headers,
                body,
            }));
            // A 2xx response to CONNECT would start a tunnel.
            Ok::<_, Infallible>(
                Response::builder().status(404).header("connection", connection).body(Empty::<Bytes>::new()).expect("a head"),
            )
        }
    });
    let mut wire = Wire::new(input, step, scanner.cloned(), false);
    loop {
        let mut builder = hyper::server::conn::http1::Builder::new();
        if scanner.is_none_or(|scanner| scanner.lock().expect("no panic").reads_long_heads()) {
            builder.max_headers(1_000);
        }
        let mut connection = builder.half_close(true).serve_connection(wire, service);
        let is_paused = poll_until_ready(std::future::poll_fn(|context| match Pin::new(&mut connection).poll(context) {
            Poll::Pending if scanner.is_some_and(|scanner| scanner.lock().expect("no panic").resume()) => Poll::Ready(true),
            polled => polled.map(|_| false),
        }));
        if is_paused != Some(true) {
            break;
        }
        let parts = connection.into_parts();
        wire = Wire { replayed: parts.read_buf, ..parts.io };
    }
    (std::mem::take(&mut *accepted.lock().expect("no panic")), *refusal.lock().expect("no panic"))
}

/// The result must not depend on the pieces, and where hyper accepts a response too, both must read the same.
fn compare_response(input: &[u8], step: usize) {
    let own = decode(input, step);
    assert_eq!(own, decode(input, input.len()));
    if let Some((own, expected)) = own.zip(decode_with_hyper(input)) {
        assert_eq!(own, expected);
    }
}

fn decode(bytes: &[u8], step: usize) -> Option<Decoded> {
    let (mut decoder, mut input, mut reads) = (ResponseDecoder::new(false), BytesMut::new(), bytes.chunks(step.max(1)));
    let head = loop {
        match decoder.head(&mut input).ok()? {
            Some(head) => break head.into_parts().0,
            None => input.extend_from_slice(reads.next()?),
        }
    };
    let (mut data, mut trailers) = (Vec::new(), HeaderMap::new());
    loop {
        match decoder.body(&mut input).ok()? {
            BodyStep::Frame(frame) if frame.is_data() => data.extend(frame.into_data().ok()?),
            BodyStep::Frame(frame) => trailers = frame.into_trailers().ok()?,
            BodyStep::NeedsInput if reads.len() == 0 => decoder.end_of_input().ok()?,
            BodyStep::NeedsInput => input.extend_from_slice(reads.next()?),
            BodyStep::End => return Some((head.status, head.headers, data, trailers)),
        }
    }
}

fn decode_with_hyper(input: &[u8]) -> Option<Decoded> {
    let (mut sender, connection) =
        poll_until_ready(hyper::client::conn::http1::handshake(Wire::new(input, input.len(), None, true)))?.ok()?;
    let mut exchange = pin!(async {
        let (head, body) = sender.send_request(Request::new(Empty::<Bytes>::new())).await.ok()?.into_parts();
        let body = body.collect().await.ok()?;
        let trailers = body.trailers().cloned().unwrap_or_default();
        Some((head.status, head.headers, body.to_bytes().into(), trailers))
    });
    let mut connection = Some(connection);
    poll_until_ready(std::future::poll_fn(|context| {
        connection.take_if(|connection| Pin::new(connection).poll(context).is_ready());
        exchange.as_mut().poll(context)
    }))?
}

/// Polls a future that waits for nothing outside itself.
fn poll_until_ready<T>(future: impl Future<Output = T>) -> Option<T> {
    let mut future = pin!(future);
    (0..20_000).find_map(|_| {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(Waker::noop())) { Some(output) } else { None }
    })
}

impl Wire {
    fn new(input: &[u8], step: usize, scanner: Option<SharedScanner>, waits_for_write: bool) -> Self {
        Self { pieces: input.chunks(step.clamp(1, 4_096)).map(<[u8]>::to_vec).collect(), replayed: Bytes::new(), scanner, waits_for_write }
    }
}

impl Read for Wire {
    fn poll_read(mut self: Pin<&mut Self>, _: &mut Context<'_>, mut buffer: ReadBufCursor<'_>) -> Poll<io::Result<()>> {
        if !self.replayed.is_empty() {
            let count = self.replayed.len().min(buffer.remaining());
            buffer.put_slice(&self.replayed.split_to(count));
            return Poll::Ready(Ok(()));
        }
        if self.waits_for_write || self.scanner.iter().any(|scanner| scanner.lock().expect("no panic").blocks_read()) {
            return Poll::Pending;
        }
        let mut piece = self.pieces.pop_front().unwrap_or_default();
        if piece.len() > buffer.remaining() {
            self.pieces.push_front(piece.split_off(buffer.remaining()));
        }
        let unread = self.scanner.as_ref().map_or(0, |scanner| scanner.lock().expect("no panic").scan(&mut piece));
        if unread > 0 {
            self.pieces.push_front(piece.split_off(piece.len() - unread));
        }
        buffer.put_slice(&piece);
        Poll::Ready(Ok(()))
    }
}

impl Write for Wire {
    fn poll_write(mut self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.waits_for_write = false;
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
