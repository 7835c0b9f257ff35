//! Adapts the image store to gRPC: reads chunked uploads, and converts images, progress and errors
//! to their API types.

use std::collections::BTreeMap;
use std::io::{self, Read};

use bytes::{Buf as _, Bytes};
use cluster_api::pb::push_image_progress::Stage;
use cluster_api::status::code;
use cluster_api::{ApiError, ApiErrorKind, pb};
use cluster_image::{Image, ImageError, PullProgress, PushProgress, PushStage, PushedContent};
use tokio::sync::mpsc;
use tonic::Streaming;

/// The number of chunks buffered for a slow disk.
const CHANNEL_CAPACITY: usize = 16;
/// The number of push progress reports buffered for a slow client. Further reports are dropped.
pub(crate) const PUSH_PROGRESS_CAPACITY: usize = 256;

/// A blocking reader over a channel of chunks.
pub(crate) struct ChunkReader {
    incoming: mpsc::Receiver<io::Result<Bytes>>,
    current: Bytes,
}

impl ChunkReader {
    /// Creates a reader for the chunks that arrive on `incoming`.
    pub(crate) fn new(incoming: mpsc::Receiver<io::Result<Bytes>>) -> Self {
        Self { incoming, current: Bytes::new() }
    }
}

/// Returns a reader for the chunks of a streaming request, and a future that feeds it. The future
/// must be polled while the reader is in use.
pub(crate) fn receive<M: Send + 'static>(
    first: Vec<u8>,
    mut incoming: Streaming<M>,
    piece: fn(M) -> Vec<u8>,
) -> (ChunkReader, impl Future<Output = ()> + Send) {
    let (send, receive) = mpsc::channel(CHANNEL_CAPACITY);
    let feeding = async move {
        let mut next = Ok(Bytes::from(first));
        while send.send(next).await.is_ok() {
            next = match incoming.message().await {
                Ok(Some(message)) => Ok(Bytes::from(piece(message))),
                Ok(None) => return,
                Err(status) => Err(io::Error::other(status.message().to_owned())),
            };
        }
    };
    (ChunkReader::new(receive), feeding)
}

impl Read for ChunkReader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() {
            match self.incoming.blocking_recv() {
                Some(piece) => self.current = piece?,
                None => return Ok(0),
            }
        }
        let count = into.len().min(self.current.len());
        self.current.copy_to_slice(&mut into[..count]);
        Ok(count)
    }
}

/// Converts an image to its protobuf message.
pub(crate) fn image_to_proto(image: &Image) -> pb::Image {
    let created = image.created.as_deref().and_then(|text| {
        let time = time::OffsetDateTime::parse(text, &time::format_description::well_known::Rfc3339).ok()?;
        u64::try_from(time.unix_timestamp_nanos() / 1_000_000).ok()
    });
    pb::Image {
        id: image.id.clone(),
        names: image.names.clone(),
        digest: image.digest.clone(),
        created_ms: created.unwrap_or_default(),
        size: image.size,
    }
}

/// Splits `user:password`. Returns `None` if there is no colon, as in an empty string.
pub(crate) fn parse_credentials(text: &str) -> Option<(String, String)> {
    text.split_once(':').map(|(user, password)| (user.to_owned(), password.to_owned()))
}

/// The download progress of a pull, across all of its blobs.
#[derive(Debug, Default)]
pub(crate) struct Downloads {
    parts: BTreeMap<String, (u64, u64)>,
}

impl Downloads {
    /// Records a progress event, and returns the received bytes and the total bytes known so far.
    pub(crate) fn record(&mut self, step: PullProgress) -> (u64, u64) {
        match step {
            PullProgress::Downloading { digest, received, total } => {
                self.parts.insert(digest, (received, total));
            }
            PullProgress::Manifest | PullProgress::Present { .. } | PullProgress::Unpacking => {}
        }
        self.parts.values().fold((0, 0), |(done, total), (part, of)| (done + part, total + of))
    }
}

/// Converts the progress of a push to its protobuf message.
pub(crate) fn push_progress(step: PushProgress) -> pb::PushImageProgress {
    let stage = match step.stage {
        PushStage::Compressing => Stage::Compressing,
        PushStage::Uploading => Stage::Uploading,
        PushStage::Uploaded => Stage::Uploaded,
        PushStage::Present => Stage::Present,
    };
    pb::PushImageProgress { stage: stage.into(), digest: step.digest, done: step.done, total: step.total }
}

/// Returns the final message of a push.
pub(crate) fn push_result(pushed: PushedContent) -> pb::PushImageProgress {
    pb::PushImageProgress { stage: Stage::Done.into(), digest: pushed.digest, done: pushed.size, total: pushed.size }
}

/// Converts an image store error to an API error whose kind distinguishes user errors from registry
/// and disk failures.
pub(crate) fn to_api_error(error: &ImageError) -> ApiError {
    let kind = match error {
        ImageError::Io { .. } => ApiErrorKind::Internal,
        ImageError::Missing(_) | ImageError::NotFound { .. } => ApiErrorKind::NotFound,
        ImageError::NotAuthorized { .. } => ApiErrorKind::Denied,
        ImageError::Unreachable { .. } => ApiErrorKind::Unavailable,
        ImageError::Locked(_) | ImageError::InUse { .. } | ImageError::Platform { .. } | ImageError::Registry { .. } => {
            ApiErrorKind::Precondition
        }
        ImageError::Archive(_)
        | ImageError::Manifest { .. }
        | ImageError::Layer { .. }
        | ImageError::Digest { .. }
        | ImageError::Reference(_)
        | ImageError::Ambiguous(_) => ApiErrorKind::Invalid,
    };
    ApiError::new(kind, code::IMAGE, error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_are_concatenated_until_an_error() {
        let (send, receive) = mpsc::channel(4);
        for piece in [Ok(Bytes::from_static(b"ab")), Ok(Bytes::new()), Ok(Bytes::from_static(b"cde"))] {
            send.try_send(piece).unwrap();
        }
        let mut reader = ChunkReader::new(receive);
        let mut text = [0; 4];
        reader.read_exact(&mut text).unwrap();
        assert_eq!(&text, b"abcd");
        send.try_send(Err(io::Error::other("cut off"))).unwrap();
        assert_eq!(reader.read(&mut text).unwrap(), 1);
        assert!(reader.read(&mut text).is_err());
    }
}
