//! Caches the digests of context files across steps and builds. An entry is valid while the file's
//! ctime is unchanged. The mtime is not used, because programs can set it.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use rustix::fs::Stat;

/// The maximum number of cache entries. A full cache uses about 5 MB.
const MAX_ENTRIES: usize = 50_000;
/// Files that changed within this many seconds are not cached, because a second change within the
/// same clock tick would leave the ctime unchanged.
const CTIME_GRANULARITY_SECS: u64 = 1;

/// A shared cache of file digests.
#[derive(Debug, Clone, Default)]
pub(crate) struct DigestCache(Arc<Mutex<HashMap<FileVersion, ContentDigest>>>);

/// Identifies one version of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct FileVersion {
    device: u64,
    inode: u64,
    size: i64,
    changed: (i64, i64),
}

/// The digest of a file's content, and its file capabilities.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ContentDigest {
    pub(crate) digest: [u8; 32],
    pub(crate) capability: Vec<u8>,
}

impl DigestCache {
    pub(crate) fn get(&self, what: &Stat) -> Option<ContentDigest> {
        self.lock().get(&version(what)).cloned()
    }

    pub(crate) fn put(&self, what: &Stat, content: &ContentDigest) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        if u64::try_from(what.st_ctime).is_ok_and(|changed| changed + CTIME_GRANULARITY_SECS < now) {
            let mut known = self.lock();
            if known.len() >= MAX_ENTRIES {
                known.clear();
            }
            known.insert(version(what), content.clone());
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<FileVersion, ContentDigest>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn version(what: &Stat) -> FileVersion {
    let nanoseconds = i64::try_from(what.st_ctime_nsec).unwrap_or_default();
    FileVersion { device: what.st_dev, inode: what.st_ino, size: what.st_size, changed: (what.st_ctime, nanoseconds) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_file_misses_the_digest_cache() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("f");
        std::fs::write(&path, "one").unwrap();
        let fresh = rustix::fs::stat(&path).unwrap();
        let (known, content) = (DigestCache::default(), ContentDigest { digest: [1; 32], capability: Vec::new() });
        known.put(&fresh, &content);
        assert_eq!(known.get(&fresh), None, "a recently changed file may change again within the same clock tick");
        let mut old = fresh;
        old.st_ctime -= 10;
        known.put(&old, &content);
        assert_eq!(known.get(&old), Some(content));
        old.st_ctime_nsec += 1;
        assert_eq!(known.get(&old), None);
    }
}
