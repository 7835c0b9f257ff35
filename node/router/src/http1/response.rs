//! Decodes one HTTP/1 response (RFC 9112) from a buffer, without I/O. `httparse` checks the syntax.

use std::io;
use std::mem::MaybeUninit;

use bytes::{Buf as _, Bytes, BytesMut};
use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use http::{Response, StatusCode};
use http_body::Frame;
use httparse::{Header, ParserConfig, Status};
use hyper::ext::ReasonPhrase;

use crate::head::{has_token, header_tokens};

/// The limits of the headers, and separately of the trailers.
const MAX_SECTION_BYTES: usize = 256 << 10;
const MAX_FIELDS: usize = 1_000;
/// The maximum length of the line with a chunk's size and extensions.
const MAX_CHUNK_LINE_BYTES: usize = 16 << 10;

/// The state of decoding one response.
#[derive(Default)]
pub struct ResponseDecoder {
    is_for_head_request: bool,
    keeps_alive: bool,
    /// HTTP/1.0 has no trailers, so those of such a server are not forwarded.
    drops_trailers: bool,
    expected: Expected,
    /// The length of the input that is known not to contain the delimiter that is being searched for.
    searched: usize,
}

/// The next part of a body.
#[derive(Default, Clone, Copy)]
enum Expected {
    #[default]
    DataUntilClose,
    Data(u64),
    ChunkSize,
    ChunkData(u64),
    Trailers,
}

/// The result of decoding a part of a body.
pub enum BodyStep {
    /// Data or the trailers.
    Frame(Frame<Bytes>),
    /// The input ends before the next frame.
    NeedsInput,
    /// The body is complete.
    End,
}

impl ResponseDecoder {
    /// Creates a decoder for the response to one request.
    #[must_use]
    pub fn new(is_for_head_request: bool) -> Self {
        Self { is_for_head_request, ..Self::default() }
    }

    /// Takes the head of the final response from `input`, if it is complete. Interim responses are
    /// skipped.
    ///
    /// # Errors
    /// The head is malformed or too large.
    pub fn head(&mut self, input: &mut BytesMut) -> io::Result<Option<Response<()>>> {
        loop {
            input.advance(input.iter().take_while(|byte| matches!(byte, b'\r' | b'\n')).count());
            // A server of another protocol might never send an empty line.
            if input.iter().zip(b"HTTP/1.").any(|(byte, expected)| byte != expected) {
                return Err(invalid("status line"));
            }
            let Some(section) = self.take_section(input)? else { return Ok(None) };
            let (response, is_http_11) = parse_head(&section)?;
            let is_upgrade = response.status() == StatusCode::SWITCHING_PROTOCOLS;
            if is_upgrade || !response.status().is_informational() {
                let has_option = |option| has_token(response.headers(), &header::CONNECTION, option);
                // Some HTTP/1.0 servers send chunks, but such a connection must not be reused (RFC 9112, 6.1).
                let is_persistent = is_http_11 || has_option("keep-alive") && !response.headers().contains_key(header::TRANSFER_ENCODING);
                self.keeps_alive = is_persistent && !is_upgrade && !has_option("close");
                self.drops_trailers = !is_http_11;
                let has_body = !self.is_for_head_request && !matches!(response.status().as_u16(), 101 | 204 | 304);
                self.expected = if has_body { framing(response.headers())? } else { Expected::Data(0) };
                return Ok(Some(response));
            }
        }
    }

    /// Takes the next frame of the body from `input`.
    ///
    /// # Errors
    /// A chunk or a trailer is malformed.
    pub fn body(&mut self, input: &mut BytesMut) -> io::Result<BodyStep> {
        loop {
            match &mut self.expected {
                Expected::Data(0) => return Ok(BodyStep::End),
                _ if input.is_empty() => return Ok(BodyStep::NeedsInput),
                Expected::DataUntilClose => return Ok(BodyStep::Frame(Frame::data(input.split().freeze()))),
                Expected::ChunkData(0) if input.starts_with(b"\r\n") => {
                    input.advance(2);
                    self.expected = Expected::ChunkSize;
                }
                Expected::ChunkData(0) if **input == *b"\r" => return Ok(BodyStep::NeedsInput),
                Expected::ChunkData(0) => return Err(invalid("end of a chunk")),
                Expected::Data(remaining) | Expected::ChunkData(remaining) => {
                    let data = input.split_to(input.len().min(usize::try_from(*remaining).unwrap_or(usize::MAX)));
                    *remaining -= data.len() as u64;
                    return Ok(BodyStep::Frame(Frame::data(data.freeze())));
                }
                Expected::ChunkSize => match self.take_lines(input, MAX_CHUNK_LINE_BYTES, |_| true)? {
                    Some(line) => self.expected = parse_chunk_size(&line)?,
                    None => return Ok(BodyStep::NeedsInput),
                },
                Expected::Trailers => {
                    let Some(section) = self.take_section(input)? else { return Ok(BodyStep::NeedsInput) };
                    let trailers = parse_trailers(&section)?;
                    self.expected = Expected::Data(0);
                    return Ok(if trailers.is_empty() || self.drops_trailers {
                        BodyStep::End
                    } else {
                        BodyStep::Frame(Frame::trailers(trailers))
                    });
                }
            }
        }
    }

    /// Handles a connection that was closed while the body needed input.
    ///
    /// # Errors
    /// The body is incomplete.
    pub fn end_of_input(&mut self) -> io::Result<()> {
        let Expected::DataUntilClose = self.expected else { return Err(io::ErrorKind::UnexpectedEof.into()) };
        (self.expected, self.keeps_alive) = (Expected::Data(0), false);
        Ok(())
    }

    pub(super) fn remaining(&self) -> Option<u64> {
        if let Expected::Data(remaining) = self.expected { Some(remaining) } else { None }
    }

