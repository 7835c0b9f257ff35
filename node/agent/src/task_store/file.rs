//! The file format of the task store: a magic number followed by records, each with a length and a
//! checksum.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use super::{Record, TaskStoreError};

/// The first bytes of the file. The last byte is the format version.
const MAGIC: &[u8; 8] = b"CLEDGER\x01";
/// The size of the length and checksum that precede each record.
const HEADER_BYTES: usize = 8;
/// The maximum size of a record. A larger length indicates corruption.
const MAX_RECORD_BYTES: usize = 4 << 20;

#[derive(Debug)]
pub(super) struct LogFile {
    directory: PathBuf,
    pub(super) file: File,
    /// The offset of the end of the last intact record. The next write overwrites anything that a
    /// failed write left beyond it.
    size: u64,
}

/// The contents of a file when it was opened.
pub(super) enum FileContents {
    Records(Vec<Record>),
    /// The file was corrupt and has been moved to this path.
    Damaged(PathBuf),
}

impl LogFile {
    pub(super) fn open(directory: &Path) -> Result<(Self, FileContents), TaskStoreError> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(directory).map_err(io_error(directory, "created"))?;
        let path = directory.join("ledger");
        let file = create(&path, false)?;
        let mut bytes = Vec::new();
        (&file).read_to_end(&mut bytes).map_err(io_error(&path, "read"))?;
        let mut log = Self { directory: directory.to_owned(), file, size: 0 };
        if let Some((records, intact)) = parse(&bytes) {
            log.size = intact as u64;
            return Ok((log, FileContents::Records(records)));
        }
        let aside = directory.join("ledger.damaged");
        fs::rename(&path, &aside).map_err(io_error(&path, "moved aside"))?;
        let file = create(&path, true)?;
        Ok((Self { file, ..log }, FileContents::Damaged(aside)))
    }

    pub(super) fn size(&self) -> u64 {
        self.size
    }

    /// Writes records after the last intact one, and syncs them if `durable` is set. After a
    /// failure, the records count as not written.
    pub(super) fn append(&mut self, records: &[Record], durable: bool) -> Result<(), TaskStoreError> {
        let bytes = encode(records)?;
        self.file.write_all_at(&bytes, self.size).map_err(io_error(&self.directory, "written"))?;
        if durable {
            self.file.sync_data().map_err(io_error(&self.directory, "synced"))?;
        }
        self.size += bytes.len() as u64;
        Ok(())
    }

    /// Atomically replaces the file with one that holds these records.
    pub(super) fn replace(&mut self, records: &[Record]) -> Result<(), TaskStoreError> {
        let (path, next) = (self.directory.join("ledger"), self.directory.join("ledger.next"));
        let file = create(&next, true)?;
        let bytes = [MAGIC.as_slice(), &encode(records)?].concat();
        file.write_all_at(&bytes, 0).and_then(|()| file.sync_all()).map_err(io_error(&next, "written"))?;
        fs::rename(&next, &path).map_err(io_error(&path, "replaced"))?;
        File::open(&self.directory).and_then(|directory| directory.sync_all()).map_err(io_error(&self.directory, "synced"))?;
        (self.file, self.size) = (file, bytes.len() as u64);
        Ok(())
    }
}

fn create(path: &Path, empty: bool) -> Result<File, TaskStoreError> {
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(true).truncate(empty).mode(0o600).open(path).map_err(io_error(path, "opened"))
}

fn io_error(path: &Path, what: &'static str) -> impl FnOnce(io::Error) -> TaskStoreError {
    let path = path.to_owned();
    move |source| TaskStoreError::Io { path, what, source }
}

fn encode(records: &[Record]) -> Result<Vec<u8>, TaskStoreError> {
    let mut bytes = Vec::new();
    for record in records {
        // Fields are encoded by name so that later versions can add more.
        let body = rmp_serde::to_vec_named(record)?;
        bytes.extend_from_slice(&u32::try_from(body.len()).unwrap_or(u32::MAX).to_le_bytes());
        bytes.extend_from_slice(&crc32c::crc32c(&body).to_le_bytes());
        bytes.extend_from_slice(&body);
    }
    Ok(bytes)
}

/// Parses a file, ignoring a torn tail. Returns the records and the length of the intact part, or
/// `None` if the file is corrupt: the magic number is wrong, or intact records follow a broken one.
pub(super) fn parse(bytes: &[u8]) -> Option<(Vec<Record>, usize)> {
    if bytes.len() < MAGIC.len() && MAGIC.starts_with(bytes) {
        return Some((Vec::new(), 0));
    }
    let mut rest = bytes.strip_prefix(MAGIC.as_slice())?;
    let mut records = Vec::new();
    while let Some((body, after)) = split_record(rest) {
        records.push(cluster_msgpack::from_slice(body).ok()?);
        rest = after;
    }
    let intact_later = (1..rest.len()).any(|offset| split_record(&rest[offset..]).is_some());
    (!intact_later).then_some((records, bytes.len() - rest.len()))
}

/// Returns the body of the first record and the remaining bytes, if that record is complete and its
/// checksum matches.
fn split_record(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (header, rest) = bytes.split_at_checked(HEADER_BYTES)?;
    let length = u32::from_le_bytes(header[..4].try_into().ok()?) as usize;
    let checksum = u32::from_le_bytes(header[4..].try_into().ok()?);
    if length == 0 || length > MAX_RECORD_BYTES {
        return None;
    }
    let (body, after) = rest.split_at_checked(length)?;
    (crc32c::crc32c(body) == checksum).then_some((body, after))
}
