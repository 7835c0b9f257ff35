//! Transparent encryption of snapshot files. The file on disk is encrypted if this manager has a
//! key. Other managers receive the plaintext over their connection and encrypt it themselves.
//!
//! Layout of an encrypted file: magic `CLSNAP02`, a random label, then chunks of [`CHUNK_LEN`]
//! bytes. Each chunk is authenticated with the label and its position. Any chunk can therefore be
//! read on its own, and no chunk can be dropped, moved or taken from another snapshot.

use std::io;
use std::sync::Arc;

use cluster_types::bug;

use crate::disk::DiskFile;
use crate::encryption::{self, EncryptionKey, KeySet, OVERHEAD};

const MAGIC: &[u8; 8] = b"CLSNAP02";
const LABEL_LEN: usize = 16;
const HEADER_LEN: usize = MAGIC.len() + LABEL_LEN;
/// The plaintext size of one chunk.
const CHUNK_LEN: usize = 64 << 10;
/// The size of one chunk on disk.
const ENCRYPTED_CHUNK_LEN: usize = CHUNK_LEN + OVERHEAD;

/// Returns the associated data that binds a chunk to its file and position.
fn associated_data(label: &[u8; LABEL_LEN], number: usize, is_last: bool) -> Vec<u8> {
    [&b"snapshot"[..], label, &(number as u64).to_le_bytes(), &[u8::from(is_last)]].concat()
}

fn chunk_offset(number: usize) -> u64 {
    (HEADER_LEN + number * ENCRYPTED_CHUNK_LEN) as u64
}

/// An open snapshot file, decrypted on read.
#[derive(Debug, Clone)]
pub(super) struct SnapshotReader {
    file: Arc<dyn DiskFile>,
    length: usize,
    seal: Option<Encryption>,
}

/// The encryption parameters of a file.
#[derive(Debug, Clone)]
struct Encryption {
    seals: KeySet,
    label: [u8; LABEL_LEN],
    key: u32,
}

impl SnapshotReader {
    /// Reads the header of a file.
    pub(super) fn open(file: Arc<dyn DiskFile>, seals: &KeySet) -> io::Result<Self> {
        let length = usize::try_from(file.length()?).map_err(|_| io::ErrorKind::FileTooLarge)?;
        let mut head = vec![0; length.min(HEADER_LEN + OVERHEAD)];
        file.read_at(0, &mut head)?;
        let label = head.strip_prefix(MAGIC).and_then(|rest| rest.split_first_chunk::<LABEL_LEN>());
        let Some((label, first)) = label else {
            seals.check_plaintext_allowed().map_err(super::corrupt)?;
            return Ok(Self { file, length, seal: None });
        };
        let key = encryption::key_number(first).ok_or_else(|| super::corrupt("it is truncated"))?;
        let (whole, rest) = ((length - HEADER_LEN) / ENCRYPTED_CHUNK_LEN, (length - HEADER_LEN) % ENCRYPTED_CHUNK_LEN);
        let length = whole * CHUNK_LEN + rest.saturating_sub(OVERHEAD);
        Ok(Self { file, length, seal: Some(Encryption { seals: seals.clone(), label: *label, key }) })
    }

    /// Returns the number of the key that the file is encrypted with, if any.
    pub(super) fn key(&self) -> Option<u32> {
        self.seal.as_ref().map(|seal| seal.key)
    }

    pub(super) fn length(&self) -> u64 {
        self.length as u64
    }

    /// Reads up to `size` bytes at offset `from`. Returns fewer at the end of the file.
    pub(super) fn read(&self, from: u64, size: usize) -> io::Result<Vec<u8>> {
        let from = usize::try_from(from).unwrap_or(usize::MAX).min(self.length);
        let end = from.saturating_add(size).min(self.length);
        let Some(seal) = &self.seal else {
            let mut bytes = vec![0; end - from];
            self.file.read_at(from as u64, &mut bytes)?;
            return Ok(bytes);
        };
        let mut bytes = Vec::with_capacity(end - from);
        while from + bytes.len() < end {
            let at = from + bytes.len();
            let piece = self.decrypt_chunk(seal, at / CHUNK_LEN)?;
            bytes.extend_from_slice(&piece[at % CHUNK_LEN..piece.len().min(end - at / CHUNK_LEN * CHUNK_LEN)]);
        }
        Ok(bytes)
    }

    fn decrypt_chunk(&self, seal: &Encryption, number: usize) -> io::Result<Vec<u8>> {
        let left = self.length - number * CHUNK_LEN;
        let mut sealed = vec![0; left.min(CHUNK_LEN) + OVERHEAD];
        self.file.read_at(chunk_offset(number), &mut sealed)?;
        seal.seals.decrypt(&associated_data(&seal.label, number, left <= CHUNK_LEN), &sealed).map_err(super::corrupt)
    }
}

