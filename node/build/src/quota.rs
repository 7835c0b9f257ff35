//! Limits how much a step may write from untrusted sources, because archives and servers can claim
//! any size.

use std::io;
use std::path::Path;

/// The maximum size of a layer.
pub(crate) const MAX_LAYER_BYTES: u64 = 32 << 30;

/// Returns how many bytes may be written to a directory. A tenth of the free space is left for the
/// host's containers.
pub(crate) fn write_quota(directory: &Path) -> io::Result<u64> {
    let disk = rustix::fs::statvfs(directory)?;
    let free = disk.f_bavail.saturating_mul(disk.f_frsize);
    Ok((free - free / 10).min(MAX_LAYER_BYTES))
}
