//! Files as a tar and back, with all that they have: owners, modes, times, links, holes, extended attributes. Volumes travel so, folders that a new
//! volume begins with, and what is copied into a container or out of it. Sockets and devices stay behind: they mean nothing elsewhere.
//!
//! Neither side trusts the other. Both work from the open folder and let the kernel refuse every way out of it, whoever changes paths meanwhile, or
//! sends the archive. What may stand in whose place, and whether anybody uses it, is for the caller.

pub mod attributes;
mod copy;
#[cfg(target_os = "linux")]
mod linux;
mod listing;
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

pub use copy::{Copy, Source, Stat, unpack};
pub use listing::Listing;
pub use pack::pack_volume;
pub use pack::{pack, pack_folder, parts};
pub use unpack::fill;
pub use unpack::{is_archive, unpack_into, unpack_volume};

/// What an extended attribute is called in a tar, as GNU tar and others have it.
const ATTRIBUTE: &str = "SCHILY.xattr.";

/// What tells a folder from one with the same path on another host, or in another container.
///
/// # Errors
/// When there is none.
pub fn mark(folder: &Path) -> io::Result<String> {
    use std::os::unix::fs::MetadataExt as _;
    let what = std::fs::metadata(folder)?;
    Ok(format!("{}.{}.{}.{}", what.dev(), what.ino(), what.ctime(), what.ctime_nsec()))
}

/// The cause with its path.
fn at(path: &Path, error: impl Into<io::Error>) -> io::Error {
    let error = error.into();
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests;
