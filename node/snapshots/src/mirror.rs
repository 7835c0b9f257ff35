//! Copies a volume's directory into or out of the pool in two passes. The first runs beside the containers, and the
//! second, after they have stopped, copies only the files that have changed since.

use std::collections::HashSet;
use std::fs::{self, File, Metadata};
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::fs::syncfs;
use rustix::mount::{MountFlags, UnmountFlags, mount_bind, mount_remount, unmount};

use crate::SnapshotError;
use crate::pool::free_bytes;
use crate::program::{blocking, run};

/// A file that was changed this shortly before the scan can change again without getting another time.
const SETTLE_TIME: Duration = Duration::from_secs(2);
/// The space that a file needs beside its content.
const BYTES_PER_FILE: u64 = 1_024;

/// A copy in progress.
#[derive(Debug, Clone)]
pub struct Mirror {
    /// A mount of the source that follows no symbolic links, so a container cannot lead the copy out of its volume.
    source: Arc<File>,
    target: PathBuf,
    /// The hashes of the files that were at rest when the first pass began.
    settled: Arc<HashSet<u64>>,
    hasher: RandomState,
    bytes: u64,
}

impl Mirror {
    /// Scans the source. `mount_point` is a directory that nothing else uses.
    ///
    /// # Errors
    /// The source cannot be read.
    pub async fn scan(source: PathBuf, target: PathBuf, mount_point: PathBuf) -> Result<Self, SnapshotError> {
        blocking("read the volume", move || {
            let source = Arc::new(open_confined(&source, &mount_point)?);
            let mut mirror = Self { source, target, settled: Arc::default(), hasher: RandomState::new(), bytes: 0 };
            let limit = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().saturating_sub(SETTLE_TIME);
            // After this, a write through a memory mapping changes the file's time again.
            syncfs(&mirror.source)?;
            let (mut settled, mut bytes) = (HashSet::new(), 0);
            walk(&mirror.source(), |path, found| {
                bytes += found.blocks() * 512 + BYTES_PER_FILE;
                settled.extend(u64::try_from(found.ctime()).is_ok_and(|time| time < limit.as_secs()).then(|| mirror.stamp(path, found)));
                Ok(true)
            })?;
            (mirror.settled, mirror.bytes) = (Arc::new(settled), bytes);
            Ok(mirror)
        })
        .await
    }

    /// Returns the space that the copy needs.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Fails unless the copy and `reserve` bytes fit on the file system of `directory`.
    ///
    /// # Errors
    /// They do not fit.
    pub fn check_space(&self, directory: &Path, reserve: u64) -> Result<(), SnapshotError> {
        match (self.bytes + reserve).saturating_sub(free_bytes(directory)?) {
            0 => Ok(()),
            bytes => Err(SnapshotError::NoSpace { path: directory.to_owned(), bytes }),
        }
    }

    /// Copies the source while it may change. The target must not exist.
    ///
    /// # Errors
    /// The copy cannot be started or written to the disk. The files that it lacks are left to the second pass.
    pub async fn begin(&self) -> Result<(), SnapshotError> {
        match self.copy().await {
            Ok(()) | Err(SnapshotError::Program { .. }) => self.sync().await,
            Err(error) => Err(error),
        }
    }

    /// Makes the target equal to the source, which must be at rest, and durable.
    ///
    /// # Errors
    /// A file cannot be read or written.
    pub async fn finish(&self) -> Result<(), SnapshotError> {
        let mirror = self.clone();
        blocking("compare the volume with its copy", move || mirror.remove_outdated()).await?;
        self.copy().await?;
        self.sync().await
    }

    /// Copies the files that the target lacks, and the attributes of all directories.
    async fn copy(&self) -> Result<(), SnapshotError> {
        let options = ["--archive", "--update", "--reflink=auto", "--no-target-directory"];
        run("cp", &options, &[&self.source(), &self.target]).await.map(drop)
    }

    async fn sync(&self) -> Result<(), SnapshotError> {
        let target = self.target.clone();
        blocking("write the copy to the disk", move || Ok(syncfs(File::open(target)?)?)).await
    }

    fn remove_outdated(&self) -> io::Result<()> {
        let source = self.source();
        walk(&self.target, |path, copy| {
            let original = if_present(source.join(path).symlink_metadata())?;
            // `cp` sets the time of a copy only when that is complete.
            let version = |it: &Metadata| (it.mode(), it.len(), it.mtime(), it.mtime_nsec());
            let is_current = |it: Metadata| {
                if copy.is_dir() { it.is_dir() } else { version(&it) == version(copy) && self.settled.contains(&self.stamp(path, &it)) }
            };
            if original.is_some_and(is_current) {
                return Ok(true);
            }
            if copy.is_dir() { fs::remove_dir_all(self.target.join(path)) } else { fs::remove_file(self.target.join(path)) }.map(|()| false)
        })
    }

    fn stamp(&self, path: &Path, found: &Metadata) -> u64 {
        self.hasher.hash_one((path, found.ino(), found.ctime(), found.ctime_nsec()))
    }

    fn source(&self) -> PathBuf {
        format!("/proc/{}/fd/{}/.", std::process::id(), self.source.as_raw_fd()).into()
    }
}

/// Opens a directory through a read-only mount that is not attached anywhere.
fn open_confined(directory: &Path, mount_point: &Path) -> io::Result<File> {
    fs::create_dir_all(mount_point)?;
    mount_bind(directory, mount_point)?;
    let flags = MountFlags::BIND | MountFlags::RDONLY | MountFlags::NODEV | MountFlags::NOSYMFOLLOW;
    let opened = mount_remount(mount_point, flags, "").map_err(io::Error::from).and_then(|()| File::open(mount_point));
    unmount(mount_point, UnmountFlags::DETACH)?;
    fs::remove_dir(mount_point).and(opened)
}

/// Calls `visit` with the relative path of each entry below `root`, and enters the directories for which it returns true.
fn walk(root: &Path, mut visit: impl FnMut(&Path, &Metadata) -> io::Result<bool>) -> io::Result<()> {
    let mut pending = vec![PathBuf::new()];
    while let Some(directory) = pending.pop() {
        for entry in if_present(fs::read_dir(root.join(&directory)))?.into_iter().flatten() {
            let Some(entry) = if_present(entry)? else { break };
            let (path, Some(found)) = (directory.join(entry.file_name()), if_present(entry.metadata())?) else { continue };
            if visit(&path, &found)? && found.is_dir() {
                pending.push(path);
            }
        }
    }
    Ok(())
}

/// Returns `None` for a path that has vanished, or has become a link or a file.
fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => Ok(None),
        Err(error) if error.raw_os_error() == Some(rustix::io::Errno::LOOP.raw_os_error()) => Ok(None),
        result => result.map(Some),
    }
}
