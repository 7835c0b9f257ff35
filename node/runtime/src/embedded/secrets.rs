//! Finds the secrets that are masked in a container's output. They are only in memory, so a new agent
//! reads them from the running container, and reports no output of one that has exited meanwhile.

use std::os::fd::AsFd as _;

use cluster_types::{FileKind, FileMount, Payload};
use rustix::fs::{Mode, OFlags};

use crate::OutputMask;
use crate::process_id::ProcessId;
use crate::record::Record;
use crate::shim::read_text;

fn mounts(record: &Record) -> &[FileMount] {
    &record.config.spec.container.values
}

fn is_secret(mount: &FileMount) -> bool {
    mount.kind == FileKind::Secret && !mount.fills
}

/// Returns the mask of a container whose values this agent has not seen.
pub(super) fn without_values(record: &Record) -> OutputMask {
    if mounts(record).iter().any(is_secret) { OutputMask::for_unknown_secrets() } else { OutputMask::default() }
}

/// Returns the mask of a container that starts with `values`, which are in the order of its spec.
pub(super) fn at_start(record: &Record, values: &[Payload]) -> OutputMask {
    OutputMask::new(mounts(record).iter().zip(values).filter(|(mount, _)| is_secret(mount)).map(|(_, value)| value.bytes()))
}

/// Returns the mask of a container that an earlier agent has started.
pub(super) fn of_running(record: &Record, init: ProcessId) -> OutputMask {
    let root = rustix::fs::open(format!("/proc/{}/root", init.pid), OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty());
    let Ok(root) = root else { return without_values(record) };
    let texts = Vec::from_iter(mounts(record).iter().filter(|mount| is_secret(mount)).map(|mount| read_text(root.as_fd(), &mount.target)));
    // The files vanish when the container exits.
    if init.is_alive() { OutputMask::new(texts.iter().map(String::as_bytes)) } else { without_values(record) }
}
