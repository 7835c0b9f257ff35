//! The files that a user of another host sends to build from. They stay for his next build of the same folder, which sends only what has changed; like
//! what commands keep, they count as the builds' cache and go with that.

use std::fs;
use std::io::{self, Read};
use std::path::PathBuf;

use cluster_archive::{self as archive, Listing};
use cluster_dockerfile::{Owned, Sharing};
use cluster_runtime::RuntimeError;

use crate::caches::{Borrowed, Caches};
use crate::{BuildError, Builder};

/// See the module. Nobody else has them as long as this lives.
pub struct Sent {
    place: PathBuf,
    _borrowed: Borrowed,
}

impl Builder {
    /// What is left of the files of a folder, which `whence` tells from others.
    ///
    /// # Errors
    /// When the disk fails.
    pub async fn sent(&self, whence: &str) -> Result<Sent, BuildError> {
        let id = format!("files of {whence}");
        let borrowed = Caches(self.images.cache_mounts()).borrow(&id, Sharing::Private).await;
        let place = borrowed.data(&id, Owned { uid: 0, gid: 0, mode: 0o700 }, |_| Ok(())).map_err(RuntimeError::Failed)?;
        Ok(Sent { place, _borrowed: borrowed })
    }
}

impl Sent {
    /// What they were.
    #[must_use]
    pub fn listing(&self) -> Vec<u8> {
        fs::read(self.place.join("listing")).unwrap_or_default()
    }

    /// Makes them what they are now: those that a listing has otherwise come in a tar. Where they are.
    ///
    /// # Errors
    /// What is wrong with the tar, or the disk. All of them are sent the next time.
    pub fn renew(&self, listing: &[u8], changed: impl Read) -> io::Result<PathBuf> {
        let (list, files) = (self.place.join("listing"), self.place.join("files"));
        let old = Listing::read(&self.listing());
        fs::remove_file(&list).or_else(unless_missing)?;
        fs::create_dir_all(&files)?;
        Listing::read(listing).clear(&old, &files)?;
        archive::unpack_volume(changed, &files)?;
        fs::write(list, listing)?;
        Ok(files)
    }
}

fn unless_missing(error: io::Error) -> io::Result<()> {
    if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) }
}
