//! The errors of the blob store. They are cloneable because every reader of a failed download
//! receives its error.

use std::io;
use std::sync::Arc;

use cluster_oci::Digest;

/// An error from the blob store.
#[derive(Debug, Clone, thiserror::Error)]
pub enum BlobStoreError {
    /// A disk operation failed.
    #[error("{what} failed: {source}")]
    Io {
        /// The operation that failed.
        what: &'static str,
        /// The underlying error.
        source: Arc<io::Error>,
    },
    /// The disk is full or nearly full. The partial blob has been deleted.
    #[error("the disk of this node is full; free some space with `cluster image prune`, then try again")]
    Full,
    /// The content does not match its digest.
    #[error("digest mismatch: expected {expected}, got {found}")]
    Mismatch {
        /// The expected digest.
        expected: Digest,
        /// The actual digest.
        found: Digest,
    },
    /// The content does not have the declared size.
    #[error("size mismatch: expected {expected} bytes, got {found}")]
    Size {
        /// The declared size.
        expected: u64,
        /// The number of bytes received. The stream may have contained more.
        found: u64,
    },
    /// The upload does not exist.
    #[error("unknown upload: it was completed or canceled, or it expired after a day of inactivity")]
    UnknownUpload,
    /// A chunk does not start where the previous one ended.
    #[error("chunk is out of order: the next chunk must start at byte {at}")]
    Offset {
        /// The expected offset.
        at: u64,
    },
    /// Another request is writing to the upload.
    #[error("another request is still writing to this upload; wait for it to finish, then check the upload status")]
    Busy,
    /// Too many uploads are in progress.
    #[error("too many uploads are in progress; finish or cancel some, or try again in a few minutes")]
    TooManyUploads,
    /// The source stream failed.
    #[error("the blob transfer was interrupted: {0}")]
    Source(String),
}

impl BlobStoreError {
    /// Returns a `map_err` function for a disk error during the operation `what`.
    pub(crate) fn io(what: &'static str) -> impl Fn(io::Error) -> Self {
        move |source| match source.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::Full,
            _ => Self::Io { what, source: Arc::new(source) },
        }
    }
}
