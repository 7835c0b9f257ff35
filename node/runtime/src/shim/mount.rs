//! Descriptor-based mount operations for the launcher. A mount is fully configured while detached,
//! and is then attached to a target that is also a descriptor. No path is resolved twice, so it
//! cannot be swapped in between (CVE-2021-30465).

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd, OwnedFd};
use std::path::Path;

use nix::sched::{CloneFlags, setns};
use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};
use rustix::io::Errno;
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, MoveMountFlags, OpenTreeFlags, fsconfig_create, fsconfig_set_flag, fsconfig_set_string,
    fsmount, fsopen, move_mount, open_tree,
};

use crate::confinement::relabel;
use crate::record::Record;
use crate::spec::{Mount, MountSource};

/// The host's mount namespace, if a mount is shared with it. The launcher's own copy only receives mounts.
pub(super) struct HostMounts(Option<File>);

impl HostMounts {
    pub(super) fn open(record: &Record) -> io::Result<Self> {
        let is_needed = record.config.spec.container.mounts.iter().any(|mount| mount.sharing.propagation.is_shared());
        is_needed.then(|| File::open("/proc/self/ns/mnt")).transpose().map(Self)
    }

    fn copy_shared(&self, path: &Path) -> io::Result<OwnedFd> {
        let own = File::open("/proc/self/ns/mnt")?;
        self.0.iter().try_for_each(|host| setns(host, CloneFlags::CLONE_NEWNS))?;
        let copied = check_shared(path).and_then(|()| copy(CWD, path, OpenTreeFlags::AT_RECURSIVE));
        setns(own, CloneFlags::CLONE_NEWNS)?;
        copied
    }
}

/// A shared mount that has left its peer group for a moment, and a copy that has stayed in the group.
pub(super) struct PausedSharing {
    mount: OwnedFd,
    peer: OwnedFd,
}

