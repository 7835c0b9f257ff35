//! Queries the kernel's page sizes. arm64 kernels use pages of 4, 16 or 64 KiB.

use nix::unistd::{SysconfVar, sysconf};

/// Returns the page size in bytes.
pub(crate) fn size() -> usize {
    // The query cannot fail on Linux.
    sysconf(SysconfVar::PAGE_SIZE).ok().flatten().and_then(|size| usize::try_from(size).ok()).unwrap_or(64 << 10)
}

/// Returns the size of a transparent huge page in bytes, if the kernel supports them.
pub(crate) fn huge_size() -> Option<usize> {
    std::fs::read_to_string("/sys/kernel/mm/transparent_hugepage/hpage_pmd_size").ok()?.trim().parse().ok().filter(|size| *size > 0)
}
