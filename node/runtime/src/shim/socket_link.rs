//! Puts a link to the daemon's socket where a container wants docker's ([`crate::docker_socket`]). Called by the launcher when the container's
//! mounts are made, before its program runs.
//!
//! The link is mounted, not written: the place may be read-only, or in a volume that others see. libcontainer cannot mount a link, it follows it.

use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::path::Path;

use nix::sched::{CloneFlags, setns};
use nix::sys::wait::{WaitStatus, waitpid};
use rustix::fs::{CWD, Mode, OFlags};
use rustix::mount::{MoveMountFlags, OpenTreeFlags, move_mount, open_tree};

use super::{fork, root};
use crate::docker_socket;
use crate::process_id::ProcessId;
use crate::record::{Folder, Record};

/// Mounts all links of a container whose first process waits.
pub(super) fn mount(folder: &Folder, record: &Record, init: ProcessId) -> io::Result<()> {
    if record.docker_socket.is_none() {
        return Ok(());
    }
    let link = folder.stage().join("docker.sock");
    std::os::unix::fs::symlink(docker_socket::inside(), &link)?;
    let init = init.open().ok_or_else(|| io::Error::other("its first process has ended"))?;
    docker_socket::targets(&record.config.spec.container).try_for_each(|target| {
        // A process of its own: there is no way back from the container's root.
        let child = fork::child(|| within(&init, &link, target).map_or_else(|error| error.raw_os_error().unwrap_or(libc::EIO), |()| 0))?;
        match waitpid(child, None)? {
            WaitStatus::Exited(_, 0) => Ok(()),
            WaitStatus::Exited(_, code) => Err(io::Error::from_raw_os_error(code)),
            other => Err(io::Error::other(format!("{other:?}"))),
        }
    })
}

/// It stands in the container's root when it looks for the target, so no link of the image leads out.
fn within(init: &OwnedFd, link: &Path, target: &str) -> io::Result<()> {
    let link = open_tree(CWD, link, OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::AT_SYMLINK_NOFOLLOW)?;
    setns(init, CloneFlags::CLONE_NEWNS)?;
    let top = rustix::fs::open("/", OFlags::PATH | OFlags::DIRECTORY, Mode::empty())?;
    let place = root::open_in(top.as_fd(), target, OFlags::PATH)?;
    Ok(move_mount(&link, "", &place, "", MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH)?)
}
