//! Reads and writes directory trees with all of their metadata.

mod content;
mod scan;
mod writer;

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use cluster_archive::attributes::Attributes;
use rustix::fs::FileType;

pub(crate) use content::{BLOCK_BYTES, next_data, patch, read_block, write_sparse};
pub(crate) use scan::{SETTLE_TIME, Source};
pub(crate) use writer::TreeWriter;

/// The number of characters that a message shows of each end of a path.
const SHOWN_CHARS: usize = 100;

/// A time as seconds and nanoseconds since the epoch.
pub(crate) type FileTime = (i64, u32);

/// The properties of a file of which at least one changes with each write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub(crate) struct Stamp {
    /// Identifies the file within the tree. Hard links share it.
    pub(crate) inode: u64,
    pub(crate) size: u64,
    pub(crate) modified: FileTime,
    pub(crate) changed: FileTime,
}

/// A file, directory, symlink or FIFO. As in an export, sockets and devices are left out.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Entry {
    /// The path within the tree, which is empty for the root.
    pub(crate) path: PathBuf,
    pub(crate) stamp: Stamp,
    /// Whether the last change is so old that any further one results in another stamp.
    pub(crate) is_settled: bool,
    /// The type and the permissions.
    pub(crate) mode: u32,
    pub(crate) user: u32,
    pub(crate) group: u32,
    pub(crate) links: u64,
    pub(crate) link_target: PathBuf,
    pub(crate) attributes: Attributes,
}

impl Entry {
    pub(crate) fn kind(&self) -> FileType {
        FileType::from_raw_mode(self.mode)
    }

    pub(crate) fn is_file(&self) -> bool {
        self.kind() == FileType::RegularFile
    }

    pub(crate) fn is_directory(&self) -> bool {
        self.kind() == FileType::Directory
    }

    pub(crate) fn has_changed_since(&self, time: SystemTime) -> bool {
        let changed = Duration::new(self.stamp.changed.0.try_into().unwrap_or(0), self.stamp.changed.1);
        changed >= time.duration_since(UNIX_EPOCH).unwrap_or_default()
    }

    /// Returns an entry that only root can use.
    pub(crate) fn private(path: impl Into<PathBuf>, kind: FileType) -> Self {
        let permissions = if kind == FileType::Directory { 0o700 } else { 0o600 };
        Self { path: path.into(), mode: kind.as_raw_mode() | permissions, links: 1, ..Self::default() }
    }
}

/// Returns a path for a message. A long one is shortened, so that the reason after it is not cut
/// off.
fn quote(path: &Path) -> String {
    let text: Vec<char> = format!("{path:?}").chars().collect();
    match text.len().checked_sub(SHOWN_CHARS).filter(|tail| *tail > SHOWN_CHARS) {
        Some(tail) => format!("{}...{}", String::from_iter(&text[..SHOWN_CHARS]), String::from_iter(&text[tail..])),
        None => String::from_iter(text),
    }
}

#[cfg(test)]
pub(crate) mod tests;
