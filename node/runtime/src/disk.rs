//! Measures the disk usage of a directory.

use std::collections::HashSet;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Instant;

use crate::VolumeSize;

/// Returns the disk usage of a directory, or a partial result if the deadline `until` passes.
/// Symlinks are not followed, and hard-linked files count once.
#[must_use]
pub fn size(directory: &Path, until: Instant) -> VolumeSize {
    let (mut bytes, mut linked, mut directories) = (0, HashSet::new(), vec![directory.to_owned()]);
    while let Some(directory) = directories.pop() {
        // Skip unreadable entries, which were removed concurrently.
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            if Instant::now() > until {
                return VolumeSize { bytes, is_partial: true };
            }
            let Ok(what) = entry.metadata() else { continue };
            if what.is_dir() {
                directories.push(entry.path());
            } else if what.nlink() == 1 || linked.insert((what.dev(), what.ino())) {
                bytes += what.blocks() * 512;
            }
        }
    }
    VolumeSize { bytes, is_partial: false }
}
