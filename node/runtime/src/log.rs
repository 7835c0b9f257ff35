//! Container logs, stored as numbered files with one record per line.
//!
//! The container monitor (see [`crate::shim`]) writes the log, so no lines are lost if the agent
//! dies. The agent only reads the files, so a slow reader never blocks a container. `format`
//! defines the record, `writer` splits streams into lines and rotates files, `reader` implements
//! `tail`, `since` and `follow`, `send` forwards lines to remote log drivers, and `archive` keeps the
//! files after their container is gone.

pub mod archive;
mod dir_watch;
pub(crate) mod files;
pub(crate) mod format;
pub(crate) mod reader;
pub(crate) mod send;
pub(crate) mod writer;

/// The maximum length of a line in one record. Longer lines are split and marked as partial.
pub(crate) const MAX_LINE_BYTES: usize = 16 * 1024;

/// The log rotation limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct LogLimits {
    /// The size in bytes at which a new file is started.
    pub file_bytes: u64,
    /// The number of files to keep, at least 1.
    pub files: u64,
}

impl Default for LogLimits {
    fn default() -> Self {
        Self { file_bytes: 10 * 1024 * 1024, files: 3 }
    }
}

impl LogLimits {
    /// Returns these limits with the spec's overrides applied.
    pub(crate) fn with_overrides(self, logging: &cluster_types::Logging) -> Self {
        Self { file_bytes: logging.max_file_bytes().unwrap_or(self.file_bytes), files: logging.max_files().unwrap_or(self.files) }
    }
}
