//! Build contexts uploaded from another host. They are kept so that the next build of the same
//! directory only sends changed files. Like cache mounts, they count as build cache and are pruned
//! with it.

use std::fs;
use std::io::{self, Read};
use std::path::PathBuf;

use cluster_archive::{self as archive, Listing};
use cluster_async::compile_once;
use cluster_dockerfile::{Ownership, Sharing};
use cluster_runtime::RuntimeError;

use crate::caches::{CacheGuard, CacheMounts, CacheScope};
use crate::{BuildError, Builder};

/// The cached copy of a remote build context, locked for exclusive use until it is dropped.
pub struct RemoteContext {
    place: PathBuf,
    _borrowed: CacheGuard,
}

impl Builder {
    /// Locks and returns the cached context for a client directory, which `whence` identifies.
    ///
    /// # Errors
    /// Fails on an I/O error.
    #[compile_once]
    pub async fn remote_context(&self, whence: &str) -> Result<RemoteContext, BuildError> {
        let id = format!("files of {whence}");
        let borrowed = CacheMounts(self.images.cache_mounts(), CacheScope::Context).acquire(&id, Sharing::Private).await;
        let place = borrowed.data(&id, Ownership { uid: 0, gid: 0, mode: 0o700 }, |_| Ok(())).map_err(RuntimeError::Failed)?;
        Ok(RemoteContext { place, _borrowed: borrowed })
    }
}

impl RemoteContext {
    /// Returns the listing from the previous upload.
    #[must_use]
    pub fn listing(&self) -> Vec<u8> {
        fs::read(self.place.join("listing")).unwrap_or_default()
    }

    /// Updates the files to match `listing`, given a tar archive of those that changed. Returns
    /// their directory.
    ///
    /// # Errors
    /// Fails if the archive is invalid or on an I/O error. The next build then uploads all files.
    pub fn update(&self, listing: &[u8], changed: impl Read) -> io::Result<PathBuf> {
        let (list, files) = (self.place.join("listing"), self.place.join("files"));
        let old = Listing::read(&self.listing());
        fs::remove_file(&list).or_else(unless_missing)?;
        fs::create_dir_all(&files)?;
        Listing::read(listing).remove_changed(&old, &files)?;
        archive::unpack_volume(changed, &files)?;
        fs::write(list, listing)?;
        Ok(files)
    }
}

fn unless_missing(error: io::Error) -> io::Result<()> {
    if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) }
}
