//! HTTP/2 flow control settings.
//!
//! Each stream has its own window, and the connection window is large enough for all of them. A
//! stream that is not being read therefore cannot block the others.

use tonic::transport::Endpoint;

/// The window of one stream.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
/// The window of a connection, which is the largest that HTTP/2 allows.
const CONNECTION_WINDOW_BYTES: u32 = (1 << 31) - 1;
/// The maximum frame size. A few large frames are cheaper than many small ones.
pub(crate) const MAX_FRAME_BYTES: u32 = 256 << 10;

/// Applies these settings to a client endpoint.
#[must_use]
pub fn with_large_windows(endpoint: Endpoint) -> Endpoint {
    endpoint
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_frame_size(MAX_FRAME_BYTES)
}
