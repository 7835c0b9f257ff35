//! Downloads of blobs with a known digest, from another node or an external registry. Any number of
//! readers can follow a download in progress.

use std::collections::HashMap;
use std::fs::{self, File};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use cluster_oci::Digest;
use cluster_types::time::Timestamp;
use futures::{Stream, StreamExt as _};
use tokio::sync::{Notify, watch};

use super::blob::Blob;
use super::disk::Disk;
use super::error::BlobStoreError;
use super::partial::PartialBlob;
use super::run_blocking;

/// The progress of a download.
#[derive(Debug, Clone, Default)]
pub(super) struct Progress {
    pub(super) written: u64,
    pub(super) end: Option<Result<(), BlobStoreError>>,
}

/// The downloads in progress.
#[derive(Default)]
pub(super) struct Downloads {
    all: Mutex<HashMap<Digest, Download>>,
    /// Notified when a download starts.
    pub(super) begun: Notify,
}

#[derive(Clone)]
struct Download {
    file: Arc<File>,
    size: u64,
    progress: watch::Sender<Progress>,
}

/// The exclusive right to download a blob. If it is dropped before the download completes, all
/// waiters receive an error.
struct DownloadGuard<'a> {
    arrivals: &'a Downloads,
    digest: &'a Digest,
    arrival: Download,
    path: PathBuf,
}

impl Downloads {
    pub(super) fn read(&self, digest: &Digest) -> Option<Blob> {
        let all = self.all();
        let arrival = all.get(digest)?;
        Some(Blob::new(Arc::clone(&arrival.file), arrival.size, Some(arrival.progress.subscribe())))
    }

    /// Stores a blob from a stream. If the blob is already being downloaded, waits for that
    /// download and takes over if it fails.
    pub(super) async fn receive<S, E>(
        &self,
        disk: &Arc<Disk>,
        (digest, size): (&Digest, u64),
        stream: S,
        now: Timestamp,
    ) -> Result<(), BlobStoreError>
    where
        S: Stream<Item = Result<Bytes, E>> + Send,
        E: std::fmt::Display,
    {
        let carrier = loop {
            let mut other = match self.start_or_join(disk, digest, size)? {
                Ok(carrier) => break carrier,
                Err(other) => other,
            };
            let end = other.wait_for(|progress| progress.end.is_some()).await.map(|progress| progress.end.clone());
            if let Ok(Some(Ok(()))) = end {
                return Ok(());
            }
        };
        let end = carrier.run(disk, stream, now).await;
        carrier.arrival.progress.send_modify(|progress| progress.end = Some(end.clone()));
        end
    }

    /// Registers a new download, or subscribes to the progress of the existing one.
    fn start_or_join<'a>(
        &'a self,
        disk: &Disk,
        digest: &'a Digest,
        size: u64,
    ) -> Result<Result<DownloadGuard<'a>, watch::Receiver<Progress>>, BlobStoreError> {
        let mut all = self.all();
        if let Some(arrival) = all.get(digest) {
            return Ok(Err(arrival.progress.subscribe()));
        }
        let path = disk.new_download_path();
        let file = File::options().read(true).write(true).create_new(true).open(&path).map_err(BlobStoreError::io("creating a file"))?;
        let arrival = Download { file: Arc::new(file), size, progress: watch::Sender::default() };
        all.insert(digest.clone(), arrival.clone());
        self.begun.notify_waiters();
        Ok(Ok(DownloadGuard { arrivals: self, digest, arrival, path }))
    }

    fn all(&self) -> MutexGuard<'_, HashMap<Digest, Download>> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl DownloadGuard<'_> {
    async fn run<S, E>(&self, disk: &Arc<Disk>, stream: S, now: Timestamp) -> Result<(), BlobStoreError>
    where
        S: Stream<Item = Result<Bytes, E>> + Send,
        E: std::fmt::Display,
    {
        let mut draft = PartialBlob::new(self.digest.algorithm());
        let mut stream = std::pin::pin!(stream);
        while let Some(piece) = stream.next().await {
            let piece = piece.map_err(|error| BlobStoreError::Source(error.to_string()))?;
            self.check_size(draft.length() + piece.len() as u64, |found, size| found <= size)?;
            draft = self.write(disk, draft, piece).await?;
            self.arrival.progress.send_modify(|progress| progress.written = draft.length());
        }
        self.check_size(draft.length(), |found, size| found == size)?;
        self.finish(disk, draft, now).await
    }

    fn check_size(&self, found: u64, fits: fn(u64, u64) -> bool) -> Result<(), BlobStoreError> {
        if fits(found, self.arrival.size) { Ok(()) } else { Err(BlobStoreError::Size { expected: self.arrival.size, found }) }
    }

    async fn write(&self, disk: &Arc<Disk>, mut draft: PartialBlob, piece: Bytes) -> Result<PartialBlob, BlobStoreError> {
        let (disk, file) = (Arc::clone(disk), Arc::clone(&self.arrival.file));
        run_blocking("storing a blob", move || draft.write(&file, &piece, &disk).map(|()| draft)).await
    }

    async fn finish(&self, disk: &Arc<Disk>, draft: PartialBlob, now: Timestamp) -> Result<(), BlobStoreError> {
        let (disk, file, path, expected) = (Arc::clone(disk), Arc::clone(&self.arrival.file), self.path.clone(), self.digest.clone());
        run_blocking("storing a blob", move || {
            let found = draft.digest(&file, &expected)?;
            if found != expected {
                return Ok(Err(BlobStoreError::Mismatch { expected, found }));
            }
            // Lease the blob without a repository, because the caller has not assigned it to one
            // yet.
            disk.commit(&file, &path, &expected, || disk.lease(&expected, "", now)).map(Ok)
        })
        .await?
    }
}

impl Drop for DownloadGuard<'_> {
    fn drop(&mut self) {
        self.arrival.progress.send_if_modified(|progress| {
            let broken = progress.end.is_none();
            progress.end.get_or_insert_with(|| Err(BlobStoreError::Source("the download was canceled".to_owned())));
            broken
        });
        // The file no longer exists if it was moved into the store.
        let _ = fs::remove_file(&self.path);
        self.arrivals.all().remove(self.digest);
    }
}
