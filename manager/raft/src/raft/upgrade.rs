//! Checks the format of a Raft directory before anything is written to it. A directory of a later format is refused. One
//! of an earlier format is copied, because the version that wrote it cannot read what this one adds.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use cluster_state::{DecodeError, codec};
use cluster_types::FormatVersion;
use openraft::EntryPayload;

use super::error::StartError;
use crate::disk::Directory;
use crate::encryption::KeySet;
use crate::log::recovery::recover;
use crate::machine::snapshot_store::SnapshotStore;

/// Returns the directory that keeps the log from before the last upgrade or recovery.
#[must_use]
pub fn previous_dir(dir: &Path) -> PathBuf {
    dir.with_extension("before")
}

/// Refuses or copies the directory, unless it is empty or has the current format.
pub(super) fn prepare(disk: &Directory, dir: &Path, keys: &KeySet) -> Result<(), StartError> {
    let log = recover(disk, keys)?.contents;
    let of_entries = log.range(&(..)).filter_map(|entry| match &entry.payload {
        EntryPayload::Normal(command) => Some(codec::split_entry(command.bytes()).0),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    });
    let of_snapshot = SnapshotStore::stored_format(disk, keys).map_err(StartError::directory(dir))?;
    match of_entries.max().max(of_snapshot) {
        Some(format) if format > FormatVersion::CURRENT => Err(DecodeError::Newer(format).into()),
        Some(format) if format < FormatVersion::CURRENT => {
            let saved = previous_dir(dir);
            copy(dir, &saved).map_err(|source| StartError::Unsaved { path: saved.clone(), source })?;
            tracing::info!(%format, path = %saved.display(), "saved this manager's data before its upgrade");
            Ok(())
        }
        Some(_) | None => Ok(()),
    }
}

/// Replaces `to` with a copy of `from`. After an interruption, `from` is unchanged, and the next start copies it again.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let partial = from.with_extension("partial");
    remove_if_present(&partial)?;
    DirBuilder::new().mode(0o700).create(&partial)?;
    if let Err(error) = copy_files(from, &partial) {
        remove_if_present(&partial)?;
        return Err(error);
    }
    remove_if_present(to)?;
    fs::rename(&partial, to)?;
    File::open(to.parent().unwrap_or(to))?.sync_all()
}

fn copy_files(from: &Path, to: &Path) -> io::Result<()> {
    for file in fs::read_dir(from)? {
        let name = file?.file_name();
        fs::copy(from.join(&name), to.join(&name))?;
        File::open(to.join(&name))?.sync_all()?;
    }
    File::open(to)?.sync_all()
}

fn remove_if_present(dir: &Path) -> io::Result<()> {
    if dir.exists() { fs::remove_dir_all(dir) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::ffi::OsString;

    use cluster_state::State;

    use super::*;

    fn files(dir: &Path) -> BTreeMap<OsString, Vec<u8>> {
        fs::read_dir(dir).unwrap().map(Result::unwrap).map(|file| (file.file_name(), fs::read(file.path()).unwrap())).collect()
    }

    #[test]
    fn an_earlier_directory_is_saved_even_after_an_interrupted_copy() {
        let data = tempfile::tempdir().unwrap();
        let dir = data.path().join("raft");
        let disk = Directory::open(&dir).unwrap();
        prepare(&disk, &dir, &KeySet::default()).unwrap();
        assert!(!previous_dir(&dir).exists(), "an empty directory needs no copy");

        copy_files(&cluster_golden::golden_paths("raft").remove(0), &dir).unwrap();
        fs::create_dir(dir.with_extension("partial")).unwrap();
        fs::write(dir.with_extension("partial").join("torn"), "x").unwrap();
        let before = files(&dir);
        prepare(&disk, &dir, &KeySet::default()).unwrap();
        assert!(files(&dir) == before && files(&previous_dir(&dir)) == before);
    }

    #[test]
    fn a_later_directory_is_refused_unchanged() {
        let dir = tempfile::tempdir().unwrap();
        let disk = Directory::open(dir.path()).unwrap();
        let mut snapshot = crate::machine::snapshot::encode(&Default::default(), &State::new(), 0).unwrap();
        let end = snapshot.len() - 4;
        snapshot[end - State::new().encode().len()] += 1;
        let checksum = crc32c::crc32c(&snapshot[..end]);
        snapshot[end..].copy_from_slice(&checksum.to_le_bytes());
        fs::write(dir.path().join(crate::machine::snapshot_store::CURRENT_FILE), snapshot).unwrap();

        let before = files(dir.path());
        let error = prepare(&disk, dir.path(), &KeySet::default()).unwrap_err();
        assert!(matches!(error, StartError::Format(DecodeError::Newer(_))), "{error}");
        assert!(files(dir.path()) == before);
    }
}
