//! The framing of the protocol between the leader and a backup process.

use std::io::{self, Read};

use bytes::{BufMut as _, Bytes};
use cluster_api::pb;
use cluster_api::pb::backup_frame::Item;
use prost::Message as _;
use tokio::io::{AsyncRead, AsyncReadExt as _};

/// The largest frame, which is also the largest file that can be sent in a request.
pub const MAX_FRAME_BYTES: usize = 64 << 20;

/// The most storage requests that a process may have in flight.
pub const MAX_PENDING_REQUESTS: usize = 8;

/// Encodes a frame with its length.
#[must_use]
pub fn encode(item: Item) -> Vec<u8> {
    let frame = pb::BackupFrame { item: Some(item) };
    let length = frame.encoded_len();
    let mut bytes = Vec::with_capacity(length + 4);
    bytes.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
    // The vector grows as needed, so encoding cannot fail.
    let _ = frame.encode(&mut bytes);
    bytes
}

/// Reads a frame.
///
/// # Errors
/// The stream ends or fails, or the frame is too large or malformed.
pub async fn read(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Item> {
    let mut body = buffer(stream.read_u32().await?)?;
    stream.read_exact(&mut body).await?;
    decode(body)
}

/// Reads a frame from a blocking stream.
///
/// # Errors
/// As for [`read`].
pub fn read_blocking(stream: &mut impl Read) -> io::Result<Item> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut body = buffer(u32::from_be_bytes(length))?;
    stream.read_exact(&mut body)?;
    decode(body)
}

fn buffer(length: u32) -> io::Result<Vec<u8>> {
    let too_large =
        || io::Error::new(io::ErrorKind::InvalidData, format!("a frame of {length} bytes exceeds the limit of {MAX_FRAME_BYTES}"));
    usize::try_from(length).ok().filter(|length| *length <= MAX_FRAME_BYTES).map(|length| vec![0; length]).ok_or_else(too_large)
}

fn decode(body: Vec<u8>) -> io::Result<Item> {
    let item = pb::BackupFrame::decode(Bytes::from(body))?.item;
    item.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "a frame is from a newer version of cluster"))
}
