//! The directories of the Raft log, and the switch from the old log to the new one after a
//! recovery.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use cluster_host::files::remove_directory;

/// Returns the directory in which a recovery stages the new log until it replaces the old one.
pub(crate) fn staged_dir(data_dir: &Path, raft_id: u64) -> PathBuf {
    data_dir.join(format!("raft.{raft_id}"))
}

/// Returns the directory that keeps the log from before the last recovery or upgrade.
pub(crate) fn previous_dir(data_dir: &Path) -> PathBuf {
    cluster_raft::previous_dir(&data_dir.join("raft"))
}

/// Replaces the current log with the one that a recovery staged for `raft_id`, and keeps the old
/// one. Does nothing if no log is staged. Must be called before Raft starts.
///
/// # Errors
/// A file system operation fails.
pub(crate) fn activate_staged(data_dir: &Path, raft_id: u64) -> io::Result<()> {
    let (fresh, current) = (staged_dir(data_dir, raft_id), data_dir.join("raft"));
    if !fresh.exists() {
        return Ok(());
    }
    if current.exists() {
        remove_directory(&previous_dir(data_dir))?;
        fs::rename(&current, previous_dir(data_dir))?;
    }
    fs::rename(&fresh, &current)?;
    File::open(data_dir)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn activation_completes_after_a_crash_at_any_step() {
        let is = |dir: &Path, name: &str, text: &str| fs::read_to_string(dir.join(name).join("whose")).is_ok_and(|found| found == text);
        for crashed_after in 0..3 {
            let dir = tempfile::tempdir().unwrap();
            for name in ["raft", "raft.7", "raft.before"] {
                fs::create_dir(dir.path().join(name)).unwrap();
                fs::write(dir.path().join(name).join("whose"), name).unwrap();
            }
            if crashed_after > 0 {
                fs::remove_dir_all(dir.path().join("raft.before")).unwrap();
            }
            if crashed_after > 1 {
                fs::rename(dir.path().join("raft"), dir.path().join("raft.before")).unwrap();
            }
            for _ in 0..2 {
                activate_staged(dir.path(), 7).unwrap();
                assert!(is(dir.path(), "raft", "raft.7") && is(dir.path(), "raft.before", "raft"), "{crashed_after}");
            }
        }
    }
}
