//! The mounts that may cover the kernel's file systems in a container.

use super::{Mount, MountKind};

/// The files in `/proc` that tools such as LXCFS replace to show a container's own limits.
const REPLACEABLE_PROC_FILES: [&str; 8] = ["cpuinfo", "diskstats", "loadavg", "meminfo", "slabinfo", "stat", "swaps", "uptime"];

impl Mount {
    /// Returns whether this mounts the host's `/proc` in place of the container's.
    #[must_use]
    pub fn is_host_proc(&self) -> bool {
        let is_proc = |path: &str| path.trim_end_matches('/') == "/proc";
        is_proc(&self.target) && matches!(&self.kind, MountKind::Bind { source } if is_proc(source))
    }

    /// Returns whether the mount is allowed on `/dev`, on or in `/sys`, or on a file in `/proc`, and
    /// names such a target. Only bind mounts are, which require an operator.
    #[must_use]
    pub fn may_cover_kernel_path(&self) -> bool {
        let parts: Vec<&str> = self.target.split('/').filter(|part| !["", "."].contains(part)).collect();
        let is_plain = self.target.starts_with('/') && !self.target.contains('\0') && !parts.contains(&"..");
        let is_kernel_path = match parts[..] {
            ["dev"] | ["sys", ..] => true,
            ["proc"] => self.is_host_proc(),
            ["proc", file] => REPLACEABLE_PROC_FILES.contains(&file),
            _ => false,
        };
        matches!(self.kind, MountKind::Bind { .. }) && is_plain && is_kernel_path
    }
}
