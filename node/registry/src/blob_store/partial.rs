//! Tracks the length and running hash of a blob that is written sequentially.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;

use cluster_oci::{Algorithm, Digest, Hasher};

use super::disk::Disk;

/// The size of each read.
const CHUNK_BYTES: usize = 256 << 10;

/// The length and hash of the data written so far.
pub(super) struct PartialBlob {
    hash: Hasher,
    length: u64,
}

impl PartialBlob {
    /// Creates the state for an empty file.
    pub(super) fn new(algorithm: Algorithm) -> Self {
        Self { hash: algorithm.hasher(), length: 0 }
    }

    /// Restores the state by hashing an existing file.
    pub(super) fn from_file(algorithm: Algorithm, file: &File) -> io::Result<Self> {
        let mut draft = Self::new(algorithm);
        let mut piece = vec![0; CHUNK_BYTES];
        loop {
            match file.read_at(&mut piece, draft.length)? {
                0 => return Ok(draft),
                count => draft.add(&piece[..count]),
            }
        }
    }

    pub(super) fn length(&self) -> u64 {
        self.length
    }

    /// Appends bytes to the file. After an error, the file must be hashed again or deleted.
    pub(super) fn write(&mut self, file: &File, bytes: &[u8], disk: &Disk) -> io::Result<()> {
        if !disk.has_space(bytes.len() as u64)? {
            return Err(io::ErrorKind::StorageFull.into());
        }
        file.write_all_at(bytes, self.length)?;
        self.add(bytes);
        Ok(())
    }

    /// Returns the file's digest, using the same algorithm as the digest `like`. If the running
    /// hash uses a different algorithm, the file is read again.
    pub(super) fn digest(&self, file: &File, like: &Digest) -> io::Result<Digest> {
        let found = self.hash.clone().finish();
        if found.algorithm() == like.algorithm() { Ok(found) } else { Ok(Self::from_file(like.algorithm(), file)?.hash.finish()) }
    }

    fn add(&mut self, bytes: &[u8]) {
        self.hash.update(bytes);
        self.length += bytes.len() as u64;
    }
}
