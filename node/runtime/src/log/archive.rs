//! The log archive, which keeps the logs of services after rotation and after their containers are
//! removed.
//!
//! Each log file gets a hard link, `SERVICE/REPLICA.TASK.NUMBER.log`. Once that is the file's only
//! link, the file is complete and is replaced with a compressed one that ends in `.zst`. No line is
//! therefore stored twice.

mod handover;
pub mod retention;
mod scan;
mod search;

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use cluster_types::TaskId;

pub(crate) use self::handover::Handover;
use self::retention::{DiskSpace, StoredFile};
pub use self::search::{FoundLine, LogSearch};
use super::files;
use crate::ContainerConfig;
use crate::record::private_dir;

const PLAIN: &str = "log";
const COMPRESSED: &str = "zst";
const INCOMPLETE: &str = "tmp";
const COMPRESSION_LEVEL: i32 = 3;
/// A search holds one window in memory for each replica, so the window has only 256 KiB.
const WINDOW_LOG: u32 = 18;

/// The task that wrote a log.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogOrigin {
    /// The service's name.
    pub service: String,
    /// The slot, or the node's ID for a global service.
    pub replica: String,
    /// The task's ID.
    pub task: TaskId,
}

impl LogOrigin {
    /// Returns the origin for a container with a name such as `web.3`, or `None` for other containers.
    pub(crate) fn of(name: &str, task: TaskId) -> Option<Self> {
        let (service, replica) = name.split_once('.').filter(|(service, replica)| is_plain_name(service) && is_plain_name(replica))?;
        Some(Self { service: service.to_owned(), replica: replica.to_owned(), task })
    }

    /// Returns the origin and the number of a file in the archive.
    fn of_file(service: &str, path: &Path) -> Option<(Self, u64)> {
        let [replica, task, number] = path.file_stem()?.to_str()?.split('.').collect::<Vec<_>>().try_into().ok()?;
        Some((Self { service: service.to_owned(), replica: replica.to_owned(), task: task.parse().ok()? }, number.parse().ok()?))
    }
}

fn is_plain_name(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

/// The log of a container that exists.
#[derive(Debug, Clone)]
pub(crate) struct LiveLog {
    pub(crate) origin: LogOrigin,
    pub(crate) directory: PathBuf,
}

impl LiveLog {
    /// Returns the log of a container, unless the container belongs to no service.
    pub(crate) fn of(config: &ContainerConfig, directory: &Path) -> Option<Self> {
        let origin = LogOrigin::of(&config.name, config.task).filter(|_| config.standalone.is_none())?;
        Some(Self { origin, directory: directory.to_owned() })
    }
}

/// The archive of one host. All methods block.
#[derive(Debug, Clone)]
pub(crate) struct LogArchive(pub(crate) PathBuf);

impl LogArchive {
    pub(crate) fn new(data_dir: &Path) -> Self {
        Self(data_dir.join("log-archive"))
    }

    /// Opens the clock by which the files age, and saves it for the next start.
    pub(crate) fn clock(&self) -> cluster_age_clock::AgeClock {
        let mut clock = cluster_age_clock::AgeClock::of_directory(&self.0);
        clock.read_wall();
        clock
    }

    /// Links the files of a log into the archive, and returns the links.
    pub(crate) fn link(&self, log: &LiveLog) -> io::Result<Vec<PathBuf>> {
        let mut links = Vec::new();
        for number in files::numbers(&log.directory)? {
            let (file, link) = (files::path(&log.directory, number), self.path(&log.origin, number, PLAIN));
            let Some(metadata) = fs::metadata(&file).ok().filter(|metadata| metadata.len() > 0) else { continue };
            if metadata.nlink() == 1 {
                private_dir(&self.0.join(&log.origin.service))?;
                match fs::hard_link(&file, &link) {
                    // The file was rotated away, or was linked by another thread.
                    Err(_) if !file.exists() || link.exists() => {}
                    linked => linked?,
                }
            }
            links.push(link);
        }
        Ok(links)
    }

    /// Compresses the complete files, and then deletes what exceeds the limits.
    pub(crate) fn compact(&self, now: SystemTime) -> io::Result<()> {
        let is_plain = |file: &StoredFile| file.path.extension().is_some_and(|extension| extension == PLAIN);
        let compressed = self.complete_files().into_iter().filter(is_plain).try_for_each(|file| compress(&file.path));
        // The limits matter most if the compression has failed because the disk is full.
        let stored = self.complete_files();
        if !stored.is_empty() {
            for path in retention::expired(stored, DiskSpace::of(&self.0)?, now) {
                fs::remove_file(&path)?;
                // This fails unless the service has no files left.
                let _ = path.parent().map(fs::remove_dir);
            }
        }
        compressed
    }

    /// Returns the files that belong to no container.
    fn complete_files(&self) -> Vec<StoredFile> {
        let describe = |path: PathBuf| {
            let metadata = fs::metadata(&path).ok().filter(|metadata| metadata.nlink() == 1)?;
            Some(StoredFile { path, bytes: metadata.len().max(metadata.blocks() * 512), modified: metadata.modified().ok()? })
        };
        entries(&self.0).flat_map(|service| entries(&service)).filter_map(describe).collect()
    }

    fn path(&self, origin: &LogOrigin, number: u64, extension: &str) -> PathBuf {
        self.0.join(&origin.service).join(format!("{}.{}.{number}.{extension}", origin.replica, origin.task))
    }
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// Replaces a file with a compressed one that has the same modification time.
fn compress(path: &Path) -> io::Result<()> {
    let incomplete = path.with_extension(INCOMPLETE);
    let write = || {
        let (mut source, mut encoder) = (File::open(path)?, zstd::Encoder::new(File::create(&incomplete)?, COMPRESSION_LEVEL)?);
        encoder.window_log(WINDOW_LOG)?;
        encoder.include_checksum(true)?;
        io::copy(&mut source, &mut encoder)?;
        let file = encoder.finish()?;
        file.set_modified(source.metadata()?.modified()?)?;
        file.sync_all()?;
        fs::rename(&incomplete, path.with_extension(COMPRESSED))
    };
    write().inspect_err(|_| drop(fs::remove_file(&incomplete)))?;
    fs::remove_file(path)
}

#[cfg(test)]
mod tests;
