//! The blob store's directory layout and file operations. All functions block, so callers run them
//! on blocking threads.
//!
//! - `blobs/sha256/HEX`: complete blobs, by digest
//! - `promises/sha256-HEX`: a directory with the leases on one blob; see `lease.rs`
//! - `uploads/ID`: uploads from clients
//! - `arriving/N`: downloads from other nodes; emptied at startup
//! - `gone/N`: blobs that are being deleted; emptied at startup

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use cluster_oci::{Algorithm, Digest};

/// The free space reserve, which blobs may not use, is the disk size divided by this number, up to
/// [`MAX_RESERVE_BYTES`]. It is needed because a manager's Raft log may be on the same disk.
const RESERVE_DIVISOR: u64 = 50;
const MAX_RESERVE_BYTES: u64 = 512 << 20;
/// Disk space counts as low when the free space is less than the disk size divided by this number.
/// That threshold is capped at [`MAX_LOW_DISK_BYTES`].
const LOW_DISK_DIVISOR: u64 = 10;
const MAX_LOW_DISK_BYTES: u64 = 10 << 30;

/// Like [`RESERVE_DIVISOR`], for blobs that other nodes send.
const PEER_RESERVE_DIVISOR: u64 = 20;
const MAX_PEER_RESERVE_BYTES: u64 = 2 << 30;

/// The directory of a blob store.
pub(super) struct Disk {
    directory: PathBuf,
    /// Held while leasing or deleting a blob, so that a blob is never leased as it is being
    /// deleted.
    door: Mutex<()>,
    next: AtomicU64,
    /// Whether a write was rejected for lack of space.
    was_full: AtomicBool,
}

impl Disk {
    pub(super) fn open(directory: PathBuf) -> io::Result<Self> {
        for emptied in ["arriving", "gone"] {
            match fs::remove_dir_all(directory.join(emptied)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        for made in ["blobs/sha256", "blobs/sha512", "promises", "uploads", "arriving", "gone"] {
            DirBuilder::new().recursive(true).mode(0o700).create(directory.join(made))?;
        }
        Ok(Self { directory, door: Mutex::default(), next: AtomicU64::default(), was_full: AtomicBool::default() })
    }

    pub(super) fn blob(&self, digest: &Digest) -> PathBuf {
        self.directory.join("blobs").join(digest.algorithm().name()).join(digest.hex())
    }

    pub(super) fn leases_dir(&self) -> PathBuf {
        self.directory.join("promises")
    }

    pub(super) fn uploads(&self) -> PathBuf {
        self.directory.join("uploads")
    }

    /// Returns a new path for a download.
    pub(super) fn new_download_path(&self) -> PathBuf {
        self.directory.join("arriving").join(self.next.fetch_add(1, Ordering::Relaxed).to_string())
    }

    pub(super) fn lock_leases(&self) -> MutexGuard<'_, ()> {
        self.door.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Durably moves a written file into the store. The callback `promise` creates the blob's
    /// lease, and runs under the lease lock together with the move.
    pub(super) fn commit(&self, file: &File, path: &Path, digest: &Digest, promise: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        file.sync_all()?;
        let blob = self.blob(digest);
        {
            let _door = self.lock_leases();
            fs::rename(path, &blob)?;
            promise()?;
        }
        File::open(blob.parent().unwrap_or(&self.directory))?.sync_all()
    }

    /// Moves a blob out of the store and returns its new path, which the caller deletes later. The
    /// caller must hold the lease lock.
    pub(super) fn remove(&self, digest: &Digest) -> io::Result<PathBuf> {
        let gone = self.directory.join("gone").join(self.next.fetch_add(1, Ordering::Relaxed).to_string());
        fs::rename(self.blob(digest), &gone)?;
        Ok(gone)
    }

    /// Returns the digest and size of every blob.
    pub(super) fn blobs(&self) -> io::Result<Vec<(Digest, u64)>> {
        let mut found = Vec::new();
        for algorithm in Algorithm::ALL {
            for entry in fs::read_dir(self.directory.join("blobs").join(algorithm.name()))? {
                let entry = entry?;
                let digest = format!("{}:{}", algorithm.name(), entry.file_name().to_string_lossy()).parse();
                if let (Ok(digest), Ok(metadata)) = (digest, entry.metadata()) {
                    found.push((digest, metadata.len()));
                }
            }
        }
        Ok(found)
    }

    /// Returns whether another `bytes` can be written without using the reserve.
    pub(super) fn has_space(&self, bytes: u64) -> io::Result<bool> {
        let has_room = self.leaves_reserve(bytes, RESERVE_DIVISOR, MAX_RESERVE_BYTES)?;
        self.was_full.fetch_or(!has_room, Ordering::Relaxed);
        Ok(has_room)
    }

    /// Like [`Self::has_space`], with the larger reserve for blobs from other nodes.
    pub(super) fn has_space_for_peer(&self, bytes: u64) -> bool {
        self.leaves_reserve(bytes, PEER_RESERVE_DIVISOR, MAX_PEER_RESERVE_BYTES).unwrap_or_default()
    }

    /// Returns whether, after writing `bytes`, either 1/`part` of the disk or `enough` bytes would
    /// still be free.
    fn leaves_reserve(&self, bytes: u64, part: u64, enough: u64) -> io::Result<bool> {
        let disk = rustix::fs::statvfs(&self.directory)?;
        let reserve = (disk.f_blocks.saturating_mul(disk.f_frsize) / part).min(enough);
        Ok(disk.f_bavail.saturating_mul(disk.f_frsize) >= bytes.saturating_add(reserve))
    }

    /// Returns whether free space is below the threshold at which the image store removes unused
    /// images.
    pub(super) fn is_low(&self) -> bool {
        !self.leaves_reserve(0, LOW_DISK_DIVISOR, MAX_LOW_DISK_BYTES).unwrap_or(true)
    }

    /// Returns whether a write was rejected for lack of space since the last call.
    pub(super) fn was_full(&self) -> bool {
        self.was_full.swap(false, Ordering::Relaxed)
    }
}
