//! Unpacks one layer into a directory in overlayfs format.
//!
//! Layers are untrusted. `cluster_paths` resolves every entry below the layer's directory and never
//! follows a symlink. Device nodes are skipped, because a container only gets the devices in its
//! own `/dev`. The store unpacks into a temporary directory, which only becomes visible once the
//! layer is complete and its digest is verified.

mod directories;
mod entry;
mod lower;
mod name;
mod overlay;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use crate::compression;
use crate::limited_reader::LimitedReader;
use crate::limits::{MAX_COMPRESSION_RATIO, MAX_LAYER_BYTES, MAX_LAYER_ENTRIES, RATIO_EXEMPT_BYTES};
use cluster_archive::Reader;
use cluster_oci::Digest;
use entry::{UnpackBudget, Unpacker};
pub(crate) use lower::LowerLayers;

/// An error from unpacking a layer.
#[derive(Debug)]
pub(crate) enum UnpackError {
    /// The layer is corrupt or malicious.
    Invalid(String),
    /// A disk operation failed.
    Disk(String, io::Error),
}

/// A layer that was unpacked.
#[derive(Debug)]
pub(crate) struct Unpacked {
    /// The digest of its uncompressed tar.
    pub(crate) diff_id: Digest,
    /// The total size of its files in bytes, excluding holes.
    pub(crate) size: u64,
    /// The part of `size` that was copied from lower layers.
    pub(crate) copied: u64,
    /// Whether the layer depends on its lower layers and is only valid on top of them.
    pub(crate) uses_lower: bool,
    /// The number of skipped entries (device nodes) of each kind.
    pub(crate) skipped: BTreeMap<&'static str, u64>,
}

/// Unpacks the layer in `blob` into the empty directory `into`, on top of `lowers` (lowest first).
/// The layer may copy up to `copies` bytes from `lowers`. `free` is the free disk space; a layer
/// with a suspicious compression ratio may use half of it.
pub(crate) fn unpack(blob: &Path, into: &Path, lowers: &[PathBuf], copies: u64, free: u64) -> Result<Unpacked, UnpackError> {
    let disk = |error| UnpackError::Disk(format!("failed to open {}", blob.display()), error);
    let file = File::open(blob).map_err(disk)?;
    let packed = file.metadata().map_err(disk)?.len();
    let stream = compression::open(file).map_err(read_error)?;
    let written = packed.saturating_mul(MAX_COMPRESSION_RATIO).max(RATIO_EXEMPT_BYTES).max(free / 2);
    unpack_stream(LimitedReader::new(stream, MAX_LAYER_BYTES), into, lowers, UnpackBudget { apparent: MAX_LAYER_BYTES, written, copies })
}

fn unpack_stream<R: Read>(
    mut tape: LimitedReader<R>,
    into: &Path,
    lowers: &[PathBuf],
    room: UnpackBudget,
) -> Result<Unpacked, UnpackError> {
    let mut unpacker = Unpacker::new(into, lowers, room)?;
    let (mut tar, mut count) = (Reader::for_image(&mut tape), 0);
    while let Some(entry) = tar.next_entry().map_err(read_error)? {
        count += 1;
        if count > MAX_LAYER_ENTRIES {
            return Err(UnpackError::Invalid(format!("it has more than {MAX_LAYER_ENTRIES} entries")));
        }
        unpacker.add(&entry, &mut tar)?;
    }
    let done = unpacker.finish()?;
    let diff_id = tape.finish().map_err(read_error)?;
    Ok(Unpacked { diff_id, size: done.size, copied: done.copied, uses_lower: done.uses_lower, skipped: done.skipped })
}

/// Returns the error for a stream that is truncated, corrupt or exceeds a limit.
fn read_error(error: io::Error) -> UnpackError {
    UnpackError::Invalid(format!("the data cannot be read: {error}"))
}

#[cfg(test)]
mod tests;
