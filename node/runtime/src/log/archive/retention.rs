//! Decides which archived files to delete, for the logs of containers and for requests.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

const MAX_AGE: Duration = Duration::from_secs(14 * 86_400);
const MAX_BYTES: u64 = 2 << 30;
/// The smallest size that a file counts as. This limits the number of files.
const MIN_FILE_BYTES: u64 = 64 << 10;

/// A file in the archive. Its directory identifies its service.
#[derive(Debug, Clone)]
pub struct StoredFile {
    /// The location.
    pub path: PathBuf,
    /// The size.
    pub bytes: u64,
    /// The time of the last write.
    pub modified: SystemTime,
}

/// The bytes of the file system that holds the archive.
#[derive(Debug, Clone, Copy)]
pub struct DiskSpace {
    pub(super) size: u64,
    pub(super) available: u64,
}

impl DiskSpace {
    /// Measures the file system of a path.
    ///
    /// # Errors
    /// The path does not exist.
    pub fn of(path: &Path) -> std::io::Result<Self> {
        let disk = rustix::fs::statvfs(path)?;
        Ok(Self { size: disk.f_blocks * disk.f_frsize, available: disk.f_bavail * disk.f_frsize })
    }

    /// Returns whether more is free than an archive must leave for others.
    #[must_use]
    pub fn has_room(self) -> bool {
        self.available > self.share()
    }

    /// Returns the size that the archive may have.
    #[must_use]
    pub fn share(self) -> u64 {
        MAX_BYTES.min(self.size / 20)
    }
}

/// Returns the files that are too old or do not fit. The largest service loses its oldest files first,
/// so a verbose service cannot displace the logs of the others.
#[must_use]
pub fn expired(mut files: Vec<StoredFile>, disk: DiskSpace, now: SystemTime) -> Vec<PathBuf> {
    // The archive leaves as much space free as it may use, because the disk also holds the Raft log.
    let share = disk.share();
    let limit = share.min((files.iter().map(|file| file.bytes).sum::<u64>() + disk.available).saturating_sub(share));
    let is_old = |file: &mut StoredFile| now.duration_since(file.modified).is_ok_and(|age| age > MAX_AGE);
    let mut expired: Vec<PathBuf> = files.extract_if(.., is_old).map(|file| file.path).collect();
    files.sort_by_key(|file| std::cmp::Reverse(file.modified));
    // Each file is ranked by the size that its service has up to that file, counted from the newest.
    let mut sizes: BTreeMap<Option<&Path>, u64> = BTreeMap::new();
    let mut ranked = Vec::new();
    for file in &files {
        let size = sizes.entry(file.path.parent()).or_default();
        *size += file.bytes.max(MIN_FILE_BYTES);
        ranked.push((*size, file));
    }
    ranked.sort_by_key(|(size, _)| *size);
    let mut total = 0;
    for (_, file) in ranked {
        total += file.bytes.max(MIN_FILE_BYTES);
        expired.extend((total > limit).then(|| file.path.clone()));
    }
    expired
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expired_names(size_mib: u64, available_mib: u64) -> Vec<String> {
        let now = SystemTime::UNIX_EPOCH + 10 * MAX_AGE;
        let file = |(path, days): (&str, u64)| StoredFile {
            path: path.into(),
            bytes: 1 << 20,
            modified: now - Duration::from_secs(days * 86_400),
        };
        let files = [("quiet/old", 15), ("quiet/a", 13), ("noisy/a", 3), ("noisy/b", 2), ("noisy/c", 1)].map(file);
        let disk = DiskSpace { size: size_mib << 20, available: available_mib << 20 };
        expired(files.into(), disk, now).iter().map(|path| path.display().to_string()).collect()
    }

    #[test]
    fn old_files_expire_and_then_those_of_the_largest_service() {
        assert_eq!(expired_names(1_000, 500), ["quiet/old"]);
        assert_eq!(expired_names(40, 20), ["quiet/old", "noisy/b", "noisy/a"]);
    }

    #[test]
    fn the_archive_shrinks_when_the_disk_fills() {
        assert_eq!(expired_names(1_000, 48), ["quiet/old", "noisy/a"]);
        assert_eq!(expired_names(1_000, 10).len(), 5);
    }
}
