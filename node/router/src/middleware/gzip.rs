//! Streaming gzip compression of responses. Output is flushed whenever the replica pauses, so a
//! page that is generated slowly arrives incrementally.

use std::io::Write as _;
use std::task::Poll;

use flate2::Compression;
use flate2::write::GzEncoder;
use http::{Response, header};
use http_body::{Body as _, Frame};

use crate::head::{EVENT_STREAM_TYPE, RequestHead, has_token, has_type, header_tokens, header_value};
use crate::incoming_body::FramePoll;
use crate::response_body::ResponseBody;

/// Smaller responses are not compressed, because they fit in one packet anyway.
const MIN_COMPRESS_BYTES: u64 = 1_024;
/// The content types of streams and of already compressed formats.
const EXCLUDED_CONTENT_TYPES: [&str; 11] = [
    EVENT_STREAM_TYPE,
    "application/grpc",
    "application/zip",
    "application/gzip",
    "video/",
    "audio/",
    "font/woff",
    "image/jpeg",
    "image/png",
    "image/webp",
    "image/avif",
];

/// Compresses one response body.
pub(crate) struct GzipCompressor {
    encoder: GzEncoder<Vec<u8>>,
    holds_back: bool,
    has_ended: bool,
}

impl GzipCompressor {
    /// Enables compression for a response if it is eligible and the client accepts gzip.
    pub(crate) fn apply(head: &RequestHead, response: &mut Response<ResponseBody>) {
        let headers = response.headers();
        let is_fixed = [header::CONTENT_ENCODING, header::CONTENT_RANGE, header::TRAILER].iter().any(|name| headers.contains_key(name));
        let is_small = response.body().size_hint().upper().is_some_and(|bytes| bytes < MIN_COMPRESS_BYTES);
        let is_part = response.status() == http::StatusCode::PARTIAL_CONTENT;
        if is_fixed
            || is_small
            || is_part
            || has_token(headers, &header::CACHE_CONTROL, "no-transform")
            || EXCLUDED_CONTENT_TYPES.iter().any(|it| has_type(headers, it))
        {
            return;
        }
        let headers = response.headers_mut();
        headers.append(header::VARY, header_value("Accept-Encoding"));
        if header_tokens(&head.parts.headers, &header::ACCEPT_ENCODING).any(accepts_gzip) {
            let weak = headers.remove(header::ETAG).and_then(|tag| Some(format!("W/{}", tag.to_str().ok()?.trim_start_matches("W/"))));
            headers.extend(weak.map(|weak| (header::ETAG, header_value(&weak))));
            headers.remove(header::CONTENT_LENGTH);
            headers.remove(header::ACCEPT_RANGES);
            headers.insert(header::CONTENT_ENCODING, header_value("gzip"));
            let encoder = GzEncoder::new(Vec::new(), Compression::new(3));
            response.body_mut().packer = Some(Box::new(Self { encoder, holds_back: false, has_ended: false }));
        }
    }

    pub(crate) fn poll(&mut self, mut source: impl FnMut() -> FramePoll) -> FramePoll {
        while self.encoder.get_ref().is_empty() && !self.has_ended {
            let polled = source()?;
            let held_back = std::mem::replace(&mut self.holds_back, polled.is_ready());
            self.has_ended = matches!(polled, Poll::Ready(None));
            // Writing to a `Vec` cannot fail.
            let _ = match polled {
                Poll::Ready(Some(frame)) => self.encoder.write_all(&frame.into_data().unwrap_or_default()),
                Poll::Ready(None) => self.encoder.try_finish(),
                Poll::Pending if held_back => self.encoder.flush(),
                Poll::Pending => return Poll::Pending,
            };
        }
        Poll::Ready(
            Some(std::mem::take(self.encoder.get_mut())).filter(|packed| !packed.is_empty()).map(|packed| Ok(Frame::data(packed.into()))),
        )
    }
}

fn accepts_gzip(word: &str) -> bool {
    let (coding, weight) = word.split_once(';').unwrap_or((word, ""));
    coding.trim().eq_ignore_ascii_case("gzip") && weight.trim().trim_start_matches("q=").parse() != Ok(0.0)
}
