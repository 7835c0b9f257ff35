//! The store's directory layout and its atomic file operations.
//!
//! `blobs/sha256/HEX` contains blobs by digest, `layers/HEX` unpacked layers and `tmp/` work in
//! progress. The other files are `index.json`, `cache.json` and `lock`. Every file name is either a
//! validated digest or generated here.

use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use cluster_oci::Digest;
use rustix::fs::FlockOperation;
use tempfile::{NamedTempFile, TempPath};

use super::unsynced;
use crate::error::ImageError;
use crate::remove_tree::{TempTree, remove_tree};

/// The directory of an open store.
#[derive(Debug)]
pub(crate) struct Disk {
    root: PathBuf,
    /// The lock file, which stays locked as long as the store is open.
    lock: File,
}

impl Disk {
    /// Creates any missing directories, takes the lock and empties `tmp`.
    pub(crate) fn open(root: &Path) -> Result<Self, ImageError> {
        let failed = |error: io::Error| ImageError::io(format!("failed to open the image store {}", root.display()), error);
        for dir in ["", "blobs", "blobs/sha256", "layers", "tmp"] {
            let dir = root.join(dir);
            DirBuilder::new().recursive(true).mode(0o700).create(&dir).map_err(failed)?;
            fs::set_permissions(&dir, Permissions::from_mode(0o700)).map_err(failed)?;
        }
        let lock = OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(root.join("lock")).map_err(failed)?;
        match rustix::fs::flock(&lock, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => {}
            Err(rustix::io::Errno::WOULDBLOCK) => return Err(ImageError::Locked(root.display().to_string())),
            Err(error) => return Err(failed(error.into())),
        }
        let disk = Self { root: fs::canonicalize(root).map_err(failed)?, lock };
        disk.empty_tmp().map_err(failed)?;
        Ok(disk)
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    fn tmp(&self) -> PathBuf {
        self.root.join("tmp")
    }

    pub(crate) fn blob(&self, digest: &Digest) -> PathBuf {
        self.root.join("blobs/sha256").join(digest.hex())
    }

    pub(crate) fn layer(&self, key: &Digest) -> PathBuf {
        self.root.join("layers").join(key.hex())
    }

    /// Creates a temporary file for content that has not been verified yet. It is deleted when
    /// dropped.
    pub(crate) fn temp_file(&self) -> Result<NamedTempFile, ImageError> {
        NamedTempFile::new_in(self.tmp()).map_err(|error| ImageError::io("failed to create a temporary file in the image store", error))
    }

    /// Creates a temporary directory that is deleted when dropped.
    pub(crate) fn temp_dir(&self) -> Result<TempTree, ImageError> {
        TempTree::new_in(&self.tmp()).map_err(|error| ImageError::io("failed to create a temporary directory in the image store", error))
    }

    /// Moves a temporary file into the store. The caller must have verified its digest.
    pub(crate) fn move_blob(&self, path: &Path, digest: &Digest) -> Result<(), ImageError> {
        let place = self.blob(digest);
        if place.exists() {
            return Ok(());
        }
        fs::rename(path, &place).map_err(|error| ImageError::io(format!("failed to store {digest}"), error))
    }

    /// Hard-links a staged file into the store. Several images in an archive may share the file.
    pub(crate) fn link_blob(&self, path: &Path, digest: &Digest) -> Result<(), ImageError> {
        match fs::hard_link(path, self.blob(digest)) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(ImageError::io(format!("failed to store {digest}"), error)),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Stores a small blob and returns its digest.
    pub(crate) fn put(&self, bytes: &[u8]) -> Result<Digest, ImageError> {
        let digest = Digest::sha256(bytes);
        let mut file = self.temp_file()?;
        file.write_all(bytes).map_err(|error| ImageError::io(format!("failed to store {digest}"), error))?;
        self.move_blob(file.path(), &digest)?;
        Ok(digest)
    }

    /// Reads a small blob and verifies its digest.
    pub(crate) fn get(&self, digest: &Digest, limit: u64) -> Result<Vec<u8>, ImageError> {
        let failed = |error| ImageError::io(format!("failed to read {digest} from the image store"), error);
        let mut bytes = Vec::new();
        File::open(self.blob(digest)).map_err(failed)?.take(limit + 1).read_to_end(&mut bytes).map_err(failed)?;
        let found = Digest::sha256(&bytes);
        if found != *digest {
            return Err(ImageError::Digest { what: "stored content".to_owned(), expected: digest.to_string(), found: found.to_string() });
        }
        Ok(bytes)
    }

    /// Syncs the whole file system, which is cheaper than syncing thousands of files individually.
    pub(crate) fn flush(&self) -> Result<(), ImageError> {
        rustix::fs::syncfs(&self.lock).map_err(|error| ImageError::io("failed to sync the image store", error))
    }

    /// Syncs the given files and directories, and the store directories that contain them.
    pub(crate) fn flush_each(&self, paths: &[PathBuf]) -> Result<(), ImageError> {
        let places = [self.root.join("layers"), self.root.join("blobs/sha256")];
        let flushed = paths.iter().chain(&places).try_for_each(|path| unsynced::flush(path));
        flushed.map_err(|error| ImageError::io("failed to sync new files in the image store", error))
    }

    /// Atomically replaces the index or cache file. After a crash, the file has either the old or
    /// the new content.
    pub(crate) fn replace(&self, place: &Path, bytes: &[u8]) -> Result<(), ImageError> {
        let failed = |error| ImageError::io(format!("failed to write {}", place.display()), error);
        let mut file = self.temp_file()?;
        file.write_all(bytes).and_then(|()| file.as_file().sync_all()).map_err(failed)?;
        file.persist(place).map_err(|error| failed(error.error))?;
        File::open(&self.root).and_then(|root| root.sync_all()).map_err(failed)
    }

    pub(crate) fn index(&self) -> PathBuf {
        self.root.join("index.json")
    }

    /// Returns the path of the build cache file.
    pub(crate) fn cache(&self) -> PathBuf {
        self.root.join("cache.json")
    }

    /// Moves a blob out of the store into a temporary file that is deleted when dropped.
    pub(crate) fn detach_blob(&self, digest: &Digest) -> Option<TempPath> {
        let place = self.temp_file().ok()?.into_temp_path();
        match fs::rename(self.blob(digest), &place) {
            Ok(()) => return Some(place),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => tracing::warn!(%error, %digest, "failed to remove an unused blob"),
        }
        None
    }

    /// Records that an image was just used. The time is stored as the modification time of its
    /// manifest file, which survives a restart and avoids rewriting the index.
    pub(crate) fn touch(&self, manifest: &Digest) {
        let touched = File::options().write(true).open(self.blob(manifest)).and_then(|file| file.set_modified(SystemTime::now()));
        touched.unwrap_or_else(|error| tracing::debug!(%error, %manifest, "failed to record when an image was last used"));
    }

    /// Returns when an image was last used or added.
    pub(crate) fn last_used(&self, manifest: &Digest) -> SystemTime {
        fs::metadata(self.blob(manifest)).and_then(|file| file.modified()).unwrap_or(SystemTime::UNIX_EPOCH)
    }

    /// Returns the free and total size of the file system in bytes.
    pub(crate) fn space(&self) -> io::Result<(u64, u64)> {
        let found = rustix::fs::fstatvfs(&self.lock)?;
        Ok((found.f_bavail.saturating_mul(found.f_frsize), found.f_blocks.saturating_mul(found.f_frsize)))
    }

    /// Moves a path into `trash`. Deleting a large layer is slow, but moving it is fast.
    pub(crate) fn discard(&self, path: &Path, trash: &TempTree) -> Result<(), ImageError> {
        // Include the parent directory in the name, because an uncompressed blob and its unpacked
        // layer have the same digest.
        let name = path.strip_prefix(&self.root).unwrap_or(path).to_string_lossy().replace('/', "-");
        match fs::rename(path, trash.path().join(name)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(ImageError::io(format!("failed to remove {}", path.display()), error))
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Lists the digests in a directory of the store. Entries with other names were not created by
    /// the store and are ignored.
    pub(crate) fn entries(&self, directory: &str) -> Result<Vec<Digest>, ImageError> {
        let failed = |error| ImageError::io(format!("failed to list {directory} in the image store"), error);
        let mut found = Vec::new();
        for entry in fs::read_dir(self.root.join(directory)).map_err(failed)? {
            let name = entry.map_err(failed)?.file_name();
            found.extend(name.to_str().and_then(|hex| Digest::parse_sha256(&format!("sha256:{hex}")).ok()));
        }
        Ok(found)
    }

    fn empty_tmp(&self) -> io::Result<()> {
        for entry in fs::read_dir(self.tmp())? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                remove_tree(&entry.path())?;
            } else {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }
}
