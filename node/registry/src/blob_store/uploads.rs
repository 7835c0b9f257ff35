//! Resumable blob uploads from clients, in one or more chunks, with the digest given at the end. An
//! upload survives dropped connections and daemon restarts, and expires after a day of inactivity.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use cluster_oci::{Algorithm, Digest};
use cluster_types::time::Timestamp;
use futures::{Stream, StreamExt as _};
use tokio::sync::OwnedMutexGuard;
use tokio::time::timeout;

use super::disk::Disk;
use super::error::BlobStoreError;
use super::partial::PartialBlob;
use super::run_blocking;

/// The maximum number of concurrent uploads. At the limit, idle uploads are evicted.
const MAX_UPLOADS: usize = 4096;
/// The maximum number of concurrent uploads of one client.
const MAX_UPLOADS_PER_CLIENT: usize = MAX_UPLOADS / 4;
/// The number of idle uploads that are evicted at once.
const EVICTION_BATCH_SIZE: usize = MAX_UPLOADS / 16;
/// An upload that receives no data for this long is idle and may be evicted.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10 * 60);
/// An upload that receives no data for this long is always removed.
const EXPIRY_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);
/// How long a request waits for another request that is writing to the same upload. The other
/// request is usually on the client's previous connection, which has not been detected as broken
/// yet.
const LOCK_TIMEOUT: Duration = Duration::from_secs(5);

/// The length and hash of an upload's file. `None` after a restart or an error, in which case the
/// file is hashed again.
type UploadState = Arc<tokio::sync::Mutex<Option<PartialBlob>>>;

/// The uploads in progress.
pub(super) struct Uploads {
    disk: Arc<Disk>,
    all: Mutex<HashMap<String, UploadState>>,
    /// The earliest time at which an existing upload can become idle. Until then, eviction is
    /// skipped, which avoids scanning all uploads for every rejected request.
    busy_until: Mutex<Timestamp>,
}

/// Exclusive write access to an upload. The writer is moved to the blocking thread for each write,
/// so the lock stays held until the write ends even if the request is canceled.
struct UploadWriter {
    path: PathBuf,
    file: File,
    known: OwnedMutexGuard<Option<PartialBlob>>,
}

/// Unregisters an upload when dropped, even if the request that finishes it is canceled.
struct UnregisterGuard<'a> {
    uploads: &'a Uploads,
    name: &'a str,
}

impl Uploads {
    pub(super) fn open(disk: Arc<Disk>) -> io::Result<Self> {
        let entries = fs::read_dir(disk.uploads())?;
        let all = entries.map(|entry| Ok((entry?.file_name().to_string_lossy().into_owned(), UploadState::default())));
        let all = all.collect::<io::Result<_>>()?;
        Ok(Self { disk, all: Mutex::new(all), busy_until: Mutex::new(Timestamp(0)) })
    }

    /// Starts an upload and returns its ID, which is unguessable and starts with a hash that
    /// identifies the client.
    pub(super) fn begin(&self, client: &str, now: Timestamp) -> Result<String, BlobStoreError> {
        let mark = format!("{:.8}", Digest::of(Algorithm::Sha256, client.as_bytes()).hex());
        let has_place = self.has_capacity(&mark) || (self.evict_idle(now) && self.has_capacity(&mark));
        if !has_place {
            return Err(BlobStoreError::TooManyUploads);
        }
        let name = format!("{mark}{:032x}", rand::random::<u128>());
        File::create_new(self.path(&name)).map_err(BlobStoreError::io("starting an upload"))?;
        self.all().insert(name.clone(), UploadState::default());
        Ok(name)
    }

    fn has_capacity(&self, mark: &str) -> bool {
        let all = self.all();
        // Skip counting the client's uploads while the total is small.
        all.len() < MAX_UPLOADS_PER_CLIENT
            || (all.len() < MAX_UPLOADS && all.keys().filter(|name| name.starts_with(mark)).count() < MAX_UPLOADS_PER_CLIENT)
    }

