//! A reader that hashes a tar stream and limits its size. It is used for layers and image
//! archives.

use std::io::{self, Read};

use cluster_oci::Digest;
use sha2::{Digest as _, Sha256};

/// Counts, hashes and limits an uncompressed stream.
pub(crate) struct LimitedReader<R> {
    inner: R,
    hash: Sha256,
    seen: u64,
    limit: u64,
}

impl<R: Read> LimitedReader<R> {
    /// Wraps a stream and limits it to `limit` bytes.
    pub(crate) fn new(inner: R, limit: u64) -> Self {
        Self { inner, hash: Sha256::new(), seen: 0, limit }
    }

    /// Reads any data after the end of the archive and returns the digest of the whole stream.
    pub(crate) fn finish(mut self) -> io::Result<Digest> {
        io::copy(&mut self, &mut io::sink())?;
        Ok(Digest::from_sha256(self.hash))
    }
}

impl<R: Read> Read for LimitedReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let n = self.inner.read(buffer)?;
        self.hash.update(buffer.get(..n).unwrap_or_default());
        self.seen = self.seen.saturating_add(n as u64);
        if self.seen > self.limit {
            return Err(io::Error::other(format!("it unpacks to more than {} bytes", self.limit)));
        }
        Ok(n)
    }
}