    /// Returns whether the response is complete and another may follow it.
    pub(super) fn allows_reuse(&self) -> bool {
        self.keeps_alive && self.remaining() == Some(0)
    }

    /// Takes the input up to and including the first empty line.
    fn take_section(&mut self, input: &mut BytesMut) -> io::Result<Option<Bytes>> {
        self.take_lines(input, MAX_SECTION_BYTES, |before| matches!(before, [] | [b'\r'] | [.., b'\n'] | [.., b'\n', b'\r']))
    }

    /// Takes the input up to and including the first line feed whose preceding bytes satisfy `is_last`.
    fn take_lines(&mut self, input: &mut BytesMut, limit: usize, is_last: impl Fn(&[u8]) -> bool) -> io::Result<Option<Bytes>> {
        let mut line_feeds = memchr::memchr_iter(b'\n', &input[self.searched..]).map(|offset| self.searched + offset);
        let end = line_feeds.find(|end| is_last(&input[..*end]));
        if end.unwrap_or(input.len()) >= limit {
            return Err(invalid("header size"));
        }
        self.searched = if end.is_some() { 0 } else { input.len() };
        Ok(end.map(|end| input.split_to(end + 1).freeze()))
    }
}

/// Returns the response, and whether it uses HTTP/1.1.
fn parse_head(section: &Bytes) -> io::Result<(Response<()>, bool)> {
    let mut fields = [const { MaybeUninit::uninit() }; MAX_FIELDS];
    let mut parsed = httparse::Response::new(&mut []);
    // The head is rebuilt for the client, so these old forms cannot confuse it.
    let mut config = ParserConfig::default();
    config.allow_multiple_spaces_in_response_status_delimiters(true).allow_spaces_after_header_name_in_responses(true);
    if config.allow_obsolete_multiline_headers_in_responses(true).parse_response_with_uninit_headers(&mut parsed, section, &mut fields)
        != Ok(Status::Complete(section.len()))
    {
        return Err(invalid("header"));
    }
    let mut response = Response::new(());
    *response.status_mut() = StatusCode::from_u16(parsed.code.unwrap_or_default()).map_err(|_| invalid("status"))?;
    *response.headers_mut() = header_map(section, parsed.headers)?;
    if parsed.reason != response.status().canonical_reason()
        && let Ok(reason) = ReasonPhrase::try_from(parsed.reason.unwrap_or_default().as_bytes())
    {
        response.extensions_mut().insert(reason);
    }
    Ok((response, parsed.version == Some(1)))
}

fn parse_trailers(section: &Bytes) -> io::Result<HeaderMap> {
    match httparse::parse_headers(section, &mut [httparse::EMPTY_HEADER; MAX_FIELDS]) {
        Ok(Status::Complete((_, fields))) => header_map(section, fields),
        Ok(Status::Partial) | Err(_) => Err(invalid("trailer")),
    }
}

fn parse_chunk_size(line: &[u8]) -> io::Result<Expected> {
    match httparse::parse_chunk_size(line).ok().filter(|_| line.first().is_some_and(u8::is_ascii_hexdigit)) {
        Some(Status::Complete((_, 0))) => Ok(Expected::Trailers),
        Some(Status::Complete((_, size))) => Ok(Expected::ChunkData(size)),
        Some(Status::Partial) | None => Err(invalid("chunk size")),
    }
}

fn header_map(section: &Bytes, fields: &[Header<'_>]) -> io::Result<HeaderMap> {
    // hyper reuses the map for the client's next request, to which the router adds headers.
    let mut map = HeaderMap::with_capacity(if fields.is_empty() { 0 } else { fields.len().max(12) });
    for field in fields {
        let name = HeaderName::from_bytes(field.name.as_bytes()).map_err(|_| invalid("header name"))?;
        let value =
            HeaderValue::from_maybe_shared(section.slice_ref(field.value)).or_else(|_| HeaderValue::from_bytes(&unfold(field.value)));
        map.append(name, value.map_err(|_| invalid("header value"))?);
    }
    Ok(map)
}

/// Joins the lines of a value with spaces (RFC 9112, 5.2).
#[cold]
fn unfold(value: &[u8]) -> Vec<u8> {
    value.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii).collect::<Vec<_>>().join(&b' ')
}

/// Determines how the end of a body is marked (RFC 9112, 6.3).
fn framing(headers: &HeaderMap) -> io::Result<Expected> {
    let codings = || header_tokens(headers, &header::TRANSFER_ENCODING);
    // The client is not told about a transfer coding, so it could not undo one that the router leaves in place.
    let is_known = |coding: &str| coding.eq_ignore_ascii_case("chunked") || coding.eq_ignore_ascii_case("identity");
    match codings().next_back() {
        Some(_) if !codings().all(is_known) => Err(invalid("Transfer-Encoding")),
        Some(coding) if coding.eq_ignore_ascii_case("chunked") => Ok(Expected::ChunkSize),
        Some(_) => Ok(Expected::DataUntilClose),
        None => Ok(content_length(headers)?.map_or(Expected::DataUntilClose, Expected::Data)),
    }
}

/// Returns the declared length. It may be repeated, but only with the same value.
pub(super) fn content_length(headers: &HeaderMap) -> io::Result<Option<u64>> {
    header_tokens(headers, &header::CONTENT_LENGTH).try_fold(None, |earlier, text| {
        let length = text.parse().ok().filter(|length| !text.starts_with('+') && earlier.is_none_or(|earlier| earlier == *length));
        length.map(Some).ok_or_else(|| invalid("Content-Length"))
    })
}

#[cold]
fn invalid(part: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the replica's response has an invalid {part}"))
}

#[cfg(test)]
mod tests;
