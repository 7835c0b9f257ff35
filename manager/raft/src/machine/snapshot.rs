//! The snapshot file, which holds the Raft metadata, the state and a checksum of both.
//!
//! Layout (little endian): magic `CLSNAP01`, metadata length (4 bytes), metadata in `MessagePack`,
//! encoded state, CRC-32C of everything before it. [`content`] encrypts these bytes.

mod content;

use std::io;
use std::sync::Arc;

use cluster_state::{DecodeError, State};
use cluster_types::FormatVersion;

use content::SnapshotReader;
pub use content::SnapshotWriter;

use crate::disk::{Disk, DiskFile};
use crate::encryption::KeySet;
use crate::types::SnapshotMeta;

const MAGIC: &[u8; 8] = b"CLSNAP01";
const CHECKSUM_LEN: usize = 4;

/// An open snapshot file. It stays readable after a newer snapshot replaces it.
#[derive(Debug, Clone)]
pub struct SnapshotFile {
    content: SnapshotReader,
    /// Set while the file has a temporary name. The file is then removed when the last handle is
    /// dropped.
    pub(crate) temporary: Option<Arc<TempFile>>,
}

/// A file that is removed on drop, unless it has been renamed.
#[derive(Debug)]
pub struct TempFile {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) name: String,
}

impl Drop for TempFile {
    fn drop(&mut self) {
        // This fails harmlessly if the file has become the current snapshot.
        let _ = self.disk.remove(&self.name);
    }
}

impl SnapshotFile {
    /// Opens the file of the current snapshot.
    pub(crate) fn open(file: Box<dyn DiskFile>, seals: &KeySet) -> io::Result<Self> {
        Ok(Self { content: SnapshotReader::open(file.into(), seals)?, temporary: None })
    }

    /// Syncs a newly written snapshot and opens it for reading.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn finish(fresh: SnapshotWriter, temporary: TempFile) -> io::Result<Self> {
        Ok(Self { content: fresh.finish()?, temporary: Some(Arc::new(temporary)) })
    }

    /// Returns whether the file is encrypted with the newest key, or is plaintext and there are no
    /// keys.
    pub(crate) fn uses_newest_key(&self, seals: &KeySet) -> bool {
        seals.is_newest(self.content.key())
    }

    /// Returns a handle that does not remove the file on drop. Use it after the file has been
    /// renamed to its permanent name.
    pub(crate) fn as_permanent(&self) -> Self {
        Self { content: self.content.clone(), temporary: None }
    }

    /// Returns the plaintext size in bytes.
    #[must_use]
    pub fn length(&self) -> u64 {
        self.content.length()
    }

    /// Reads up to `size` bytes at `offset`. Returns fewer at the end of the file.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn read_chunk(&self, offset: u64, size: usize) -> io::Result<Vec<u8>> {
        self.content.read(offset, size)
    }

    /// Reads the entire file.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn bytes(&self) -> io::Result<Vec<u8>> {
        self.read_chunk(0, usize::MAX)
    }

    /// Reads the snapshot's Raft metadata.
    ///
    /// # Errors
    /// Fails if the file cannot be read or is corrupt.
    pub fn meta(&self) -> io::Result<SnapshotMeta> {
        parse(&self.bytes()?).map(|(meta, _)| meta)
    }

    /// Reads the format in which the state was written.
    ///
    /// # Errors
    /// Fails if the file cannot be read or is corrupt.
    pub fn format(&self) -> io::Result<Option<FormatVersion>> {
        parse(&self.bytes()?).map(|(_, state)| State::format_of(state))
    }

    /// Reads the state in the snapshot.
    ///
    /// # Errors
    /// Fails if the file cannot be read or is corrupt.
    pub fn state(&self) -> io::Result<State> {
        let bytes = self.bytes()?;
        let (_, state) = parse(&bytes)?;
        State::decode(state).map_err(|error| if let DecodeError::Newer(_) = error { io::Error::other(error) } else { corrupt(error) })
    }
}

/// Encodes the content of a snapshot file. Growing the buffer beyond `capacity` costs as much as the encoding.
///
/// # Errors
/// Fails if the metadata cannot be encoded, which does not happen with our types.
pub fn encode(meta: &SnapshotMeta, state: &State, capacity: usize) -> io::Result<Vec<u8>> {
    let meta = rmp_serde::to_vec(meta).map_err(io::Error::other)?;
    let length = u32::try_from(meta.len()).map_err(io::Error::other)?;
    let mut bytes = Vec::with_capacity(capacity);
    bytes.extend([MAGIC.as_slice(), &length.to_le_bytes(), &meta].concat());
    state.encode_into(&mut bytes);
    let sum = crc32c::crc32c(&bytes);
    bytes.extend_from_slice(&sum.to_le_bytes());
    Ok(bytes)
}

/// Verifies the checksum, and splits the file into the metadata and the encoded state.
fn parse(bytes: &[u8]) -> io::Result<(SnapshotMeta, &[u8])> {
    let (content, sum) = bytes.split_last_chunk::<CHECKSUM_LEN>().ok_or_else(|| corrupt("it is truncated"))?;
    if crc32c::crc32c(content) != u32::from_le_bytes(*sum) {
        return Err(corrupt("checksum mismatch"));
    }
    let rest = content.strip_prefix(MAGIC).ok_or_else(|| corrupt("unrecognized file format"))?;
    let (length, rest) = rest.split_first_chunk::<4>().ok_or_else(|| corrupt("it is truncated"))?;
    let (meta, state) = rest.split_at_checked(u32::from_le_bytes(*length) as usize).ok_or_else(|| corrupt("it is truncated"))?;
    let meta = rmp_serde::from_slice(meta).map_err(corrupt)?;
    Ok((meta, state))
}

fn corrupt(why: impl std::fmt::Display) -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!("the snapshot is corrupt: {why}. Remove this manager from the cluster, empty its state directory and join it again"),
    )
}
