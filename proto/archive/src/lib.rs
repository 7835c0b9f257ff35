//! Creates and extracts tar archives, preserving owners, modes, times, links, holes and extended
//! attributes. Used to transfer volumes, to populate new volumes, and to copy files into and out of
//! containers. Sockets and devices are skipped because they are meaningless on another host.
//!
//! Neither the archive nor the directory is trusted. `cluster_paths` resolves all paths, so none
//! escapes the directory, even if the tree is modified concurrently. The caller must decide which
//! files may be overwritten, and must check that they are not in use.

pub mod attributes;
mod copy;
pub mod inventory;
#[cfg(target_os = "linux")]
mod linux;
mod listing;
mod metadata;
mod pack;
#[cfg(any(test, not(target_os = "linux")))]
mod portable;
mod reader;
mod unpack;

use std::io;
use std::path::Path;

#[cfg(target_os = "linux")]
use linux as system;
#[cfg(not(target_os = "linux"))]
use portable as system;

pub use copy::{CopyOperation, CopySource, PathStat, unpack};
pub use listing::Listing;
pub use metadata::FileMetadata;
pub use pack::pack_volume;
pub use pack::{data_extents, pack, pack_directory};
pub use reader::{Entry, Reader};
pub use unpack::{is_archive, unpack_into, unpack_volume, unpack_whole};
pub use unpack::{populate_volume, unpack_upload};

/// The prefix of PAX records that hold extended attributes, as used by GNU tar and others.
const XATTR_PREFIX: &str = "SCHILY.xattr.";

/// Returns a fingerprint that distinguishes a directory from one with the same path on another host
/// or in another container.
///
/// # Errors
/// Fails if the directory does not exist.
pub fn directory_fingerprint(directory: &Path) -> io::Result<String> {
    use std::os::unix::fs::MetadataExt as _;
    let what = std::fs::metadata(directory)?;
    Ok(format!("{}.{}.{}.{}", what.dev(), what.ino(), what.ctime(), what.ctime_nsec()))
}

/// Prefixes an error with the path that caused it.
fn error_at(path: &Path, error: impl Into<io::Error>) -> io::Error {
    let error = error.into();
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests;
