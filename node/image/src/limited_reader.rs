//! A reader that hashes a tar stream and enforces size limits. It is used for layers and image
//! archives.
//!
//! The tar parser reads headers (long names, extended attributes) into memory at whatever size the
//! archive declares, so a separate limit applies while it advances to the next entry.

use std::cell::{Cell, RefCell};
use std::io::{self, Read};
use std::rc::Rc;

use cluster_oci::Digest;
use sha2::{Digest as _, Sha256};

use crate::limits::MAX_ENTRY_HEADER_BYTES;

/// Counts, hashes and limits an uncompressed stream.
pub(crate) struct LimitedReader<R> {
    inner: R,
    hash: Sha256,
    seen: u64,
    limit: u64,
    allowance: HeaderLimit,
}

/// A handle that switches the header size limit on and off.
#[derive(Clone)]
pub(crate) struct HeaderLimit(Rc<HeaderLimitState>);

struct HeaderLimitState {
    left: Cell<u64>,
    /// A copy of the bytes that the parser has read while advancing to the next entry.
    headers: RefCell<Option<Vec<u8>>>,
}

impl HeaderLimit {
    /// Applies the header limit. Call this before the parser advances to the next entry.
    pub(crate) fn begin_headers(&self) {
        self.0.left.set(MAX_ENTRY_HEADER_BYTES);
        self.0.headers.replace(Some(Vec::new()));
    }

    /// Lifts the header limit for reading an entry's content. Returns the bytes that were read
    /// since [`Self::begin_headers`].
    pub(crate) fn begin_content(&self) -> Vec<u8> {
        self.0.left.set(u64::MAX);
        self.0.headers.take().unwrap_or_default()
    }
}

impl<R: Read> LimitedReader<R> {
    /// Wraps a stream and limits it to `limit` bytes.
    pub(crate) fn new(inner: R, limit: u64) -> Self {
        let allowance = HeaderLimit(Rc::new(HeaderLimitState { left: Cell::new(u64::MAX), headers: RefCell::default() }));
        Self { inner, hash: Sha256::new(), seen: 0, limit, allowance }
    }

    /// Returns the handle that controls the header limit.
    pub(crate) fn header_limit(&self) -> HeaderLimit {
        self.allowance.clone()
    }

    /// Reads any data after the end of the archive and returns the digest of the whole stream.
    pub(crate) fn finish(mut self) -> io::Result<Digest> {
        self.allowance.begin_content();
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
        let Some(left) = self.allowance.0.left.get().checked_sub(n as u64) else {
            return Err(io::Error::other(format!("the headers of one entry are longer than {MAX_ENTRY_HEADER_BYTES} bytes")));
        };
        self.allowance.0.left.set(left);
        if let Some(headers) = self.allowance.0.headers.borrow_mut().as_mut() {
            headers.extend_from_slice(buffer.get(..n).unwrap_or_default());
        }
        Ok(n)
    }
}
