//! Reads a blob that is either complete or still being downloaded.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use bytes::Bytes;
use futures::Stream;
use futures::stream::try_unfold;
use tokio::sync::watch;

use super::download::Progress;
use super::error::BlobStoreError;
use super::run_blocking;

/// The size of each read.
const CHUNK_BYTES: u64 = 128 << 10;

/// An open blob. It remains readable even if it is deleted from the store.
pub struct Blob {
    file: Arc<File>,
    size: u64,
    arriving: Option<watch::Receiver<Progress>>,
}

impl Blob {
    pub(super) fn new(file: Arc<File>, size: u64, arriving: Option<watch::Receiver<Progress>>) -> Self {
        Self { file, size, arriving }
    }

    /// Returns the size of the complete blob in bytes.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Returns whether the blob is still being downloaded.
    #[must_use]
    pub fn is_downloading(&self) -> bool {
        self.arriving.as_ref().is_some_and(|arriving| !matches!(arriving.borrow().end, Some(Ok(()))))
    }

    /// Streams a range of the blob. During a download, the last byte is withheld until the digest
    /// is verified, so a reader that receives the whole range has valid content.
    pub fn read(self, range: Range<u64>) -> impl Stream<Item = Result<Bytes, BlobStoreError>> + Send + 'static {
        let (at, end) = (range.start, range.end.min(self.size));
        try_unfold((self, at), move |(mut blob, at)| async move {
            if at >= end {
                return Ok(None);
            }
            let there = blob.wait(at, end).await?;
            let piece = blob.read_chunk(at..there.min(at + CHUNK_BYTES)).await?;
            let next = at + piece.len() as u64;
            Ok(Some((piece, (blob, next))))
        })
    }

    /// Waits until data beyond `at` is available, and returns the end of the readable range.
    async fn wait(&mut self, at: u64, end: u64) -> Result<u64, BlobStoreError> {
        let Some(arriving) = &mut self.arriving else { return Ok(end) };
        let readable = |progress: &Progress| progress.written.min(end - 1);
        let waited = arriving.wait_for(|progress| progress.end.is_some() || readable(progress) > at).await;
        let progress = waited.map_err(|_| BlobStoreError::Source("the download was canceled".to_owned()))?.clone();
        match progress.end {
            None => Ok(readable(&progress)),
            Some(Err(error)) => Err(error),
            Some(Ok(())) => {
                self.arriving = None;
                Ok(end)
            }
        }
    }

    async fn read_chunk(&self, range: Range<u64>) -> Result<Bytes, BlobStoreError> {
        let file = Arc::clone(&self.file);
        run_blocking("reading a blob", move || {
            let mut piece = vec![0; usize::try_from(range.end - range.start).unwrap_or_default()];
            file.read_exact_at(&mut piece, range.start)?;
            Ok(piece.into())
        })
        .await
    }
}
