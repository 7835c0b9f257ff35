//! Docker's stream multiplexing format, which carries stdout and stderr on one connection when
//! there is no terminal.

use bytes::{BufMut as _, Bytes, BytesMut};

use super::Version;

/// Encodes output as a frame, or leaves it unframed if there is a terminal.
pub(crate) fn output(has_terminal: bool, is_stderr: bool, bytes: &[u8]) -> Bytes {
    let mut frame = BytesMut::with_capacity(8 + bytes.len());
    if !has_terminal {
        frame.put_slice(&[1 + u8::from(is_stderr), 0, 0, 0]);
        frame.put_u32(u32::try_from(bytes.len()).unwrap_or(u32::MAX));
    }
    frame.put_slice(bytes);
    frame.freeze()
}

/// Returns the media type of an output stream.
pub(crate) fn media_type(has_terminal: bool, version: Version) -> &'static str {
    if has_terminal || version < Version(42) { "application/vnd.docker.raw-stream" } else { "application/vnd.docker.multiplexed-stream" }
}
