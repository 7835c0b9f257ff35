//! Descriptor-based mount operations for the launcher. A mount is fully configured while detached,
//! and is then attached to a target that is also a descriptor. No path is resolved twice, so it
//! cannot be swapped in between (CVE-2021-30465).

use std::io;
use std::os::fd::{AsFd, AsRawFd as _, OwnedFd};
use std::path::Path;

use rustix::fs::CWD;
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, MoveMountFlags, OpenTreeFlags, fsconfig_create, fsconfig_set_flag, fsconfig_set_string,
    fsmount, fsopen, move_mount, open_tree,
};

use crate::spec::{Mount, MountSource};

/// Creates a detached mount from a spec. Unless it is attached, it disappears when the descriptor
/// is closed.
pub(super) fn create(mount: &Mount) -> io::Result<OwnedFd> {
    let copy = |path: &Path, how| copy(CWD, path, how).and_then(|copy| restrict(&copy, mount.flags).map(|()| copy));
    match &mount.source {
        MountSource::New(kind, options) => new(kind, options, mount.flags),
        MountSource::Path(path) => copy(path, OpenTreeFlags::empty()),
        MountSource::Tree(path) => copy(path, OpenTreeFlags::AT_RECURSIVE),
        MountSource::Link(path) => copy(path, OpenTreeFlags::AT_SYMLINK_NOFOLLOW),
        MountSource::Parent(parent) => super::parent::with_mounts(*parent, || copy(Path::new(&mount.target), OpenTreeFlags::empty())),
    }
}

pub(super) fn new(kind: &str, options: &[String], flags: MountAttrFlags) -> io::Result<OwnedFd> {
    let system = fsopen(kind, FsOpenFlags::FSOPEN_CLOEXEC)?;
    fsconfig_set_string(&system, "source", kind)?;
    for option in options.iter().filter(|option| propagation(option).is_none()) {
        match option.split_once('=') {
            Some((name, value)) => fsconfig_set_string(&system, name, value)?,
            None => fsconfig_set_flag(&system, option)?,
        }
    }
    fsconfig_create(&system)?;
    let mount = fsmount(&system, FsMountFlags::FSMOUNT_CLOEXEC, flags)?;
    if let Some(propagation) = options.iter().find_map(|option| propagation(option)) {
        mount_setattr(&mount, 0, &libc::mount_attr { attr_set: 0, attr_clr: 0, propagation, userns_fd: 0 })?;
    }
    Ok(mount)
}

/// Returns the propagation type that an option selects. A new mount is private by default.
fn propagation(option: &str) -> Option<u64> {
    match option {
        "shared" | "rshared" => Some(libc::MS_SHARED),
        "unbindable" | "runbindable" => Some(libc::MS_UNBINDABLE),
        _ => None,
    }
}

/// Creates an empty, read-only tmpfs.
pub(super) fn empty() -> io::Result<OwnedFd> {
    new("tmpfs", &["ro".to_owned()], MountAttrFlags::MOUNT_ATTR_RDONLY)
}

/// Creates a detached bind mount of an open file or directory.
pub(super) fn clone_mount(open: impl AsFd) -> io::Result<OwnedFd> {
    copy(open, Path::new(""), OpenTreeFlags::AT_EMPTY_PATH)
}

fn copy(from: impl AsFd, path: &Path, how: OpenTreeFlags) -> io::Result<OwnedFd> {
    Ok(open_tree(from, path, OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC | how)?)
}

/// Attaches a mount at `place`.
pub(super) fn attach(mount: impl AsFd, place: impl AsFd) -> io::Result<()> {
    Ok(move_mount(mount, "", place, "", MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH)?)
}

/// Makes an open file or directory read-only, without affecting submounts.
pub(super) fn make_read_only(open: impl AsFd) -> io::Result<()> {
    let set = |mount: &dyn AsFd| set_attributes(mount, MountAttrFlags::MOUNT_ATTR_RDONLY, 0);
    match set(&open) {
        // Flags can only be set on the root of a mount, so bind-mount the path onto itself.
        Err(error) if error.raw_os_error() == Some(libc::EINVAL) => {
            clone_mount(&open).and_then(|own| set(&own).and_then(|()| attach(own, open)))
        }
        other => other,
    }
}

/// Checks that the kernel has `mount_setattr`, on a mount that is never attached.
pub(crate) fn probe_mount_setattr() -> io::Result<()> {
    restrict(&empty()?, MountAttrFlags::MOUNT_ATTR_NOSUID)
}

/// Adds flags to a mount and all its submounts.
fn restrict(mount: &OwnedFd, flags: MountAttrFlags) -> io::Result<()> {
    set_attributes(mount, flags, libc::AT_RECURSIVE)
}

/// Sets mount flags. Also makes the mount private, because a clone of a host mount would otherwise
/// propagate mounts in both directions.
fn set_attributes(mount: &dyn AsFd, flags: MountAttrFlags, how: libc::c_int) -> io::Result<()> {
    let attr_set = u64::from(flags.bits());
    let times = if attr_set & libc::MOUNT_ATTR__ATIME == 0 { 0 } else { libc::MOUNT_ATTR__ATIME };
    mount_setattr(mount, how, &libc::mount_attr { attr_set, attr_clr: times, propagation: libc::MS_PRIVATE, userns_fd: 0 })
}

fn mount_setattr(mount: &dyn AsFd, how: libc::c_int, desired: &libc::mount_attr) -> io::Result<()> {
    let (mount, how) = (mount.as_fd().as_raw_fd(), libc::AT_EMPTY_PATH | how);
    // SAFETY: the path and the attributes outlive the call, and the size passed matches the
    // attributes.
    #[expect(unsafe_code, reason = "no dependency wraps mount_setattr(2)")]
    let result =
        unsafe { libc::syscall(libc::SYS_mount_setattr, mount, c"".as_ptr(), how, std::ptr::from_ref(desired), size_of_val(desired)) };
    match (result, io::Error::last_os_error()) {
        (0, _) => Ok(()),
        (_, error) if error.raw_os_error() == Some(libc::ENOSYS) => Err(io::Error::other("containers need Linux 5.12 or later")),
        (_, error) => Err(error),
    }
}
