//! Replaces a small JSON file durably, even on a full disk, so that a full host can still hand its volumes over.
//!
//! The text is written into a spare file, which then changes places with the real one. Both files keep their blocks.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, RenameFlags, renameat_with};

/// The files are padded with spaces to a multiple of this, so that their texts can grow.
const PADDED_BYTES: usize = 16 << 10;

/// Returns the path of the spare file, which must be deleted together with the real one.
#[must_use]
pub fn spare(path: &Path) -> PathBuf {
    path.with_added_extension("new")
}

/// Replaces or creates a file.
///
/// # Errors
/// The disk fails, or is full before the file has been written twice.
pub fn replace(path: &Path, json: &[u8]) -> io::Result<()> {
    let (spare, directory) = (spare(path), File::open(path.with_file_name("."))?);
    // After a crash in an earlier call, the disk may still have the spare under the real name.
    directory.sync_all()?;
    let mut text = json.to_vec();
    text.resize(json.len().next_multiple_of(PADDED_BYTES), b' ');
    let mut file = File::options().write(true).create(true).truncate(false).open(&spare)?;
    file.write_all(&text)?;
    file.set_len(text.len() as u64)?;
    file.sync_all()?;
    // There is nothing to exchange with at first, and some file systems cannot do it.
    renameat_with(CWD, &spare, CWD, path, RenameFlags::EXCHANGE).or_else(|_| fs::rename(&spare, path))?;
    directory.sync_all()
}
