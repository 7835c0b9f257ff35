//! A mount namespace with nothing in it. The spawner makes one, and every container's begins as a copy of it.
//!
//! A copy of the host's would have a mount for each other container's network, to be made and taken away again at each start. And while a
//! container's files are put together in here, no link of its image leads to the host: the host is not there.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};

use nix::sched::{CloneFlags, setns, unshare};
use rustix::mount::{MountPropagationFlags, UnmountFlags, mount_change, unmount};
use rustix::process::{chroot, fchdir, pivot_root};

use super::{fork, message, mount};

/// See the module; or why there is none.
pub(super) struct Void(io::Result<OwnedFd>);

impl Void {
    pub(super) fn make() -> Self {
        Self(make())
    }

    /// Leaves the host's files for good. The calling process has a namespace of its own afterwards, whose root is this mount.
    pub(super) fn enter(&self, root: BorrowedFd<'_>) -> io::Result<()> {
        setns(self.0.as_ref().map_err(|error| io::Error::other(error.to_string()))?, CloneFlags::CLONE_NEWNS)?;
        unshare(CloneFlags::CLONE_NEWNS)?;
        // The empty root stays below: `..` does not lead there, and who enters the namespace comes to the topmost mount.
        mount::attach(root, File::open("/")?)?;
        fchdir(root)?;
        Ok(chroot(".")?)
    }
}

/// A child makes it and hands it out: there is no way back from it.
fn make() -> io::Result<OwnedFd> {
    let (ours, theirs) = message::pair()?;
    fork::child(move || {
        let sent = match clear() {
            Ok(namespace) => message::post(theirs.as_fd(), &[0], &[namespace.as_fd()]),
            Err(error) => message::post(theirs.as_fd(), error.to_string().as_bytes(), &[]),
        };
        i32::from(sent.is_err())
    })?;
    let mut reason = [0; 256];
    let (length, mut given) = message::collect(ours.as_fd(), &mut reason)?;
    given
        .pop()
        .ok_or_else(|| io::Error::other(format!("there is no empty mount namespace: {}", String::from_utf8_lossy(&reason[..length]))))
}

fn clear() -> io::Result<File> {
    unshare(CloneFlags::CLONE_NEWNS)?;
    let namespace = File::open("/proc/self/ns/mnt")?;
    mount_change("/", MountPropagationFlags::REC | MountPropagationFlags::PRIVATE)?;
    let root = mount::empty()?;
    mount::attach(&root, File::open("/")?)?;
    fchdir(&root)?;
    pivot_root(".", ".")?;
    unmount(".", UnmountFlags::DETACH)?;
    Ok(namespace)
}
