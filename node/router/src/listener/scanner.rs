//! Follows the HTTP/1 requests of a connection on their way to hyper, without I/O, to learn two things
//! that hyper hides.
//!
//! One is whether a request has both `Content-Length` and `Transfer-Encoding`. hyper drops the first,
//! but a load balancer in front of the router may have used it to find the end of the request. The
//! other is a target with bytes that hyper refuses and other proxies forward, such as a double quote.
//! hyper sees an underscore in their place.
//!
//! No byte is added or removed, and only request lines are changed, so hyper alone decides where a
//! request ends. A request that the two read differently is rejected.

use std::collections::VecDeque;

use http::{Request, Uri};
use http_body::Body;

/// hyper refuses a longer line too.
const MAX_LINE_BYTES: usize = 64 << 10;
/// The number of fields at which a head is long. By default, hyper has room for 100.
const LONG_HEAD_FIELDS: usize = 90;

/// The state of one connection.
#[derive(Default)]
pub struct RequestScanner {
    expected: Expected,
    /// The start of the current line as the client sent it, if the line is split or was changed.
    line: Vec<u8>,
    current: ScannedHead,
    /// The complete heads that hyper has yet to deliver.
    complete: VecDeque<ScannedHead>,
    /// The number of unanswered upgrade requests. What follows one may belong to another protocol.
    upgrades: usize,
    long_heads: LongHeads,
}

/// What the scanner does within a long head. Room for one makes hyper allocate 64 KB for every
/// request, so a connection gets that room only when it needs it.
#[derive(Default, Clone, Copy, PartialEq, Eq)]
enum LongHeads {
    #[default]
    Read,
    Pause,
    /// The scanner reads nothing until hyper has more room.
    Paused,
    /// The same, and hyper has asked for the rest of the head.
    Requested,
}

#[derive(Default, Clone, Copy, PartialEq, Eq)]
enum Expected {
    #[default]
    RequestLine,
    Field,
    Data(u64),
    ChunkSize,
    ChunkData(u64),
    ChunkEnd,
    Trailer,
    /// The input is malformed, or no longer HTTP.
    Nothing,
}

/// What is known about a request's head.
#[derive(Default)]
pub struct ScannedHead {
    /// The request line, if it was changed.
    original: Option<Box<[u8]>>,
    is_changed: bool,
    fields: usize,
    length: Option<u64>,
    is_chunked: bool,
    is_upgrade: bool,
}

/// An extension of a request whose query had to be percent-encoded. It holds the query as it was sent.
#[derive(Clone)]
pub(crate) struct RawQuery(pub(crate) Box<[u8]>);

impl RequestScanner {
    /// Creates a scanner that pauses within the first long head.
    #[must_use]
    pub fn pausing() -> Self {
        Self { long_heads: LongHeads::Pause, ..Self::default() }
    }

    /// Records that hyper wants more input, and returns whether it must wait because of a pause.
    pub fn blocks_read(&mut self) -> bool {
        if self.long_heads == LongHeads::Paused {
            self.long_heads = LongHeads::Requested;
        }
        self.long_heads == LongHeads::Requested
    }

    /// Ends a pause that has blocked a read, and returns whether there was one.
    pub fn resume(&mut self) -> bool {
        let is_due = self.long_heads == LongHeads::Requested;
        if is_due {
            self.long_heads = LongHeads::Read;
        }
        is_due
    }

    /// Returns whether hyper needs room for a long head.
    #[must_use]
    pub fn reads_long_heads(&self) -> bool {
        self.long_heads == LongHeads::Read
    }

