//! Protects the binary from the containers whose first process it becomes.
//!
//! A container can keep a descriptor of `/proc/1/exe`, and reopen it for writing once no process runs the binary
//! (CVE-2019-5736). The shim is therefore executed from a read-only mount of that one file. The mount belongs to no
//! namespace, so nobody can make it writable, and it keeps the file even after an upgrade has replaced it.

use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::Path;

use rustix::fs::{Mode, OFlags, open};

use crate::shim::read_only_clone;

/// Returns a descriptor through which `program` can be executed and read, but never written.
pub(super) fn open_protected(program: &Path) -> io::Result<OwnedFd> {
    let open_path = |path: &Path| open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty());
    let mount = read_only_clone(open_path(program)?)?;
    // Closing the mount's own descriptor detaches it from its anonymous namespace.
    Ok(open_path(Path::new(&format!("/proc/self/fd/{}", mount.as_raw_fd())))?)
}
