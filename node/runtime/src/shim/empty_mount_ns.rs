//! An empty mount namespace. The spawner creates one, and each container's mount namespace starts
//! as a copy of it.
//!
//! A copy of the host's namespace would include a mount for every other container's network
//! namespace, and each start would have to clone and then unmount all of those mounts. An empty
//! namespace is also safer: while the container's file system is assembled, no symlink in the image
//! can reach the host.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};

use nix::sched::{CloneFlags, setns, unshare};
use rustix::mount::{MountPropagationFlags, UnmountFlags, mount_change, unmount};
use rustix::process::{chroot, fchdir, pivot_root};

use super::{fork, message, mount};

/// A descriptor of the empty mount namespace, or the error from creating it.
pub(super) struct EmptyMountNamespace(io::Result<OwnedFd>);

impl EmptyMountNamespace {
    pub(super) fn create() -> Self {
        Self(create_in_child())
    }

    /// Permanently leaves the host's file system. The calling process gets its own mount namespace
    /// with `root` as its root.
    pub(super) fn enter(&self, root: BorrowedFd<'_>) -> io::Result<()> {
        setns(self.0.as_ref().map_err(|error| io::Error::other(error.to_string()))?, CloneFlags::CLONE_NEWNS)?;
        unshare(CloneFlags::CLONE_NEWNS)?;
        // Mount `root` on top of the empty root instead of replacing it. This is safe because `..`
        // cannot reach the covered root, and a process that joins the namespace gets the topmost
        // mount.
        mount::attach(root, File::open("/")?)?;
        fchdir(root)?;
        Ok(chroot(".")?)
    }
}

/// Creates the namespace in a child process, because entering it is irreversible.
fn create_in_child() -> io::Result<OwnedFd> {
    let (ours, theirs) = message::pair()?;
    fork::child(move || {
        let sent = match enter_empty_namespace() {
            Ok(namespace) => message::send_packet(theirs.as_fd(), &[0], &[namespace.as_fd()]),
            Err(error) => message::send_packet(theirs.as_fd(), error.to_string().as_bytes(), &[]),
        };
        i32::from(sent.is_err())
    })?;
    let mut reason = [0; 256];
    let (length, mut given) = message::receive_packet(ours.as_fd(), &mut reason)?;
    given
        .pop()
        .ok_or_else(|| io::Error::other(format!("cannot create an empty mount namespace: {}", String::from_utf8_lossy(&reason[..length]))))
}

fn enter_empty_namespace() -> io::Result<File> {
    unshare(CloneFlags::CLONE_NEWNS)?;
    let namespace = File::open("/proc/self/ns/mnt")?;
    mount_change("/", MountPropagationFlags::REC | MountPropagationFlags::PRIVATE)?;
    let root = mount::empty(None)?;
    mount::attach(&root, File::open("/")?)?;
    fchdir(&root)?;
    pivot_root(".", ".")?;
    unmount(".", UnmountFlags::DETACH)?;
    Ok(namespace)
}