    /// Returns the offset at which an upload continues.
    pub(super) fn offset(&self, name: &str) -> Result<u64, BlobStoreError> {
        self.find(name)?;
        fs::metadata(self.path(name)).map(|metadata| metadata.len()).map_err(|_| BlobStoreError::UnknownUpload)
    }

    /// Appends a stream, checking the offset `at` if given, and returns the new length. If the
    /// stream fails, the data received so far is kept.
    pub(super) async fn append<S, E>(&self, name: &str, at: Option<u64>, stream: S) -> Result<u64, BlobStoreError>
    where
        S: Stream<Item = Result<Bytes, E>> + Send,
        E: std::fmt::Display,
    {
        let mut turn = self.lock_writer(name).await?;
        if let Some(at) = at.filter(|at| *at != turn.length()) {
            tracing::debug!(upload = name, at, goes_on = turn.length(), "received an upload chunk out of order");
            return Err(BlobStoreError::Offset { at: turn.length() });
        }
        let mut stream = std::pin::pin!(stream);
        while let Some(piece) = stream.next().await {
            let piece = piece.map_err(|error| BlobStoreError::Source(error.to_string()))?;
            let disk = Arc::clone(&self.disk);
            let written = run_blocking("storing an upload", move || turn.write(&piece, &disk).map(|()| turn)).await;
            if let Err(BlobStoreError::Full) = written {
                self.cancel(name)?;
            }
            turn = written?;
        }
        Ok(turn.length())
    }

    /// Turns an upload into a blob that is leased to a repository, and returns its size. The upload
    /// is deleted if its digest does not match.
    pub(super) async fn finish(&self, name: &str, expected: &Digest, repository: &str, now: Timestamp) -> Result<u64, BlobStoreError> {
        let turn = self.lock_writer(name).await?;
        let _leaving = UnregisterGuard { uploads: self, name };
        let (disk, expected, repository, size) = (Arc::clone(&self.disk), expected.clone(), repository.to_owned(), turn.length());
        let finished = run_blocking("finishing an upload", move || turn.finish(&disk, expected, &repository, now)).await;
        finished.map_err(|error| self.classify_error(name, error))?.map(|()| size)
    }

    /// Cancels an upload and deletes its file.
    pub(super) fn cancel(&self, name: &str) -> Result<(), BlobStoreError> {
        self.all().remove(name).ok_or(BlobStoreError::UnknownUpload)?;
        fs::remove_file(self.path(name)).map_err(BlobStoreError::io("canceling an upload"))
    }

    /// Removes uploads that have been inactive for a day, or for a few minutes if the disk has been
    /// full.
    pub(super) fn remove_expired(&self, now: Timestamp) {
        let timeout = if self.disk.was_full() { IDLE_TIMEOUT } else { EXPIRY_TIMEOUT };
        for (name, touched) in self.last_writes() {
            if now.since(touched) > timeout {
                let _ = self.cancel(&name);
            }
        }
    }

    /// Evicts a batch of the longest-idle uploads. Returns whether any were evicted.
    fn evict_idle(&self, now: Timestamp) -> bool {
        let mut busy_until = self.busy_until.lock().unwrap_or_else(PoisonError::into_inner);
        if now < *busy_until {
            return false;
        }
        let mut all = self.last_writes();
        all.sort_unstable_by_key(|(_, touched)| *touched);
        let left = all.iter().take(EVICTION_BATCH_SIZE).take_while(|(_, touched)| now.since(*touched) > IDLE_TIMEOUT);
        let removed = left.filter(|(name, _)| self.cancel(name).is_ok()).count();
        if removed == 0 {
            *busy_until = all.first().map_or(now, |(_, touched)| touched.plus(IDLE_TIMEOUT));
        }
        removed > 0
    }

    /// Returns each upload with the time of its last write.
    fn last_writes(&self) -> Vec<(String, Timestamp)> {
        let names: Vec<String> = self.all().keys().cloned().collect();
        let touched = |name: &str| fs::metadata(self.path(name)).ok()?.modified().ok()?.duration_since(SystemTime::UNIX_EPOCH).ok();
        names.into_iter().filter_map(|name| touched(&name).map(|at| (name, Timestamp::from_unix(at)))).collect()
    }

