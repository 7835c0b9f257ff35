//! Unpacks files that a client uploads, on a blocking thread, into a temporary directory in the
//! image store.

use std::io::{self, Read};
use std::path::Path;

use bytes::Bytes;
use cluster_image::TempTree;
use futures::stream::BoxStream;
use tokio::io::AsyncReadExt as _;
use tokio::runtime::Handle;
use tokio_util::io::StreamReader;

use super::image_error;
use crate::engine::Engine;
use crate::wire::ApiError;

/// The maximum total size of the files in one tar.
const MAX_UNPACKED_BYTES: u64 = 128 << 30;

/// A stream of uploaded chunks.
pub(super) type ByteStream = BoxStream<'static, io::Result<Bytes>>;

/// Adapts a stream to [`Read`] for use on a blocking thread.
pub(super) struct BlockingReader(StreamReader<ByteStream, Bytes>, Handle);

impl Read for BlockingReader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.1.block_on(self.0.read(into))
    }
}

/// Runs `work` on a blocking thread with a reader for the stream.
pub(super) async fn read_blocking<T: Send + 'static>(
    pieces: ByteStream,
    work: impl FnOnce(BlockingReader) -> io::Result<T> + Send + 'static,
) -> Result<T, ApiError> {
    let upload = BlockingReader(StreamReader::new(pieces), Handle::current());
    let done = cluster_async::spawn_blocking(move || work(upload)).await.map_err(ApiError::internal)?;
    done.map_err(|error| ApiError::bad_request(format!("failed to unpack the uploaded files: {error}")))
}

/// The unpacked files of a tar. They are deleted when this value is dropped.
pub(super) struct UnpackedUpload {
    directory: std::path::PathBuf,
    workshop: Option<TempTree>,
}

impl UnpackedUpload {
    /// Creates an empty directory.
    pub(super) fn empty(engine: &Engine) -> Result<Self, ApiError> {
        let workshop = engine.image_store()?.build_dir().map_err(image_error)?;
        let directory = workshop.path().join("files");
        std::fs::create_dir(&directory).map_err(ApiError::internal)?;
        Ok(Self { directory, workshop: Some(workshop) })
    }

    /// Unpacks a tar, which may be compressed. No entry can escape the directory.
    pub(super) async fn from_tar(engine: &Engine, tar: ByteStream) -> Result<Self, ApiError> {
        let files = Self::empty(engine)?;
        read_blocking(tar, |tar| {
            cluster_archive::unpack_into(cluster_image::uncompressed(tar)?, &files.directory, None, MAX_UNPACKED_BYTES).map(|()| files)
        })
        .await
    }

    pub(super) fn path(&self) -> &Path {
        &self.directory
    }
}

impl Drop for UnpackedUpload {
    /// Deletes the files on a blocking thread, because there may be many.
    fn drop(&mut self) {
        if let (Some(workshop), Ok(runtime)) = (self.workshop.take(), Handle::try_current()) {
            runtime.spawn_blocking(move || drop(workshop));
        }
    }
}