/// Writes a new snapshot file sequentially.
pub struct SnapshotWriter {
    file: Box<dyn DiskFile>,
    seals: KeySet,
    seal: Option<(Arc<EncryptionKey>, [u8; LABEL_LEN])>,
    /// The next write offset in a plaintext file, or the number of the last chunk in an encrypted
    /// file.
    next: usize,
    /// The plaintext of the last chunk, which is encrypted again when more data is appended.
    last: Vec<u8>,
}

impl SnapshotWriter {
    pub(crate) fn new(file: Box<dyn DiskFile>, seals: &KeySet) -> io::Result<Self> {
        let seal = seals.newest().map(|key| (key, rand::random::<[u8; LABEL_LEN]>()));
        if let Some((_, label)) = &seal {
            file.write_at(0, &[&MAGIC[..], label].concat())?;
        }
        Ok(Self { file, seals: seals.clone(), seal, next: 0, last: Vec::new() })
    }

    /// Appends data to the file.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let Some((key, label)) = &self.seal else {
            self.file.write_at(self.next as u64, bytes)?;
            self.next += bytes.len();
            return Ok(());
        };
        self.last.extend_from_slice(bytes);
        // Split off all chunks except the last in one step rather than one at a time, because a
        // large state has many chunks.
        let rest = self.last.split_off(self.last.len().saturating_sub(1) / CHUNK_LEN * CHUNK_LEN);
        for piece in std::mem::replace(&mut self.last, rest).chunks(CHUNK_LEN) {
            self.file.write_at(chunk_offset(self.next), &key.encrypt(&associated_data(label, self.next, false), piece))?;
            self.next += 1;
        }
        self.file.write_at(chunk_offset(self.next), &key.encrypt(&associated_data(label, self.next, true), &self.last))
    }

    /// Syncs the file and opens it for reading.
    pub(super) fn finish(self) -> io::Result<SnapshotReader> {
        if !bug!(SnapshotNotSynced) {
            self.file.sync()?;
        }
        SnapshotReader::open(self.file.into(), &self.seals)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::disk::Disk as _;
    use crate::disk::directory::Directory;

    fn written(dir: &std::path::Path, seals: &KeySet, parts: &[usize]) -> (SnapshotReader, Vec<u8>) {
        let mut fresh = SnapshotWriter::new(Directory::open(dir).unwrap().create("f", 0).unwrap(), seals).unwrap();
        let bytes: Vec<u8> = (0..parts.iter().sum()).map(|_| rand::random()).collect();
        let mut from = 0;
        for part in parts {
            fresh.append(&bytes[from..from + part]).unwrap();
            from += part;
        }
        (fresh.finish().unwrap(), bytes)
    }

    fn key() -> KeySet {
        let seals = KeySet::default();
        seals.replace([EncryptionKey::new(3, &[3; 32])], true);
        seals
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn any_byte_range_round_trips(
            parts in proptest::collection::vec(1_usize..3 * CHUNK_LEN, 1..4), from in 0..4 * CHUNK_LEN, size in 0..2 * CHUNK_LEN, is_sealed: bool,
        ) {
            let dir = tempfile::tempdir().unwrap();
            let seals = if is_sealed { key() } else { KeySet::default() };
            let (content, bytes) = written(dir.path(), &seals, &parts);
            prop_assert_eq!(content.length(), bytes.len() as u64);
            prop_assert_eq!(content.key(), is_sealed.then_some(3));
            let (from, end) = (from.min(bytes.len()), (from + size).min(bytes.len()));
            prop_assert!(content.read(from as u64, size).unwrap() == bytes[from..end.max(from)]);
        }
    }

    #[test]
    fn truncation_at_a_chunk_boundary_is_detected() {
        let dir = tempfile::tempdir().unwrap();
        let (content, bytes) = written(dir.path(), &key(), &[CHUNK_LEN, CHUNK_LEN]);
        assert!(content.read(0, usize::MAX).unwrap() == bytes);
        let whole = std::fs::read(dir.path().join("f")).unwrap();
        std::fs::write(dir.path().join("f"), &whole[..HEADER_LEN + ENCRYPTED_CHUNK_LEN]).unwrap();
        let cut = SnapshotReader::open(Directory::open(dir.path()).map(|disk| disk.open("f").unwrap().into()).unwrap(), &key()).unwrap();
        assert!(cut.read(0, usize::MAX).unwrap_err().to_string().contains("failed authentication"));
    }
}
