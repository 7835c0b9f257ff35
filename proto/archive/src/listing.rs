//! Directory listings for incremental transfers. Each file has a fingerprint that changes whenever
//! the file does, so a receiver with an earlier copy only needs the files whose fingerprints
//! differ. The sender creates the listing; the receiver compares it and does not trust its paths.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Files that changed more recently than this get no fingerprint. They could change again within
/// the same clock tick, which would leave their ctime unchanged.
const CTIME_GRANULARITY: Duration = Duration::from_millis(20);
/// Like `CTIME_GRANULARITY`, for file systems with a resolution of one or two seconds.
const COARSE_CTIME_GRANULARITY: Duration = Duration::from_secs(3);
/// The fingerprint of every directory. Directory metadata is always sent.
const DIRECTORY_FINGERPRINT: &str = "d";

/// The paths in a directory tree, each with its fingerprint.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Listing(BTreeMap<PathBuf, String>);

impl Listing {
    /// Records the fingerprint of a path. It uses ctime rather than mtime, because programs can set
    /// mtime.
    pub fn add(&mut self, path: &Path, what: &Metadata, now: SystemTime) {
        let changed = Duration::new(what.ctime().try_into().unwrap_or_default(), what.ctime_nsec().try_into().unwrap_or_default());
        let doubt = if what.ctime_nsec() == 0 { COARSE_CTIME_GRANULARITY } else { CTIME_GRANULARITY };
        let mark = match what.is_dir() {
            true => DIRECTORY_FINGERPRINT.to_owned(),
            false if UNIX_EPOCH + changed + doubt >= now => String::new(),
            false => format!("{}.{}.{}.{}.{}", what.dev(), what.ino(), what.size(), what.ctime(), what.ctime_nsec()),
        };
        self.0.insert(path.to_owned(), mark);
    }

    /// Returns whether both listings have the same non-empty fingerprint for `path`.
    #[must_use]
    pub fn is_unchanged(&self, other: &Self, path: &Path) -> bool {
        self.0.get(path).is_some_and(|mark| !mark.is_empty() && other.0.get(path) == Some(mark))
    }

    /// Returns whether a file can be omitted for a receiver that has the files in `other`.
    #[must_use]
    pub fn can_skip(&self, other: &Self, path: &Path) -> bool {
        self.is_unchanged(other, path) && self.0.get(path).is_some_and(|mark| mark != DIRECTORY_FINGERPRINT)
    }

    /// Serializes the listing for transfer and storage.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        self.0.iter().flat_map(|(path, mark)| [mark.as_bytes(), b" ", path.as_os_str().as_bytes(), b"\0"].concat()).collect()
    }

    /// Parses a listing. Malformed entries are skipped, so their files are sent again.
    #[must_use]
    pub fn read(bytes: &[u8]) -> Self {
        let entry = |entry: &[u8]| {
            let space = entry.iter().position(|byte| *byte == b' ')?;
            let (mark, path) = (std::str::from_utf8(&entry[..space]).ok()?, OsStr::from_bytes(&entry[space + 1..]));
            Some((PathBuf::from(path), mark.to_owned()))
        };
        Self(bytes.split(|byte| *byte == 0).filter_map(entry).collect())
    }

    /// Removes outdated files from the directory `copy`. `other` is the earlier listing that
    /// describes `copy`. A path is removed if it is missing from this listing or has changed since
    /// `other`.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn remove_changed(&self, other: &Self, copy: &Path) -> io::Result<()> {
        self.remove_changed_below(other, copy, Path::new(""))
    }

    fn remove_changed_below(&self, other: &Self, copy: &Path, path: &Path) -> io::Result<()> {
        for entry in fs::read_dir(copy.join(path))? {
            let (entry, is_directory) = entry.and_then(|entry| entry.file_type().map(|kind| (entry, kind.is_dir())))?;
            let path = path.join(entry.file_name());
            match (self.is_unchanged(other, &path), is_directory) {
                (true, true) => self.remove_changed_below(other, copy, &path)?,
                (true, false) => {}
                (false, true) => fs::remove_dir_all(entry.path())?,
                (false, false) => fs::remove_file(entry.path())?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(directory: &Path, names: &[&str], later: u64) -> Listing {
        let mut listing = Listing::default();
        let now = SystemTime::now() + Duration::from_secs(later);
        names.iter().for_each(|name| listing.add(Path::new(name), &fs::symlink_metadata(directory.join(name)).unwrap(), now));
        listing
    }

    #[test]
    fn only_certainly_unchanged_files_are_skipped() {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir(directory.path().join("d")).unwrap();
        let names = ["a b", "d", "d/c", "d/\n"];
        names.iter().filter(|name| **name != "d").for_each(|name| fs::write(directory.path().join(name), "1").unwrap());
        let (fresh, first) = (list(directory.path(), &names, 0), list(directory.path(), &names, 10));
        assert_eq!(Listing::read(&first.to_bytes()), first);
        assert!(!fresh.is_unchanged(&fresh, Path::new("a b")), "a recently changed file may change again within the same clock tick");
        // Replace the file with one of the same size and mtime.
        let time = fs::metadata(directory.path().join("d/c")).unwrap().modified().unwrap();
        fs::write(directory.path().join("next"), "2").unwrap();
        fs::File::options().write(true).open(directory.path().join("next")).unwrap().set_modified(time).unwrap();
        fs::rename(directory.path().join("next"), directory.path().join("d/c")).unwrap();
        let second = list(directory.path(), &names, 10);
        let spared: Vec<&str> = names.into_iter().filter(|name| second.can_skip(&first, Path::new(name))).collect();
        assert_eq!(spared, ["a b", "d/\n"]);
    }

    /// The paths in a listing are untrusted, so only files inside the copy may be removed.
    #[test]
    fn only_changed_entries_are_removed_from_a_copy() {
        let (directory, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        fs::create_dir(directory.path().join("d")).unwrap();
        fs::write(outside.path().join("x"), "").unwrap();
        std::os::unix::fs::symlink(outside.path(), directory.path().join("link")).unwrap();
        ["d/a", "d/b"].iter().for_each(|name| fs::write(directory.path().join(name), "").unwrap());
        let old = list(directory.path(), &["d", "d/a", "d/b", "link"], 10);
        let mut new = list(directory.path(), &["d", "d/b"], 10);
        new.0.insert("../x".into(), "1".to_owned());
        new.remove_changed(&old, directory.path()).unwrap();
        let left = |name: &str| fs::symlink_metadata(directory.path().join(name)).is_ok();
        assert_eq!(["d", "d/a", "d/b", "link"].map(left), [true, false, true, false]);
        assert!(outside.path().join("x").exists());
    }
}
