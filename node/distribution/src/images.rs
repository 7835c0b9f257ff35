//! The host's images for the command line: an archive that arrives in pieces, and images as the wire has them.

use std::collections::BTreeMap;
use std::io::{self, Read};

use bytes::{Buf as _, Bytes};
use cluster_api::pb::push_image_progress::Stage;
use cluster_api::status::code;
use cluster_api::{ApiError, ApiErrorKind, pb};
use cluster_image::{Image, ImageError, PullProgress, PushProgress, PushStage, PushedContent};
use tokio::sync::mpsc;
use tonic::Streaming;

/// Pieces that may wait for a slow disk.
const WAITING: usize = 16;
/// Progress reports of a push that may wait for a slow client. Further ones are dropped.
pub(crate) const PUSH_REPORTS: usize = 256;

/// A stream of pieces as something to read from, on a thread that may block.
pub(crate) struct Pieces {
    incoming: mpsc::Receiver<io::Result<Bytes>>,
    current: Bytes,
}

impl Pieces {
    /// Reads what is sent into the other end of the channel.
    pub(crate) fn new(incoming: mpsc::Receiver<io::Result<Bytes>>) -> Self {
        Self { incoming, current: Bytes::new() }
    }
}

/// The pieces of a call, and what passes them on: that has to run while they are read.
pub(crate) fn receive<M: Send + 'static>(
    first: Vec<u8>,
    mut incoming: Streaming<M>,
    piece: fn(M) -> Vec<u8>,
) -> (Pieces, impl Future<Output = ()> + Send) {
    let (send, receive) = mpsc::channel(WAITING);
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
    (Pieces::new(receive), feeding)
}

impl Read for Pieces {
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

/// An image for the wire.
pub(crate) fn image(image: &Image) -> pb::Image {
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

/// `user:password` as two; none when it is empty.
pub(crate) fn credentials(text: &str) -> Option<(String, String)> {
    text.split_once(':').map(|(user, password)| (user.to_owned(), password.to_owned()))
}

/// How far a pull is, over all its parts.
#[derive(Debug, Default)]
pub(crate) struct Downloads {
    parts: BTreeMap<String, (u64, u64)>,
}

impl Downloads {
    /// Takes a step in; gives the bytes so far and in all, as far as they are known.
    pub(crate) fn take(&mut self, step: PullProgress) -> (u64, u64) {
        match step {
            PullProgress::Downloading { digest, received, total } => {
                self.parts.insert(digest, (received, total));
            }
            PullProgress::Manifest | PullProgress::Present { .. } | PullProgress::Unpacking => {}
        }
        self.parts.values().fold((0, 0), |(done, total), (part, of)| (done + part, total + of))
    }
}

/// The progress of a push, for the wire.
pub(crate) fn push_progress(step: PushProgress) -> pb::PushImageProgress {
    let stage = match step.stage {
        PushStage::Compressing => Stage::Compressing,
        PushStage::Uploading => Stage::Uploading,
        PushStage::Uploaded => Stage::Uploaded,
        PushStage::Present => Stage::Present,
    };
    pb::PushImageProgress { stage: stage.into(), digest: step.digest, done: step.done, total: step.total }
}

/// The last message of a push.
pub(crate) fn push_result(pushed: PushedContent) -> pb::PushImageProgress {
    pb::PushImageProgress { stage: Stage::Done.into(), digest: pushed.digest, done: pushed.size, total: pushed.size }
}

/// A refusal of the store, with its kind: what the user did wrong is told apart from what the registry or the disk did.
pub(crate) fn refusal(error: &ImageError) -> ApiError {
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
    fn pieces_are_read_as_one_and_an_error_ends_them() {
        let (send, receive) = mpsc::channel(4);
        for piece in [Ok(Bytes::from_static(b"ab")), Ok(Bytes::new()), Ok(Bytes::from_static(b"cde"))] {
            send.try_send(piece).unwrap();
        }
        let mut reader = Pieces::new(receive);
        let mut text = [0; 4];
        reader.read_exact(&mut text).unwrap();
        assert_eq!(&text, b"abcd");
        send.try_send(Err(io::Error::other("cut off"))).unwrap();
        assert_eq!(reader.read(&mut text).unwrap(), 1);
        assert!(reader.read(&mut text).is_err());
    }
}
