//! Enters the namespaces of the container that a new container shares them with.

use std::fs::File;
use std::io;

use nix::sched::{CloneFlags, setns};

use crate::process_id::ProcessId;

/// Moves the calling process into a namespace of `parent`, such as `ipc`. A PID namespace applies
/// only to the children that are created afterwards.
pub(super) fn enter(parent: ProcessId, kind: &str) -> io::Result<()> {
    // The host's `/proc` is used, because the caller's own PID namespace has other numbers. The
    // process is checked afterwards, in case its PID was reused.
    let namespace = File::open(format!("/proc/{}/ns/{kind}", parent.pid)).ok().filter(|_| parent.is_alive());
    let namespace = namespace.ok_or_else(|| io::Error::other("the container whose namespace it shares has exited"))?;
    Ok(setns(namespace, CloneFlags::empty())?)
}

/// Calls `step` in the mount namespace of `parent`. The kernel copies a mount only within the
/// caller's own namespace.
pub(super) fn with_mounts<T>(parent: ProcessId, step: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let own = File::open("/proc/self/ns/mnt")?;
    enter(parent, "mnt")?;
    let result = step();
    setns(own, CloneFlags::CLONE_NEWNS)?;
    result
}
