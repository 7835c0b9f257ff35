//! A node's content-addressed store for layers, configurations and manifests, which are kept
//! exactly as they were received.
//!
//! The store has no notion of images or tags. The caller specifies which blobs are still referenced
//! (`collect_garbage`), and leased blobs are kept as well. A blob only becomes visible once it is
//! complete and synced, except to readers that follow a download in progress. Acknowledged data
//! survives a kill at any point.

mod blob;
mod disk;
mod download;
mod error;
mod lease;
mod partial;
mod uploads;

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use cluster_oci::Digest;
use cluster_types::time::Timestamp;
use futures::Stream;

pub use blob::Blob;
use disk::Disk;
use download::Downloads;
pub use error::BlobStoreError;
pub use lease::LEASE_DURATION;
use uploads::Uploads;

/// The blobs, leases and uploads in one directory.
pub struct BlobStore {
    disk: Arc<Disk>,
    arrivals: Downloads,
    uploads: Uploads,
}

/// The result of a garbage collection.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct GcStats {
    /// The number of deleted blobs.
    pub blobs: usize,
    /// Their total size in bytes.
    pub bytes: u64,
}

impl BlobStore {
    /// Opens the store, creating its directory if necessary. Only one process may have it open at a
    /// time.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn open(directory: impl Into<PathBuf>) -> Result<Self, BlobStoreError> {
        let open = BlobStoreError::io("opening the blob store");
        let disk = Arc::new(Disk::open(directory.into()).map_err(&open)?);
        let uploads = Uploads::open(Arc::clone(&disk)).map_err(&open)?;
        Ok(Self { disk, arrivals: Downloads::default(), uploads })
    }

    /// Opens a blob for reading, if it is stored or being downloaded.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub async fn read(&self, digest: &Digest) -> Result<Option<Blob>, BlobStoreError> {
        if let Some(arriving) = self.arrivals.read(digest) {
            return Ok(Some(arriving));
        }
        let path = self.disk.blob(digest);
        run_blocking("opening a blob", move || match File::open(path) {
            Ok(file) => file.metadata().map(|metadata| Some(Blob::new(Arc::new(file), metadata.len(), None))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        })
        .await
    }

    /// Stores a blob whose digest and size are known in advance, and leases it for an hour. It can
    /// be read while it is being received. Returns once it is synced to disk. If the same blob is
    /// already being downloaded, waits for that download and leaves `stream` unread.
    ///
    /// # Errors
    /// Fails if the content does not match, the stream fails, or the disk is full or fails. The
    /// partial blob is deleted.
    pub async fn receive<S, E>(&self, digest: &Digest, size: u64, stream: S, now: Timestamp) -> Result<(), BlobStoreError>
    where
        S: Stream<Item = Result<Bytes, E>> + Send,
        E: std::fmt::Display,
    {
        if self.add_lease(digest, "", now, false).await? {
            return Ok(());
        }
        self.arrivals.receive(&self.disk, (digest, size), stream, now).await
    }

    /// Runs [`BlobStore::receive`] in the background and returns as soon as the blob can be read.
    ///
    /// # Errors
    /// Fails if the download fails before that.
    pub async fn receive_in_background<S, E>(
        self: &Arc<Self>,
        digest: &Digest,
        size: u64,
        stream: S,
        now: Timestamp,
    ) -> Result<(), BlobStoreError>
    where
        S: Stream<Item = Result<Bytes, E>> + Send + 'static,
        E: std::fmt::Display + Send + 'static,
    {
        let (blob_store, wanted) = (Arc::clone(self), digest.clone());
        let mut receiving = cluster_async::spawn(async move { blob_store.receive(&wanted, size, stream, now).await });
        loop {
            let begun = self.arrivals.begun.notified();
            if self.read(digest).await?.is_some() {
                return Ok(());
            }
            tokio::select! {
                received = &mut receiving => return received.unwrap_or_else(|error| Err(BlobStoreError::Source(error.to_string()))),
                () = begun => {}
            }
        }
    }

    /// Moves a file that is known to have this digest into the store, and leases it for an hour. A
    /// file on another file system is copied. This function blocks.
    ///
    /// # Errors
    /// Fails on a disk error, or if there is no space for the copy.
    pub fn adopt(&self, path: &Path, digest: &Digest, now: Timestamp) -> Result<(), BlobStoreError> {
        let keep = |path: &Path| self.disk.commit(&File::open(path)?, path, digest, || self.disk.lease(digest, "", now));
        let kept = keep(path).or_else(|error| {
            if error.kind() != io::ErrorKind::CrossesDevices {
                return Err(error);
            }
            if !self.disk.has_space(fs::metadata(path)?.len())? {
                return Err(io::ErrorKind::StorageFull.into());
            }
            let copy = self.disk.new_download_path();
            fs::copy(path, &copy).and_then(|_| keep(&copy)).inspect_err(|_| drop(fs::remove_file(&copy)))
        });
        kept.map_err(BlobStoreError::io("importing a blob"))
    }

    /// Leases a blob to a repository for an hour. Returns whether the blob is stored or being
    /// downloaded.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub async fn lease(&self, digest: &Digest, repository: &str, now: Timestamp) -> Result<bool, BlobStoreError> {
        self.add_lease(digest, repository, now, self.arrivals.read(digest).is_some()).await
    }

    async fn add_lease(&self, digest: &Digest, repository: &str, now: Timestamp, is_arriving: bool) -> Result<bool, BlobStoreError> {
        let (disk, digest, repository) = (Arc::clone(&self.disk), digest.clone(), repository.to_owned());
        run_blocking("leasing a blob", move || {
            let _door = disk.lock_leases();
            let is_here = is_arriving || disk.blob(&digest).try_exists()?;
            Ok(is_here && disk.lease(&digest, &repository, now).map(|()| true)?)
        })
        .await
    }

    /// Returns whether this repository has an unexpired lease on the blob.
    pub fn is_leased_to(&self, digest: &Digest, repository: &str, now: Timestamp) -> bool {
        self.disk.is_leased_to(digest, repository, now)
    }

    /// Returns whether the blob has any unexpired lease.
    pub fn is_leased(&self, digest: &Digest, now: Timestamp) -> bool {
        !self.disk.leaseholders(digest, now).is_empty()
    }

    /// Returns the repositories that have a lease on the blob.
    pub fn leaseholders(&self, digest: &Digest, now: Timestamp) -> Vec<String> {
        self.disk.leaseholders(digest, now).into_iter().filter(|repository| !repository.is_empty()).collect()
    }

    /// Releases a lease. Returns whether it existed.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn release(&self, digest: &Digest, repository: &str) -> Result<bool, BlobStoreError> {
        self.disk.release_lease(digest, repository).map_err(BlobStoreError::io("releasing a blob lease"))
    }

    /// Returns whether the disk is nearly full, so that unneeded blobs should be deleted.
    pub fn is_disk_low(&self) -> bool {
        self.disk.is_low()
    }

    /// Returns whether there is space for `bytes` from another node. A larger reserve applies, so
    /// that a compromised node cannot fill every disk.
    pub fn has_space_for_peer(&self, bytes: u64) -> bool {
        self.disk.has_space_for_peer(bytes)
    }

    /// Returns whether there is space for another `bytes`.
    #[must_use]
    pub fn has_space(&self, bytes: u64) -> bool {
        self.disk.has_space(bytes).unwrap_or(true)
    }

    /// Returns the digest and size of every complete blob.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub async fn list_blobs(&self) -> Result<Vec<(Digest, u64)>, BlobStoreError> {
        let disk = Arc::clone(&self.disk);
        run_blocking("listing blobs", move || disk.blobs()).await
    }

    /// Deletes blobs that are neither needed nor leased, abandoned uploads (after a day, or sooner
    /// if the disk is full) and expired leases. This function blocks.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn collect_garbage(&self, needed: impl Fn(&Digest) -> bool, now: Timestamp) -> Result<GcStats, BlobStoreError> {
        self.uploads.remove_expired(now);
        let mut collected = GcStats::default();
        for (digest, size) in self.disk.blobs().map_err(BlobStoreError::io("listing blobs"))? {
            if !needed(&digest) && self.delete(&digest, now).map_err(BlobStoreError::io("deleting a blob"))? {
                collected.blobs += 1;
                collected.bytes += size;
            }
        }
        let _door = self.disk.lock_leases();
        self.disk.remove_expired_leases(now).map_err(BlobStoreError::io("removing expired blob leases"))?;
        Ok(collected)
    }

    /// Deletes a blob unless it is leased. Returns whether it was deleted.
    fn delete(&self, digest: &Digest, now: Timestamp) -> io::Result<bool> {
        let gone = {
            let _door = self.disk.lock_leases();
            if !self.disk.leaseholders(digest, now).is_empty() {
                return Ok(false);
            }
            match self.disk.remove(digest) {
                // A concurrent garbage collection has already deleted it.
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
                gone => gone?,
            }
        };
        fs::remove_file(gone).map(|()| true)
    }

    /// Starts an upload for a client and returns the upload ID.
    ///
    /// # Errors
    /// Fails if there are too many uploads in total or for this client, or if the disk is full or
    /// fails.
    pub fn start_upload(&self, client: &str, now: Timestamp) -> Result<String, BlobStoreError> {
        self.uploads.begin(client, now)
    }

    /// Returns the offset at which an upload continues.
    ///
    /// # Errors
    /// Fails if the upload does not exist.
    pub fn upload_offset(&self, upload: &str) -> Result<u64, BlobStoreError> {
        self.uploads.offset(upload)
    }

    /// Appends a stream to an upload and returns the new length. If the stream fails, the data
    /// received so far is kept.
    ///
    /// # Errors
    /// Fails if `at` is not the current offset, the stream fails, or the disk is full or fails.
    pub async fn append<S, E>(&self, upload: &str, at: Option<u64>, stream: S) -> Result<u64, BlobStoreError>
    where
        S: Stream<Item = Result<Bytes, E>> + Send,
        E: std::fmt::Display,
    {
        self.uploads.append(upload, at, stream).await
    }

    /// Completes an upload, leases the blob to a repository, and returns its size.
    ///
    /// # Errors
    /// Fails on a disk error, or if the digest does not match, in which case the upload is deleted.
    pub async fn finish_upload(&self, upload: &str, digest: &Digest, repository: &str, now: Timestamp) -> Result<u64, BlobStoreError> {
        self.uploads.finish(upload, digest, repository, now).await
    }

    /// Cancels an upload.
    ///
    /// # Errors
    /// Fails if the upload does not exist.
    pub fn cancel_upload(&self, upload: &str) -> Result<(), BlobStoreError> {
        self.uploads.cancel(upload)
    }
}

/// Runs blocking disk I/O outside the async worker threads.
async fn run_blocking<T: Send + 'static>(
    what: &'static str,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, BlobStoreError> {
    let done = cluster_async::spawn_blocking(work).await;
    done.unwrap_or_else(|error| Err(io::Error::other(error))).map_err(BlobStoreError::io(what))
}
