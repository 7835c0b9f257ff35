//! Parses `Range` and `Content-Range` headers.

use std::ops::Range;

/// The part of a blob to send.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ByteRange {
    /// The whole blob, because the header is missing or unsupported.
    Whole,
    /// This range of bytes.
    Bytes(Range<u64>),
    /// The range is outside the blob.
    Unsatisfiable,
}

impl ByteRange {
    /// Parses a `Range` header for a blob of `size` bytes. A request for several ranges gets the
    /// whole blob.
    pub(crate) fn parse(header: Option<&str>, size: u64) -> Self {
        let Some((first, last)) = header.and_then(|text| text.strip_prefix("bytes=")).and_then(|range| range.trim().split_once('-')) else {
            return Self::Whole;
        };
        let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
        if !is_number(first) || !is_number(last) || (first.is_empty() && last.is_empty()) {
            return Self::Whole;
        }
        // A number that overflows is beyond the end of any blob.
        let number = |text: &str| text.parse().unwrap_or(u64::MAX);
        let range = match (first, last) {
            ("", last) => size.saturating_sub(number(last))..size,
            (first, "") => number(first)..size,
            (first, last) => number(first)..number(last).saturating_add(1).min(size),
        };
        if range.is_empty() { Self::Unsatisfiable } else { Self::Bytes(range) }
    }
}

/// Parses the `Content-Range` of an upload chunk into its offset and length.
pub(super) fn parse_content_range(header: &str) -> Option<(u64, u64)> {
    let range = header.trim().trim_start_matches("bytes").trim_start().trim_start_matches('=');
    let (first, last) = range.split('/').next()?.split_once('-')?;
    let (first, last): (u64, u64) = (first.trim().parse().ok()?, last.trim().parse().ok()?);
    Some((first, last.checked_sub(first)?.checked_add(1)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_clamped_to_the_blob_size_and_never_overflow() {
        let of = |header: &str| ByteRange::parse(Some(header), 2048);
        for (header, expected) in [("500-1499", 500..1500), ("500-", 500..2048), ("-500", 1548..2048), ("2000-5000", 2000..2048)] {
            assert_eq!(of(&format!("bytes={header}")), ByteRange::Bytes(expected), "{header}");
        }
        let huge = "9".repeat(40);
        assert_eq!(of(&format!("bytes=0-{huge}")), ByteRange::Bytes(0..2048));
        assert_eq!(of(&format!("bytes=-{huge}")), ByteRange::Bytes(0..2048));
        for header in ["500-0", "2048-", "5000-10000", "-0", &format!("{huge}-"), &format!("{huge}-{huge}")] {
            assert_eq!(of(&format!("bytes={header}")), ByteRange::Unsatisfiable, "{header}");
        }
        for header in ["bytes=-", "bytes=0-1,3-4", "bytes=a-b", "lines=1-2", "bytes=", "", "bytes=--1", "bytes=+1-2"] {
            assert_eq!(of(header), ByteRange::Whole, "{header}");
        }
        assert_eq!(ByteRange::parse(Some("bytes=0-"), 0), ByteRange::Unsatisfiable);
    }

    #[test]
    fn content_range_is_parsed_in_the_formats_that_clients_send() {
        assert_eq!(parse_content_range("0-1023"), Some((0, 1024)));
        assert_eq!(parse_content_range("bytes 1024-2047/*"), Some((1024, 1024)));
        for wrong in ["", "-", "5-4", "a-b", "0-18446744073709551615", "1"] {
            assert_eq!(parse_content_range(wrong), None, "{wrong}");
        }
    }
}