impl PausedSharing {
    /// Makes the mount private on which a resolved path lies, or would be created.
    pub(super) fn at(root: BorrowedFd<'_>, place: &Path) -> io::Result<Self> {
        let is_mount_root = |open: &OwnedFd| {
            statx(open, "", AtFlags::EMPTY_PATH, StatxFlags::empty())
                .is_ok_and(|it| it.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
        };
        let mut existing = place.ancestors().filter_map(|path| super::resolve_path::open(root, path).ok());
        let mount = existing.find(is_mount_root).ok_or(io::ErrorKind::NotFound)?;
        let peer = clone_mount(&mount)?;
        set_attributes(&mount, MountAttrFlags::empty(), 0, libc::MS_PRIVATE)?;
        Ok(Self { mount, peer })
    }

    pub(super) fn resume(self) -> io::Result<()> {
        let by_descriptor = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH;
        match move_mount(self.peer, "", self.mount, "", by_descriptor | MoveMountFlags::MOVE_MOUNT_SET_GROUP) {
            Err(Errno::INVAL) => Err(io::Error::other("a mount within a shared one needs Linux 5.15 or later")),
            other => Ok(other?),
        }
    }
}

/// Fails unless a path is on a shared mount. The container's mounts would otherwise stay hidden.
fn check_shared(path: &Path) -> io::Result<()> {
    let id = statx(CWD, path, AtFlags::empty(), StatxFlags::MNT_ID)?.stx_mnt_id;
    let (mounts, start) = (String::from_utf8_lossy(&std::fs::read("/proc/self/mountinfo")?).into_owned(), format!("{id} "));
    let fields = mounts.lines().find(|line| line.starts_with(&start)).and_then(|line| line.split(" - ").next()).unwrap_or_default();
    if fields.split(' ').any(|field| field.starts_with("shared:")) {
        return Ok(());
    }
    let point = fields.split(' ').nth(4).unwrap_or("/");
    Err(io::Error::other(format!("{} is not on a shared mount: run `mount --make-shared {point}` on the host", path.display())))
}

/// Creates a detached mount from a spec. Unless it is attached, it disappears when the descriptor
/// is closed. `context` is the SELinux context for a new file system.
pub(super) fn create(mount: &Mount, context: Option<&str>, host: &HostMounts) -> io::Result<OwnedFd> {
    let with_flags = |copy: OwnedFd, propagation| set_attributes(&copy, mount.flags, libc::AT_RECURSIVE, propagation).map(|()| copy);
    let private = |path: &Path, how| with_flags(copy(CWD, path, how)?, libc::MS_PRIVATE);
    match &mount.source {
        MountSource::New(kind, options) => new_with_context(kind, options, mount.flags, context),
        MountSource::Path(path) => private(path, OpenTreeFlags::empty()),
        MountSource::Tree(path) => private(path, OpenTreeFlags::AT_RECURSIVE),
        MountSource::Slave(path) => with_flags(copy(CWD, path, OpenTreeFlags::AT_RECURSIVE)?, libc::MS_SLAVE),
        MountSource::Shared(path) => with_flags(host.copy_shared(path)?, libc::MS_SHARED),
        MountSource::Link(path) => private(path, OpenTreeFlags::AT_SYMLINK_NOFOLLOW),
        MountSource::Parent(parent) => super::parent::with_mounts(*parent, || private(Path::new(&mount.target), OpenTreeFlags::empty())),
    }
}

pub(super) fn new_with_context(kind: &str, options: &[String], flags: MountAttrFlags, context: Option<&str>) -> io::Result<OwnedFd> {
    match (kind, context) {
        ("tmpfs" | "devpts", Some(context)) => new(kind, &[options, &[format!("context={context}")]].concat(), flags),
        // This file system already exists with its namespace, so it takes no options.
        ("mqueue", Some(context)) => {
            let mount = new(kind, options, flags)?;
            relabel::file(&cluster_paths::descriptor_path(&mount).join("."), context).map(|()| mount)
        }
        _ => new(kind, options, flags),
    }
}

fn new(kind: &str, options: &[String], flags: MountAttrFlags) -> io::Result<OwnedFd> {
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
pub(super) fn empty(context: Option<&str>) -> io::Result<OwnedFd> {
    new_with_context("tmpfs", &["ro".to_owned()], MountAttrFlags::MOUNT_ATTR_RDONLY, context)
}

/// Creates a detached bind mount of an open file or directory.
pub(super) fn clone_mount(open: impl AsFd) -> io::Result<OwnedFd> {
    copy(open, Path::new(""), OpenTreeFlags::AT_EMPTY_PATH)
}

/// Like [`clone_mount`], but read-only.
pub(crate) fn read_only_clone(open: impl AsFd) -> io::Result<OwnedFd> {
    let mount = clone_mount(open)?;
    set_attributes(&mount, MountAttrFlags::MOUNT_ATTR_RDONLY, 0, libc::MS_PRIVATE)?;
    Ok(mount)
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
    let set = |mount: &dyn AsFd| set_attributes(mount, MountAttrFlags::MOUNT_ATTR_RDONLY, 0, libc::MS_PRIVATE);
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
    set_attributes(&empty(None)?, MountAttrFlags::MOUNT_ATTR_NOSUID, libc::AT_RECURSIVE, libc::MS_PRIVATE)
}

/// Sets mount flags and the propagation. A clone of a host mount would otherwise propagate mounts in
/// both directions.
fn set_attributes(mount: &dyn AsFd, flags: MountAttrFlags, how: libc::c_int, propagation: libc::c_ulong) -> io::Result<()> {
    let attr_set = u64::from(flags.bits());
    let times = if attr_set & libc::MOUNT_ATTR__ATIME == 0 { 0 } else { libc::MOUNT_ATTR__ATIME };
    mount_setattr(mount, how, &libc::mount_attr { attr_set, attr_clr: times, propagation, userns_fd: 0 })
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