    /// Reads the next bytes from the client, and replaces those of a request line that hyper would refuse.
    /// Returns how many bytes at the end it has left unread, because it has paused within a long head.
    pub fn scan(&mut self, mut bytes: &mut [u8]) -> usize {
        while !bytes.is_empty() && self.long_heads != LongHeads::Paused {
            let count = match &mut self.expected {
                Expected::Nothing => return 0,
                Expected::Data(left) | Expected::ChunkData(left) => {
                    let count = usize::try_from(*left).unwrap_or(usize::MAX).min(bytes.len());
                    *left -= count as u64;
                    count
                }
                _ => {
                    let count = memchr::memchr(b'\n', bytes).map_or(bytes.len(), |end| end + 1);
                    self.scan_line(&mut bytes[..count]);
                    count
                }
            };
            bytes = &mut bytes[count..];
            match self.expected {
                Expected::Data(0) => self.expected = Expected::RequestLine,
                Expected::ChunkData(0) => self.expected = Expected::ChunkEnd,
                _ => {}
            }
        }
        bytes.len()
    }

    /// Reads a line or a part of one.
    fn scan_line(&mut self, piece: &mut [u8]) {
        let may_change = self.expected == Expected::RequestLine && self.upgrades == 0;
        let must_change = may_change && (!piece.ends_with(b".1\r\n") || piece.iter().copied().any(is_refused));
        if self.line.is_empty() && !must_change && piece.ends_with(b"\n") {
            self.expected = self.after_line(piece);
            return;
        }
        self.line.extend_from_slice(piece);
        if must_change {
            self.replace_refused(piece);
        }
        if self.line.len() > MAX_LINE_BYTES {
            self.stop();
        } else if piece.ends_with(b"\n") {
            let line = std::mem::take(&mut self.line);
            self.expected = self.after_line(&line);
        }
    }

    /// Changes the piece of a request line that has just been added to `line`.
    fn replace_refused(&mut self, piece: &mut [u8]) {
        let start = self.line.len() - piece.len();
        let after_method = memchr::memchr(b' ', &self.line).unwrap_or(self.line.len());
        for (offset, byte) in piece.iter_mut().enumerate().skip(after_method.saturating_sub(start)) {
            if is_refused(*byte) {
                (*byte, self.current.is_changed) = (b'_', true);
            } else if matches!(byte, b'2'..=b'9') && self.line[..start + offset].ends_with(b" HTTP/1.") {
                // A later minor version is treated as the latest known one (RFC 9110, 2.5).
                *byte = b'1';
            }
        }
    }

    /// Returns what follows a whole line. As in hyper, only the lines of a head may lack the carriage return.
    fn after_line(&mut self, line: &[u8]) -> Expected {
        let is_empty = matches!(line, b"\r\n" | b"\n");
        match self.expected {
            Expected::RequestLine if is_empty => Expected::RequestLine,
            Expected::RequestLine => {
                self.current.original = self.current.is_changed.then(|| line.into());
                Expected::Field
            }
            Expected::Field if is_empty => {
                let head = std::mem::take(&mut self.current);
                let body = if head.is_chunked { Expected::ChunkSize } else { Expected::Data(head.length.unwrap_or(0)) };
                self.upgrades += usize::from(head.is_upgrade);
                self.complete.push_back(head);
                body
            }
            Expected::Field => {
                self.current.read_field(line);
                self.current.fields += 1;
                if self.current.fields == LONG_HEAD_FIELDS && self.long_heads == LongHeads::Pause {
                    self.long_heads = LongHeads::Paused;
                }
                Expected::Field
            }
            _ if !line.ends_with(b"\r\n") => Expected::Nothing,
            Expected::ChunkSize => match number(&line[..line.iter().take_while(|byte| byte.is_ascii_hexdigit()).count()], 16) {
                Some(0) => Expected::Trailer,
                size => size.map_or(Expected::Nothing, Expected::ChunkData),
            },
            Expected::ChunkEnd if is_empty => Expected::ChunkSize,
            Expected::Trailer if is_empty => Expected::RequestLine,
            Expected::Trailer => Expected::Trailer,
            _ => Expected::Nothing,
        }
    }

    /// Returns the head of the request that hyper has just delivered. There is none after malformed input.
    pub fn next_head(&mut self) -> Option<ScannedHead> {
        let head = self.complete.pop_front();
        // One request is usual, so the room for a burst of them is given back.
        if self.complete.is_empty() && self.complete.capacity() > 4 {
            self.complete = VecDeque::new();
        }
        head
    }

