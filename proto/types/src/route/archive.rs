//! The format of the archive of requests. Each line has one request, or the number of requests that were
//! left out. Its fields are separated by tabs, and a reader ignores fields that a later version appends.

use std::fmt::{Display, Write as _};

/// The numbers at the start of a line. A search decides by them, without parsing the rest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LineHead {
    /// A request.
    Request {
        /// The status of the response.
        status: u16,
        /// The time until the response ended, in microseconds.
        duration_us: u64,
    },
    /// This number of requests is missing, because they arrived faster than they could be archived.
    Missed(u64),
}

/// The fields that follow the head of a request's line, in their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "these are the fields of the access log")]
pub enum Field {
    Method,
    Host,
    Path,
    Id,
    Client,
    Replica,
    Revision,
    FirstByteUs,
    Bytes,
    Tries,
}

/// Appends a line. `texts` are the fields that a client controls, and `others` are the remaining ones.
pub fn write_line<'t>(out: &mut String, at_ms: u64, head: LineHead, texts: impl Iterator<Item = &'t str>, others: &[&dyn Display]) {
    let (status, amount) = match head {
        LineHead::Request { status, duration_us } => (status, duration_us),
        LineHead::Missed(count) => (0, count),
    };
    // Writing to a string cannot fail.
    let _ = write!(out, "{at_ms}\t{status}\t{amount}");
    for text in texts {
        out.push('\t');
        if text.bytes().any(|byte| byte < b' ') { out.push_str(&text.replace(|c| c < ' ', " ")) } else { out.push_str(text) }
    }
    for other in others {
        let _ = write!(out, "\t{other}");
    }
    out.push('\n');
}

/// Returns the time at which a line's request ended, its head, and its other fields.
#[inline]
#[must_use]
pub fn parse_line(line: &str) -> Option<(u64, LineHead, &str)> {
    let mut fields = line.strip_suffix('\n')?.splitn(4, '\t');
    let (at_ms, status, amount) = (fields.next()?.parse().ok()?, fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
    let head = if status == 0 { LineHead::Missed(amount) } else { LineHead::Request { status, duration_us: amount } };
    Some((at_ms, head, fields.next().unwrap_or_default()))
}

impl Field {
    /// Returns this field from those that [`parse_line`] has left.
    #[inline]
    #[must_use]
    pub fn of(self, fields: &str) -> &str {
        fields.split('\t').nth(self as usize).unwrap_or_default()
    }
}
