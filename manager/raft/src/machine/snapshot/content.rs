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
use crate::seal::{self, Key, OVERHEAD, Seals};

const MAGIC: &[u8; 8] = b"CLSNAP02";
const LABEL: usize = 16;
const HEAD: usize = MAGIC.len() + LABEL;
/// The plaintext size of one chunk.
const PIECE: usize = 64 << 10;
/// The size of one chunk on disk.
const SEALED: usize = PIECE + OVERHEAD;

/// Returns the associated data that binds a chunk to its file and position.
fn place(label: &[u8; LABEL], number: usize, is_last: bool) -> Vec<u8> {
    [&b"snapshot"[..], label, &(number as u64).to_le_bytes(), &[u8::from(is_last)]].concat()
}

fn offset(number: usize) -> u64 {
    (HEAD + number * SEALED) as u64
}

/// An open snapshot file, decrypted on read.
#[derive(Debug, Clone)]
pub(super) struct Content {
    file: Arc<dyn DiskFile>,
    length: usize,
    seal: Option<Seal>,
}

/// The encryption parameters of a file.
#[derive(Debug, Clone)]
struct Seal {
    seals: Seals,
    label: [u8; LABEL],
    key: u32,
}

impl Content {
    /// Reads the header of a file.
    pub(super) fn open(file: Arc<dyn DiskFile>, seals: &Seals) -> io::Result<Self> {
        let length = usize::try_from(file.length()?).map_err(|_| io::ErrorKind::FileTooLarge)?;
        let mut head = vec![0; length.min(HEAD + OVERHEAD)];
        file.read_at(0, &mut head)?;
        let label = head.strip_prefix(MAGIC).and_then(|rest| rest.split_first_chunk::<LABEL>());
        let Some((label, first)) = label else {
            seals.take_open().map_err(super::damaged)?;
            return Ok(Self { file, length, seal: None });
        };
        let key = seal::number(first).ok_or_else(|| super::damaged("it is truncated"))?;
        let (whole, rest) = ((length - HEAD) / SEALED, (length - HEAD) % SEALED);
        let length = whole * PIECE + rest.saturating_sub(OVERHEAD);
        Ok(Self { file, length, seal: Some(Seal { seals: seals.clone(), label: *label, key }) })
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
            let piece = self.open_piece(seal, at / PIECE)?;
            bytes.extend_from_slice(&piece[at % PIECE..piece.len().min(end - at / PIECE * PIECE)]);
        }
        Ok(bytes)
    }

    fn open_piece(&self, seal: &Seal, number: usize) -> io::Result<Vec<u8>> {
        let left = self.length - number * PIECE;
        let mut sealed = vec![0; left.min(PIECE) + OVERHEAD];
        self.file.read_at(offset(number), &mut sealed)?;
        seal.seals.open(&place(&seal.label, number, left <= PIECE), &sealed).map_err(super::damaged)
    }
}

/// Writes a new snapshot file sequentially.
pub struct Fresh {
    file: Box<dyn DiskFile>,
    seals: Seals,
    seal: Option<(Arc<Key>, [u8; LABEL])>,
    /// The next write offset in a plaintext file, or the number of the last chunk in an encrypted
    /// file.
    next: usize,
    /// The plaintext of the last chunk, which is encrypted again when more data is appended.
    last: Vec<u8>,
}

impl Fresh {
    pub(crate) fn new(file: Box<dyn DiskFile>, seals: &Seals) -> io::Result<Self> {
        let seal = seals.newest().map(|key| (key, rand::random::<[u8; LABEL]>()));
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
        // Split off all chunks except the last at once, because a large state has many.
        let rest = self.last.split_off(self.last.len().saturating_sub(1) / PIECE * PIECE);
        for piece in std::mem::replace(&mut self.last, rest).chunks(PIECE) {
            self.file.write_at(offset(self.next), &key.seal(&place(label, self.next, false), piece))?;
            self.next += 1;
        }
        self.file.write_at(offset(self.next), &key.seal(&place(label, self.next, true), &self.last))
    }

    /// Syncs the file and opens it for reading.
    pub(super) fn finish(self) -> io::Result<Content> {
        if !bug!(SnapshotNotSynced) {
            self.file.sync()?;
        }
        Content::open(self.file.into(), &self.seals)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::disk::Disk as _;
    use crate::disk::directory::Directory;

    fn written(dir: &std::path::Path, seals: &Seals, parts: &[usize]) -> (Content, Vec<u8>) {
        let mut fresh = Fresh::new(Directory::open(dir).unwrap().create("f", 0).unwrap(), seals).unwrap();
        let bytes: Vec<u8> = (0..parts.iter().sum()).map(|_| rand::random()).collect();
        let mut from = 0;
        for part in parts {
            fresh.append(&bytes[from..from + part]).unwrap();
            from += part;
        }
        (fresh.finish().unwrap(), bytes)
    }

    fn key() -> Seals {
        let seals = Seals::default();
        seals.replace([Key::new(3, &[3; 32])], true);
        seals
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn any_part_is_read_as_it_was_written(
            parts in proptest::collection::vec(1_usize..3 * PIECE, 1..4), from in 0..4 * PIECE, size in 0..2 * PIECE, is_sealed: bool,
        ) {
            let dir = tempfile::tempdir().unwrap();
            let seals = if is_sealed { key() } else { Seals::default() };
            let (content, bytes) = written(dir.path(), &seals, &parts);
            prop_assert_eq!(content.length(), bytes.len() as u64);
            prop_assert_eq!(content.key(), is_sealed.then_some(3));
            let (from, end) = (from.min(bytes.len()), (from + size).min(bytes.len()));
            prop_assert!(content.read(from as u64, size).unwrap() == bytes[from..end.max(from)]);
        }
    }

    #[test]
    fn a_piece_at_the_edge_is_whole_and_one_that_is_cut_off_is_missed() {
        let dir = tempfile::tempdir().unwrap();
        let (content, bytes) = written(dir.path(), &key(), &[PIECE, PIECE]);
        assert!(content.read(0, usize::MAX).unwrap() == bytes);
        let whole = std::fs::read(dir.path().join("f")).unwrap();
        std::fs::write(dir.path().join("f"), &whole[..HEAD + SEALED]).unwrap();
        let cut = Content::open(Directory::open(dir.path()).map(|disk| disk.open("f").unwrap().into()).unwrap(), &key()).unwrap();
        assert!(cut.read(0, usize::MAX).unwrap_err().to_string().contains("failed authentication"));
    }
}