    async fn lock_writer(&self, name: &str) -> Result<UploadWriter, BlobStoreError> {
        let known = timeout(LOCK_TIMEOUT, self.find(name)?.lock_owned()).await.map_err(|_| BlobStoreError::Busy)?;
        let path = self.path(name);
        let turn = run_blocking("opening an upload", move || UploadWriter::begin(path, known)).await;
        turn.map_err(|error| self.classify_error(name, error))
    }

    /// Reports a failure that was caused by a concurrent cancellation as an unknown upload rather
    /// than a disk error.
    fn classify_error(&self, name: &str, error: BlobStoreError) -> BlobStoreError {
        if self.find(name).is_err() { BlobStoreError::UnknownUpload } else { error }
    }

    fn find(&self, name: &str) -> Result<UploadState, BlobStoreError> {
        self.all().get(name).cloned().ok_or(BlobStoreError::UnknownUpload)
    }

    /// Returns an upload's path. `name` must be a registered ID, because only those are safe file
    /// names.
    fn path(&self, name: &str) -> PathBuf {
        self.disk.uploads().join(name)
    }

    fn all(&self) -> MutexGuard<'_, HashMap<String, UploadState>> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl UploadWriter {
    fn begin(path: PathBuf, mut known: OwnedMutexGuard<Option<PartialBlob>>) -> io::Result<Self> {
        let file = File::options().read(true).write(true).open(&path)?;
        if known.is_none() {
            *known = Some(PartialBlob::from_file(Algorithm::Sha256, &file)?);
        }
        Ok(Self { path, file, known })
    }

    fn length(&self) -> u64 {
        self.known.as_ref().map_or(0, PartialBlob::length)
    }

    fn write(&mut self, piece: &[u8], disk: &Disk) -> io::Result<()> {
        let Some(mut draft) = self.known.take() else { return Err(io::Error::other("an earlier write failed")) };
        draft.write(&self.file, piece, disk)?;
        *self.known = Some(draft);
        Ok(())
    }

    fn finish(self, disk: &Disk, expected: Digest, repository: &str, now: Timestamp) -> io::Result<Result<(), BlobStoreError>> {
        let kept = self.commit(disk, expected, repository, now);
        // The file no longer exists if it was moved into the store.
        let _ = fs::remove_file(&self.path);
        kept
    }

    fn commit(&self, disk: &Disk, expected: Digest, repository: &str, now: Timestamp) -> io::Result<Result<(), BlobStoreError>> {
        let Some(draft) = &*self.known else { return Err(io::Error::other("an earlier write failed")) };
        let found = draft.digest(&self.file, &expected)?;
        if found != expected {
            return Ok(Err(BlobStoreError::Mismatch { expected, found }));
        }
        disk.commit(&self.file, &self.path, &expected, || disk.lease(&expected, repository, now)).map(Ok)
    }
}

impl Drop for UnregisterGuard<'_> {
    fn drop(&mut self) {
        self.uploads.all().remove(self.name);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_client_that_disconnects_while_finishing_leaves_no_stale_upload() {
        let directory = tempfile::tempdir().unwrap();
        let uploads = Uploads::open(Arc::new(Disk::open(directory.path().to_owned()).unwrap())).unwrap();
        let digest = Digest::of(Algorithm::Sha256, b"right");
        for (content, polls) in (0..8).flat_map(|polls| [("right", polls), ("wrong", polls)]) {
            let name = uploads.begin("", Timestamp(0)).unwrap();
            uploads.append(&name, None, futures::stream::iter([Ok::<_, String>(content.into())])).await.unwrap();
            let mut finished = Box::pin(uploads.finish(&name, &digest, "app", Timestamp(0)));
            for _ in 0..polls {
                if futures::poll!(&mut finished).is_ready() {
                    break;
                }
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            drop(finished);
            let agree = async {
                while uploads.path(&name).exists() != uploads.all().contains_key(&name) {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
            };
            assert!(timeout(Duration::from_secs(20), agree).await.is_ok(), "{content}, {polls}");
        }
    }
}
