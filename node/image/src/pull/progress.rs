//! Progress events of an image pull.

/// A progress event. Callers that join a pull in progress receive no events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PullProgress {
    /// The manifest is being fetched.
    Manifest,
    /// A blob is already present, from another image or an earlier attempt.
    Present {
        /// The blob's digest.
        digest: String,
    },
    /// A blob is being downloaded.
    Downloading {
        /// The blob's digest.
        digest: String,
        /// The number of bytes received so far.
        received: u64,
        /// The size of the blob in bytes.
        total: u64,
    },
    /// All blobs are downloaded, and the layers are being unpacked.
    Unpacking,
}
