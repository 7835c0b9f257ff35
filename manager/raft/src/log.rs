//! The on-disk Raft log: entries, votes and commit markers, stored in segment files by a single
//! writer.
//!
//! - [`record`]: the record types and their encoding.
//! - [`frame`]: the unit of one `fdatasync`: records with one checksum and one sequence number.
//! - [`body`]: the records of a frame, encrypted if this manager has a key.
//! - [`segment`]: the segment files, which are preallocated.
//! - [`recovery`]: reads the files at startup and distinguishes a torn write from corruption.
//! - [`writer`]: the single writer thread, which syncs once per batch.
//! - [`store`]: the openraft storage adapter, which keeps the contents in memory and sends records
//!   to the writer.
//!
//! All entries after the last snapshot are also kept in memory, so the files are only read at
//! startup.

pub mod body;
pub mod contents;
pub mod frame;
pub mod preallocate;
pub mod record;
pub mod recovery;
pub mod segment;
pub mod store;
pub mod writer;

#[cfg(test)]
mod tests;

use std::io;

use crate::encryption::DecryptError;

/// An error that makes the log unusable.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// An I/O operation failed.
    #[error("raft log I/O error while {doing}")]
    Io {
        /// The operation that failed.
        doing: &'static str,
        /// The underlying error.
        source: io::Error,
    },
    /// Durable data is corrupt, so acknowledged entries or votes may be lost.
    #[error(
        "the raft log is corrupt: {file} has no valid frame {sequence} at byte {offset}, but later frames exist, \
         so this is not a torn write. This manager cannot start, because it may have lost acknowledged entries or \
         votes. Remove it from the cluster, empty its state directory and join it again"
    )]
    Corrupt {
        /// The segment file.
        file: String,
        /// The offset at which the valid data ends.
        offset: u64,
        /// The sequence number of the expected frame.
        sequence: u64,
    },
    /// A segment is missing.
    #[error(
        "the raft log is missing a segment between frame {before} and {file}. This manager cannot \
         start. Remove it from the cluster, empty its state directory and join it again"
    )]
    MissingSegment {
        /// The last frame before the gap.
        before: u64,
        /// The first file after the gap.
        file: String,
    },
    /// A frame has a valid checksum, but its content is not recognized.
    #[error("the raft log was written by another version: {0}. Run the version that wrote it")]
    Incompatible(String),
    /// A frame cannot be decrypted.
    #[error(
        "failed to decrypt the raft log segment {file}: {source}. This manager cannot start. \
         Remove it from the cluster, empty its state directory and join it again"
    )]
    Decrypt {
        /// The segment file.
        file: String,
        /// The decryption error.
        source: DecryptError,
    },
    /// The writer has already stopped.
    #[error("the raft log stopped: {0}")]
    Stopped(String),
}

impl LogError {
    /// Returns a closure that wraps an I/O error with the operation that failed.
    pub(crate) fn io(doing: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { doing, source }
    }
}

impl From<LogError> for io::Error {
    fn from(error: LogError) -> Self {
        match error {
            LogError::Io { doing, source } => Self::new(source.kind(), format!("{doing}: {source}")),
            LogError::Corrupt { .. }
            | LogError::MissingSegment { .. }
            | LogError::Incompatible(_)
            | LogError::Decrypt { .. }
            | LogError::Stopped(_) => Self::other(error.to_string()),
        }
    }
}