    /// Records that an upgrade request has got an ordinary response.
    pub fn decline_upgrade(&mut self) {
        self.upgrades = self.upgrades.saturating_sub(1);
    }

    /// Stops reading the connection.
    pub fn stop(&mut self) {
        (self.expected, self.line) = (Expected::Nothing, Vec::new());
    }

    /// Returns whether every byte so far belongs to a request that hyper has delivered.
    #[must_use]
    pub fn is_between_requests(&self) -> bool {
        self.expected == Expected::RequestLine && self.line.is_empty() && self.complete.is_empty()
    }

    /// Returns whether the next byte belongs to a request's body.
    #[must_use]
    pub fn is_in_body(&self) -> bool {
        !matches!(self.expected, Expected::RequestLine | Expected::Field | Expected::Nothing)
    }

    /// Returns whether a request's head has begun and is incomplete.
    #[must_use]
    pub fn is_in_head(&self) -> bool {
        self.expected == Expected::Field || (self.expected == Expected::RequestLine && !self.line.is_empty())
    }
}

impl ScannedHead {
    /// An invalid length counts as one that hyper never reports.
    fn read_field(&mut self, line: &[u8]) {
        let value = |name: &[u8]| line.split_at_checked(name.len()).filter(|(start, _)| start.eq_ignore_ascii_case(name)).map(|it| it.1);
        match line[0].to_ascii_lowercase() {
            b'c' => self.length = value(b"content-length:").map(|text| number(text.trim_ascii(), 10).unwrap_or(u64::MAX)).or(self.length),
            b't' => self.is_chunked |= value(b"transfer-encoding:").is_some(),
            b'u' => self.is_upgrade |= value(b"upgrade:").is_some(),
            _ => {}
        }
    }

    /// Returns whether the request asks for another protocol.
    #[must_use]
    pub fn is_upgrade(&self) -> bool {
        self.is_upgrade
    }

    /// Checks that hyper has read the same length, and gives the request its real target.
    ///
    /// # Errors
    /// Says why the request must be rejected.
    pub fn apply<B: Body>(self, request: &mut Request<B>) -> Result<(), &'static str> {
        if self.is_chunked && self.length.is_some() {
            return Err("the request has both Content-Length and Transfer-Encoding headers");
        }
        if request.body().size_hint().exact() != (!self.is_chunked).then(|| self.length.unwrap_or(0)) {
            return Err(Self::UNKNOWN);
        }
        let Some(line) = self.original else { return Ok(()) };
        let mut words = line.split(|byte| *byte == b' ');
        let target = words.next().filter(|method| *method == request.method().as_str().as_bytes()).and(words.next());
        let target = target.ok_or("invalid request method")?;
        if let Ok(uri) = Uri::try_from(target) {
            *request.uri_mut() = uri;
            return Ok(());
        }
        *request.uri_mut() = percent_encode(target).try_into().map_err(|_| "invalid request target")?;
        let query = target.split(|byte| *byte == b'#').next().and_then(|rest| rest.splitn(2, |byte| *byte == b'?').nth(1));
        if let Some(query) = query {
            request.extensions_mut().insert(RawQuery(query.into()));
        }
        Ok(())
    }

    /// The reason to reject a request that has no scanned head.
    pub const UNKNOWN: &str = "the start or the length of the request is ambiguous";
}

/// Returns whether hyper may refuse a byte in a target that other proxies accept.
fn is_refused(byte: u8) -> bool {
    matches!(byte, b'"' | b'<' | b'>' | b'`' | 0x80..)
}

/// Encodes the bytes that hyper may refuse.
pub(crate) fn percent_encode(text: &[u8]) -> String {
    text.iter().map(|byte| if is_refused(*byte) { format!("%{byte:02X}") } else { char::from(*byte).to_string() }).collect()
}

fn number(digits: &[u8], radix: u32) -> Option<u64> {
    u64::from_str_radix(str::from_utf8(digits).ok()?, radix).ok()
}
