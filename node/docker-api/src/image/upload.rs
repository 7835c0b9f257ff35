//! Unpacks files that a client uploads, on a blocking thread, into a temporary directory in the
//! image store.

use std::io::{self, Read};
use std::path::Path;

use bytes::Bytes;
use futures::stream::BoxStream;
use tempfile::TempDir;
use tokio::io::AsyncReadExt as _;
use tokio::runtime::Handle;
use tokio_util::io::StreamReader;

use super::refusal;
use crate::engine::Engine;
use crate::wire::Fault;

/// The maximum total size of the files in one tar.
const ROOM: u64 = 128 << 30;

/// A stream of uploaded chunks.
pub(super) type Pieces = BoxStream<'static, io::Result<Bytes>>;

/// Adapts a stream to [`Read`] for use on a blocking thread.
pub(super) struct Upload(StreamReader<Pieces, Bytes>, Handle);

impl Read for Upload {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.1.block_on(self.0.read(into))
    }
}

/// Runs `work` on a blocking thread with a reader for the stream.
pub(super) async fn read<T: Send + 'static>(
    pieces: Pieces,
    work: impl FnOnce(Upload) -> io::Result<T> + Send + 'static,
) -> Result<T, Fault> {
    let upload = Upload(StreamReader::new(pieces), Handle::current());
    let done = tokio::task::spawn_blocking(move || work(upload)).await.map_err(Fault::failed)?;
    done.map_err(|error| Fault::bad(format!("failed to unpack the uploaded files: {error}")))
}

/// The unpacked files of a tar. They are deleted when this value is dropped.
pub(super) struct Unpacked {
    folder: std::path::PathBuf,
    workshop: Option<TempDir>,
}

impl Unpacked {
    /// Creates an empty directory.
    pub(super) fn empty(engine: &Engine) -> Result<Self, Fault> {
        let workshop = engine.images.store()?.workshop().map_err(refusal)?;
        let folder = workshop.path().join("files");
        std::fs::create_dir(&folder).map_err(Fault::failed)?;
        Ok(Self { folder, workshop: Some(workshop) })
    }

    /// Unpacks a tar, which may be compressed. No entry can escape the directory.
    pub(super) async fn of(engine: &Engine, tar: Pieces) -> Result<Self, Fault> {
        let files = Self::empty(engine)?;
        read(tar, |tar| cluster_archive::unpack_into(cluster_image::uncompressed(tar)?, &files.folder, None, ROOM).map(|()| files)).await
    }

    pub(super) fn path(&self) -> &Path {
        &self.folder
    }
}

impl Drop for Unpacked {
    /// Deletes the files on a blocking thread, because there may be many.
    fn drop(&mut self) {
        if let (Some(workshop), Ok(runtime)) = (self.workshop.take(), Handle::try_current()) {
            runtime.spawn_blocking(move || drop(workshop));
        }
    }
}
