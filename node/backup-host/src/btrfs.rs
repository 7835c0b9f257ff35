//! Runs `btrfs`, and deletes the snapshot that a backup process may leave in its work directory.

use std::path::Path;
use std::process::{Command, Stdio};

/// The name of the snapshot in a job's work directory.
pub const SNAPSHOT_DIRECTORY: &str = "snapshot";

/// Deletes the snapshot below `work`, if there is one. That is much faster than deleting its files.
pub fn delete_snapshot(work: &Path) {
    let copy = work.join(SNAPSHOT_DIRECTORY);
    if copy.exists() {
        let _ = btrfs(&["subvolume", "delete"], &[&copy]);
    }
}

/// Runs a subcommand of `btrfs`. Returns `None` if it fails or the program is not installed.
#[must_use]
pub fn btrfs(words: &[&str], paths: &[&Path]) -> Option<()> {
    let status = Command::new("btrfs").args(words).args(paths).stdin(Stdio::null()).stdout(Stdio::null()).status();
    status.ok()?.success().then_some(())
}
