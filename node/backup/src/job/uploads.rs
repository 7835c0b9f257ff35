//! Backs up, restores and moves the record of what uploads have put into a volume. Without it, a node would
//! take each difference between the restored files and the deployed ones for the work of a container.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf as _, Bytes};
use cluster_runtime::{UPLOAD_RECORD, mark_upload_record_as_restored};
use rustix::fs::FileType;

use crate::repository::{Content, Snapshot};
use crate::tree::{Entry, Stamp};

/// The largest record that is restored, which is enough for about a million files.
const MAX_BYTES: usize = 256 << 20;

/// The record, as it was before its volume was captured.
pub(super) struct UploadRecord {
    path: PathBuf,
    pub(super) bytes: Bytes,
}

impl UploadRecord {
    /// Reads the record beside a volume's data, if there is one.
    pub(super) fn read(data: &Path) -> Option<Self> {
        let path = data.with_file_name(UPLOAD_RECORD);
        fs::read(&path).ok().filter(|bytes| bytes.len() <= MAX_BYTES).map(|bytes| Self { path, bytes: bytes.into() })
    }

    /// Adds the record to a snapshot and returns its size. It is left out if a deploy has changed it
    /// during the capture, because it then may not describe the captured files.
    pub(super) fn add_to(&self, content: &mut Content) -> u64 {
        if !fs::read(&self.path).is_ok_and(|now| now == self.bytes) {
            return 0;
        }
        let (bytes, open, size) = (self.bytes.clone(), Arc::clone(&content.open), self.bytes.len() as u64);
        let entry = Entry::private(Path::new("/").join(UPLOAD_RECORD), FileType::RegularFile);
        content.entries.push(Entry { stamp: Stamp { size, ..Stamp::default() }, ..entry });
        content.open =
            Arc::new(move |entry| if entry.path.is_absolute() { Ok(Some(Box::new(bytes.clone().reader()))) } else { open(entry) });
        size
    }
}

/// Writes the record in a snapshot, if it has one, beside the restored data.
pub(super) fn restore(snapshot: &Snapshot<'_>, data: &Path) -> io::Result<()> {
    let Some(node) = snapshot.children(None)?.into_iter().find(|node| node.name == UPLOAD_RECORD) else { return Ok(()) };
    let mut record = Vec::new();
    snapshot.read(&node, |part| {
        record.extend_from_slice(&part);
        if record.len() <= MAX_BYTES { Ok(()) } else { Err(io::Error::other("the record of the uploads is too large")) }
    })?;
    write(data, &record)
}

/// Writes a record from another host beside a volume's data.
pub(super) fn write(data: &Path, record: &[u8]) -> io::Result<()> {
    let path = data.with_file_name(UPLOAD_RECORD);
    fs::write(&path, record)?;
    mark_upload_record_as_restored(&path).map_err(crate::context("the record of the uploads is not valid"))
}
