//! Builds the responses for blobs and manifests: full, partial, or headers only.

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use cluster_oci::Digest;
use http::request::Parts;
use http::{HeaderName, StatusCode, header};
use serde_json::Value;

use super::range::ByteRange;
use crate::blob_store::Blob;

/// The header that contains the content's digest.
pub(crate) const DIGEST_HEADER: HeaderName = HeaderName::from_static("docker-content-digest");

/// The media type of raw bytes.
pub(crate) const OCTET_STREAM: &str = "application/octet-stream";

/// Returns a JSON response.
pub(super) fn json(value: &Value) -> Response {
    ([(header::CONTENT_TYPE, "application/json")], value.to_string()).into_response()
}

/// Returns the response to a HEAD request.
pub(crate) fn head_response(size: u64, digest: &Digest, media_type: &str) -> Response {
    let length = [(header::CONTENT_LENGTH, size.to_string())];
    (headers(digest, media_type), length, Body::empty()).into_response()
}

/// Returns the response to a GET or HEAD request, honoring the `Range` header.
pub(crate) fn blob_response(request: &Parts, blob: Blob, digest: &Digest, media_type: &str) -> Response {
    let size = blob.size();
    if request.method == http::Method::HEAD {
        return head_response(size, digest, media_type);
    }
    let headers = headers(digest, media_type);
    let length = |length: u64| [(header::CONTENT_LENGTH, length.to_string())];
    let range = request.headers.get(header::RANGE).and_then(|range| range.to_str().ok());
    match ByteRange::parse(range, size) {
        ByteRange::Whole => (headers, length(size), Body::from_stream(blob.read(0..size))).into_response(),
        ByteRange::Bytes(range) => {
            let place = [(header::CONTENT_RANGE, format!("bytes {}-{}/{size}", range.start, range.end - 1))];
            let length = length(range.end - range.start);
            (StatusCode::PARTIAL_CONTENT, headers, length, place, Body::from_stream(blob.read(range))).into_response()
        }
        ByteRange::Unsatisfiable => {
            (StatusCode::RANGE_NOT_SATISFIABLE, [(header::CONTENT_RANGE, format!("bytes */{size}"))]).into_response()
        }
    }
}

fn headers(digest: &Digest, media_type: &str) -> [(HeaderName, String); 3] {
    [(header::ACCEPT_RANGES, "bytes".to_owned()), (header::CONTENT_TYPE, media_type.to_owned()), (DIGEST_HEADER, digest.to_string())]
}
