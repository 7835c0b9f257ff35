//! Cache mounts (`RUN --mount=type=cache`): directories that persist across builds. All builds that
//! use the same cache ID share one directory. A new cache starts empty or is populated from another
//! source.

use std::any::Any;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use cluster_async::compile_once;
use cluster_dockerfile::{Ownership, Sharing};
use cluster_image::{DiskUsage, DiskUsageItem};
use cluster_runtime::{RuntimeError, disk, remove_tree};
use rustix::fs::{CWD, Mode, RenameFlags, chmod, renameat_with};
use rustix::io::Errno;
use sha2::{Digest as _, Sha256};
use tokio::sync::RwLock;

use crate::{BuildError, Builder};

/// The time limit for measuring all caches.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(5);

/// The lock of each cache directory. In-process locks suffice because only one process uses a
/// host's image store.
static CACHE_LOCKS: Mutex<BTreeMap<PathBuf, Arc<RwLock<()>>>> = Mutex::new(BTreeMap::new());

/// The directory that holds all cache mounts, and the scope in which IDs are looked up.
#[derive(Debug, Clone)]
pub(crate) struct CacheMounts(pub(crate) PathBuf, pub(crate) CacheScope);

/// A namespace of cache IDs. A Dockerfile chooses its IDs freely, but never its scope.
#[derive(Debug, Clone)]
pub(crate) enum CacheScope {
    /// The cache mounts of builds with host access.
    Host,
    /// The cache mounts of builds without host access that have this owner.
    Sandbox(String),
    /// Uploaded build contexts, whose layout the daemon relies on.
    Context,
}

/// Keeps a cache directory locked while it is in use.
pub(crate) struct CacheGuard {
    directory: PathBuf,
    _turn: Box<dyn Any + Send + Sync>,
}

impl CacheMounts {
    /// Locks a cache directory according to its sharing mode, waiting if necessary.
    pub(crate) async fn acquire(&self, id: &str, sharing: Sharing) -> CacheGuard {
        let prefix = match &self.1 {
            CacheScope::Host => String::new(),
            CacheScope::Sandbox(owner) if owner.is_empty() => "sandbox-".to_owned(),
            CacheScope::Sandbox(owner) => format!("sandbox-{:.16x}-", Sha256::digest(owner)),
            CacheScope::Context => "context-".to_owned(),
        };
        let name = format!("{prefix}{:x}", Sha256::digest(id));
        let mut directory = self.0.join(&name);
        let turn: Box<dyn Any + Send + Sync> = match sharing {
            Sharing::Shared => Box::new(lock(&directory).read_owned().await),
            Sharing::Locked => Box::new(lock(&directory).write_owned().await),
            Sharing::Private => {
                let mut number = 0;
                loop {
                    directory = self.0.join(format!("{name}.{number}"));
                    match lock(&directory).try_write_owned() {
                        Ok(turn) => break Box::new(turn),
                        Err(_) => number += 1,
                    }
                }
            }
        };
        CacheGuard { directory, _turn: turn }
    }
}

impl Builder {
    /// Returns the cache mounts with their IDs and sizes.
    ///
    /// # Errors
    /// Fails on an I/O error.
    #[compile_once]
    pub async fn cache_mounts(&self) -> Result<DiskUsage, BuildError> {
        let directories = self.images.cache_mounts();
        let count = move || {
            let until = Instant::now() + MEASURE_TIMEOUT;
            let things = list_caches(&directories)?.into_iter().map(|directory| {
                let name = fs::read_to_string(directory.join("id")).unwrap_or_default();
                let id = directory.file_name().unwrap_or_default().to_string_lossy().into_owned();
                DiskUsageItem { id, name, size: disk::size(&directory, until).bytes, is_used: lock(&directory).try_write().is_err() }
            });
            Ok(DiskUsage::from_items(things.collect()))
        };
        run_blocking(count).await
    }

    /// Deletes the cache mounts that are not in use and returns the number of bytes freed.
    ///
    /// # Errors
    /// Fails on an I/O error.
    #[compile_once]
    pub async fn clear_cache_mounts(&self) -> Result<u64, BuildError> {
        let directories = self.images.cache_mounts();
        let clear = move || {
            let (until, mut free) = (Instant::now() + MEASURE_TIMEOUT, 0);
            for directory in list_caches(&directories)? {
                let turn = lock(&directory);
                if let Ok(_alone) = turn.try_write() {
                    free += disk::size(&directory, until).bytes;
                    remove_tree(&directory)?;
                }
            }
            Ok(free)
        };
        run_blocking(clear).await
    }
}

fn list_caches(directories: &Path) -> io::Result<Vec<PathBuf>> {
    match fs::read_dir(directories) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?.map(|entry| Ok(entry?.path())).collect(),
    }
}

async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> Result<T, BuildError> {
    let done = cluster_async::spawn_blocking(work).await.unwrap_or_else(|error| Err(io::Error::other(error)));
    done.map_err(|error| RuntimeError::Failed(format!("cannot read or delete the build cache mounts: {error}")).into())
}

fn lock(directory: &Path) -> Arc<RwLock<()>> {
    Arc::clone(CACHE_LOCKS.lock().unwrap_or_else(PoisonError::into_inner).entry(directory.to_owned()).or_default())
}

impl CacheGuard {
    /// Returns the cache's data directory. A new one is populated under a temporary name and then
    /// renamed.
    pub(crate) fn data(&self, id: &str, owned: Ownership, fill: impl FnOnce(&Path) -> Result<(), String>) -> Result<PathBuf, String> {
        let failed = |error: io::Error| format!("cannot use the cache {id}: {error}");
        let data = self.directory.join("data");
        fs::create_dir_all(&self.directory).map_err(failed)?;
        if !data.is_dir() {
            // Record the ID for disk usage reports.
            fs::write(self.directory.join("id"), id).map_err(failed)?;
            let next = tempfile::tempdir_in(&self.directory).map_err(failed)?;
            fill(next.path())?;
            std::os::unix::fs::chown(next.path(), Some(owned.uid), Some(owned.gid)).map_err(failed)?;
            chmod(next.path(), Mode::from_raw_mode(owned.mode)).map_err(|error| failed(error.into()))?;
            match renameat_with(CWD, next.path(), CWD, &data, RenameFlags::NOREPLACE) {
                // Another build created it first.
                Err(Errno::EXIST) => {}
                Err(error) => return Err(failed(error.into())),
                Ok(()) => drop(next.keep()),
            }
        }
        Ok(data)
    }
}
