//! Writes a request to a replica. The framing headers are generated here and enforced on the body, so
//! the replica always finds the end of the request where the router does.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::header::{self, HeaderMap, HeaderName};
use http::request::Parts;
use http_body::{Body, Frame};
use tokio::io::AsyncWrite;

use super::response::content_length;
use crate::head::{header_tokens, may_be_trailer};

const INITIAL_BUFFER_BYTES: usize = 1_000;
/// Available parts of the body are collected up to this size before they are written.
const BATCH_BYTES: usize = 16 << 10;

/// The reason why a request was not sent completely.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum WriteError {
    /// The client's body failed, or differs from its declared length.
    Body,
    Connection,
}

/// A request that is being sent.
pub(super) struct RequestWriter<B> {
    output: Vec<u8>,
    written: usize,
    /// The body, until it has ended.
    body: Option<B>,
    framing: Framing,
}

enum Framing {
    Length { remaining: u64 },
    Chunked { declared_trailers: Vec<HeaderName> },
}

impl From<io::Error> for WriteError {
    fn from(_: io::Error) -> Self {
        Self::Connection
    }
}

impl<B: Body<Data = Bytes> + Unpin> RequestWriter<B> {
    pub(super) fn new(Parts { method, headers, .. }: &Parts, target: &[u8], body: B) -> Self {
        let mut output = Vec::with_capacity(INITIAL_BUFFER_BYTES);
        append(&mut output, [method.as_str().as_bytes(), b" ", target, b" HTTP/1.1\r\n"]);
        append_fields(&mut output, headers, |name| name != header::CONTENT_LENGTH && name != header::TRANSFER_ENCODING);
        let framing = match content_length(headers).ok().flatten() {
            Some(remaining) => {
                append(&mut output, ["Content-Length: ", &remaining.to_string(), "\r\n"].map(str::as_bytes));
                Framing::Length { remaining }
            }
            None if body.is_end_stream() => Framing::Length { remaining: 0 },
            None => {
                output.extend_from_slice(b"Transfer-Encoding: chunked\r\n");
                let declared = header_tokens(headers, &header::TRAILER).filter_map(|name| name.parse().ok());
                Framing::Chunked { declared_trailers: declared.filter(may_be_trailer).collect() }
            }
        };
        output.extend_from_slice(b"\r\n");
        Self { output, written: 0, body: Some(body), framing }
    }

    /// Completes when the whole request has been written.
    pub(super) fn poll(&mut self, stream: &mut (impl AsyncWrite + Unpin), context: &mut Context<'_>) -> Poll<Result<(), WriteError>> {
        loop {
            let collected = self.poll_body(context)?;
            while self.written < self.output.len() {
                match ready!(Pin::new(&mut *stream).poll_write(context, &self.output[self.written..]))? {
                    0 => return Poll::Ready(Err(WriteError::Connection)),
                    count => self.written += count,
                }
            }
            self.output.clear();
            self.written = 0;
            ready!(Pin::new(&mut *stream).poll_flush(context))?;
            if self.body.is_none() || collected.is_pending() {
                return collected.map(Ok);
            }
        }
    }

    /// Encodes the body until it ends or a batch is full.
    fn poll_body(&mut self, context: &mut Context<'_>) -> Poll<Result<(), WriteError>> {
        while let Some(body) = self.body.as_mut().filter(|body| self.output.len() < BATCH_BYTES || body.is_end_stream()) {
            let frame = if body.is_end_stream() { None } else { ready!(Pin::new(body).poll_frame(context)) };
            match frame.transpose().map_err(|_| WriteError::Body)?.map(Frame::into_data) {
                Some(Ok(data)) => self.encode_data(&data)?,
                Some(Err(frame)) => self.encode_end(frame.trailers_ref())?,
                None => self.encode_end(None)?,
            }
        }
        Poll::Ready(Ok(()))
    }

