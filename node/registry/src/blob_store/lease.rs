//! Leases, which protect a blob from garbage collection for an hour. When the registry reports that
//! it has a blob, a client skips uploading the blob and later pushes a manifest that references it.
//! Deleting the blob in between would break the image.
//!
//! A lease belongs to a repository. A blob that no manifest references yet is visible only in the
//! repositories that have leased it. Each lease is a file, so that it survives a daemon restart.
//! The file name is a hash of the repository name, the content is the repository name, and the
//! modification time is the expiry.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use cluster_oci::{Algorithm, Digest};
use cluster_types::time::Timestamp;

use super::disk::Disk;

/// The duration of a lease.
pub const LEASE_DURATION: Duration = Duration::from_secs(60 * 60);
/// A lease with more than this time remaining is not renewed.
const RENEWAL_THRESHOLD: Duration = Duration::from_secs(50 * 60);

impl Disk {
    /// Leases a blob to a repository. The caller must hold the lease lock and have checked that the
    /// blob exists.
    pub(super) fn lease(&self, digest: &Digest, repository: &str, now: Timestamp) -> io::Result<()> {
        let path = self.lease_path(digest, repository);
        if expiry(&path).is_some_and(|end| end > now.plus(RENEWAL_THRESHOLD)) {
            return Ok(());
        }
        fs::create_dir_all(self.lease_dir(digest))?;
        let mut file = File::options().write(true).create(true).truncate(false).open(path)?;
        if file.metadata()?.len() == 0 {
            file.write_all(repository.as_bytes())?;
        }
        file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_millis(now.plus(LEASE_DURATION).0))
    }

    /// Returns whether the repository has an unexpired lease on the blob.
    pub(super) fn is_leased_to(&self, digest: &Digest, repository: &str, now: Timestamp) -> bool {
        expiry(&self.lease_path(digest, repository)).is_some_and(|end| end > now)
    }

    /// Returns the repositories that have an unexpired lease on the blob.
    pub(super) fn leaseholders(&self, digest: &Digest, now: Timestamp) -> Vec<String> {
        let given = fs::read_dir(self.lease_dir(digest)).into_iter().flatten().flatten().map(|entry| entry.path());
        given.filter(|path| expiry(path).is_some_and(|end| end > now)).filter_map(|path| fs::read_to_string(path).ok()).collect()
    }

    /// Releases a lease. Returns whether it existed.
    pub(super) fn release_lease(&self, digest: &Digest, repository: &str) -> io::Result<bool> {
        let _door = self.lock_leases();
        match fs::remove_file(self.lease_path(digest, repository)) {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Removes expired leases. The caller must hold the lease lock.
    pub(super) fn remove_expired_leases(&self, now: Timestamp) -> io::Result<()> {
        for digest in fs::read_dir(self.leases_dir())? {
            let digest = digest?.path();
            for given in fs::read_dir(&digest)? {
                let given = given?.path();
                if expiry(&given).is_none_or(|end| end <= now) {
                    fs::remove_file(given)?;
                }
            }
            // Remove the blob's lease directory if it is now empty. The call fails harmlessly
            // otherwise.
            let _ = fs::remove_dir(digest);
        }
        Ok(())
    }

    fn lease_dir(&self, digest: &Digest) -> PathBuf {
        self.leases_dir().join(format!("{}-{}", digest.algorithm().name(), digest.hex()))
    }

    fn lease_path(&self, digest: &Digest, repository: &str) -> PathBuf {
        self.lease_dir(digest).join(Digest::of(Algorithm::Sha256, repository.as_bytes()).hex())
    }
}

fn expiry(path: &std::path::Path) -> Option<Timestamp> {
    let end = fs::metadata(path).ok()?.modified().ok()?;
    end.duration_since(SystemTime::UNIX_EPOCH).ok().map(Timestamp::from_unix)
}
