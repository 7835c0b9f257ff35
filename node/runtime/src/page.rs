//! Queries the kernel's page size. arm64 kernels use pages of 4, 16 or 64 KiB.

use nix::unistd::{SysconfVar, sysconf};

/// Returns the page size in bytes.
pub(crate) fn size() -> usize {
    // The query cannot fail on Linux.
    sysconf(SysconfVar::PAGE_SIZE).ok().flatten().and_then(|size| usize::try_from(size).ok()).unwrap_or(64 << 10)
}