    fn encode_data(&mut self, data: &[u8]) -> Result<(), WriteError> {
        match &mut self.framing {
            Framing::Length { remaining } => {
                *remaining = remaining.checked_sub(data.len() as u64).ok_or(WriteError::Body)?;
                self.output.extend_from_slice(data);
            }
            // An empty chunk would end the body.
            Framing::Chunked { .. } if data.is_empty() => {}
            Framing::Chunked { .. } => append(&mut self.output, [format!("{:X}\r\n", data.len()).as_bytes(), data, b"\r\n"]),
        }
        Ok(())
    }

    fn encode_end(&mut self, trailers: Option<&HeaderMap>) -> Result<(), WriteError> {
        self.body = None;
        match &self.framing {
            Framing::Length { remaining: 0 } => {}
            Framing::Length { .. } => return Err(WriteError::Body),
            Framing::Chunked { declared_trailers } => {
                self.output.extend_from_slice(b"0\r\n");
                if let Some(trailers) = trailers {
                    append_fields(&mut self.output, trailers, |name| declared_trailers.contains(name));
                }
                self.output.extend_from_slice(b"\r\n");
            }
        }
        Ok(())
    }
}

fn append_fields(output: &mut Vec<u8>, fields: &HeaderMap, is_included: impl Fn(&HeaderName) -> bool) {
    for (name, value) in fields.iter().filter(|(name, _)| is_included(name)) {
        let start = output.len();
        append(output, [name.as_ref(), b": ", value.as_bytes(), b"\r\n"]);
        capitalize(&mut output[start..start + name.as_str().len()]);
    }
}

/// Gives a header's name its usual spelling, which some servers require although they should not.
fn capitalize(name: &mut [u8]) {
    let mut is_first = true;
    for byte in &mut *name {
        if is_first {
            byte.make_ascii_uppercase();
        }
        is_first = *byte == b'-';
    }
    if name.starts_with(b"Sec-Websocket-") {
        name["Sec-Web".len()] = b'S';
    }
}

#[inline]
fn append<const N: usize>(output: &mut Vec<u8>, parts: [&[u8]; N]) {
    for part in parts {
        output.extend_from_slice(part);
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use http_body_util::StreamBody;

    use super::*;

    fn encode(header: (&str, &str), data: &[&'static str], trailers: &[&'static str]) -> Result<String, WriteError> {
        let (parts, ()) = http::Request::post("/").header(header.0, header.1).body(()).unwrap().into_parts();
        let trailers = Frame::trailers(trailers.iter().map(|name| (HeaderName::from_static(name), 1.into())).collect());
        let frames = data.iter().map(|data| Frame::data(Bytes::from(*data))).chain([trailers]).map(io::Result::Ok);
        let (mut writer, mut output) = (RequestWriter::new(&parts, b"/", StreamBody::new(futures::stream::iter(frames))), Vec::new());
        assert!(writer.poll(&mut output, &mut Context::from_waker(Waker::noop()))?.is_ready());
        Ok(String::from_utf8(output).unwrap().replace("\r\n", "|"))
    }

    #[test]
    fn a_body_must_have_its_declared_length() {
        let with_length = |length| encode(("content-length", length), &["ab", "c"], &[]);
        assert_eq!(with_length("3").unwrap(), "POST / HTTP/1.1|Content-Length: 3||abc");
        assert_eq!(["2", "4"].map(with_length), [Err(WriteError::Body), Err(WriteError::Body)]);
    }

    #[test]
    fn empty_chunks_and_undeclared_or_forbidden_trailers_are_left_out() {
        let request = encode(("trailer", "Sum, host, x-real-ip"), &["a", "", "0123456789"], &["sum", "host", "x-real-ip", "other"]);
        assert_eq!(request.unwrap().split_once("Transfer-Encoding: chunked||").unwrap().1, "1|a|A|0123456789|0|Sum: 1||");
    }
}
