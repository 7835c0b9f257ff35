//! Serves the embedded bundle.

use std::io::Read as _;
use std::sync::OnceLock;

use axum::http::header::{ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_TYPE, HeaderMap};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use flate2::Compression;
use flate2::read::GzEncoder;

struct Asset {
    name: &'static str,
    media_type: &'static str,
    content: &'static [u8],
    compressed: OnceLock<Option<Vec<u8>>>,
}

macro_rules! asset {
    ($name:literal, $media_type:literal) => {
        Asset {
            name: $name,
            media_type: concat!($media_type, "; charset=utf-8"),
            content: include_bytes!(concat!("../../dashboard/dist/", $name)),
            compressed: OnceLock::new(),
        }
    };
}

static ASSETS: [Asset; 7] = [
    asset!("index.html", "text/html"),
    asset!("app.js", "text/javascript"),
    asset!("app.css", "text/css"),
    asset!("icon.svg", "image/svg+xml"),
    asset!("terminal.html", "text/html"),
    asset!("terminal.js", "text/javascript"),
    asset!("terminal.css", "text/css"),
];

pub(super) async fn get(uri: Uri, headers: HeaderMap) -> Response {
    let name = uri.path().strip_prefix('/').filter(|name| !name.is_empty()).unwrap_or("index.html");
    let Some(asset) = ASSETS.iter().find(|asset| asset.name == name) else { return StatusCode::NOT_FOUND.into_response() };
    let accepts_gzip = headers.get(ACCEPT_ENCODING).and_then(|value| value.to_str().ok()).is_some_and(|value| value.contains("gzip"));
    match asset.compressed.get_or_init(|| compress(asset.content)).as_deref().filter(|_| accepts_gzip) {
        Some(compressed) => ([(CONTENT_TYPE, asset.media_type), (CONTENT_ENCODING, "gzip")], compressed).into_response(),
        None => ([(CONTENT_TYPE, asset.media_type)], asset.content).into_response(),
    }
}

fn compress(content: &[u8]) -> Option<Vec<u8>> {
    let mut compressed = Vec::new();
    GzEncoder::new(content, Compression::default()).read_to_end(&mut compressed).ok().map(|_| compressed)
}
