//! Runs `btrfs`, and deletes the snapshot that a backup process may leave in its work directory.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use cluster_runtime::fence::STANDBY_DIRECTORY;

/// The name of the snapshot in a job's work directory.
pub const SNAPSHOT_DIRECTORY: &str = "snapshot";

/// Deletes the snapshot below `work`, if there is one. That is much faster than deleting its files.
pub fn delete_snapshot(work: &Path) {
    let entry = work.join(SNAPSHOT_DIRECTORY);
    if let Ok(copy) = entry.canonicalize() {
        let _ = btrfs(&["subvolume", "delete"], &[&copy]);
    }
    // This fails unless the entry was a link.
    let _ = std::fs::remove_file(entry);
}

/// Returns where the job with the directory `work` creates its snapshot of a subvolume. A snapshot cannot leave its file
/// system, so one in the pool for standbys gets a link in `work`.
#[must_use]
pub fn place_snapshot(subvolume: &Path, work: &Path) -> Option<PathBuf> {
    let entry = work.join(SNAPSHOT_DIRECTORY);
    let Some(pool) = subvolume.ancestors().nth(2).filter(|pool| pool.parent().is_some_and(|it| it.ends_with(STANDBY_DIRECTORY))) else {
        return Some(entry);
    };
    let copy = pool.join(work.file_name()?);
    std::os::unix::fs::symlink(&copy, entry).ok().map(|()| copy)
}

/// Runs a subcommand of `btrfs`. Returns `None` if it fails or the program is not installed.
#[must_use]
pub fn btrfs(words: &[&str], paths: &[&Path]) -> Option<()> {
    let status = Command::new("btrfs").args(words).args(paths).stdin(Stdio::null()).stdout(Stdio::null()).status();
    status.ok()?.success().then_some(())
}
