//! Assembles a container's file system in the launcher: the root, device nodes, kernel file systems
//! and requested mounts.
//!
//! The order matters for security. Devices, sysctls and masked paths are set up while all mounts
//! are still new and private, so no symlink can have been planted in their paths (CVE-2025-31133,
//! CVE-2025-52881). Mounts that others can write to come last.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};

use cluster_paths::Policy;
use cluster_types::Cause;
use rustix::fs::{AtFlags, FileType, Gid, Mode, OFlags, Uid, chownat, makedev, mknodat, symlinkat, unlinkat};
use rustix::io::Errno;
use rustix::process::umask;

use super::empty_mount_ns::EmptyMountNamespace;
use super::launch::{LaunchError, failed};
use super::mount::HostMounts;
use super::{mount, resolve_path};
use crate::devices::Device;
use crate::spec::{Mount, MountSource, Spec};

/// The symlinks in `/dev` and their targets.
const DEV_SYMLINKS: [(&str, &str); 5] = [
    ("fd", "/proc/self/fd"),
    ("stdin", "/proc/self/fd/0"),
    ("stdout", "/proc/self/fd/1"),
    ("stderr", "/proc/self/fd/2"),
    ("ptmx", "pts/ptmx"),
];

/// Builds the file system and makes it the root of the calling process, which must already be in
/// the container's other namespaces. Returns the container's `/dev/null`.
pub(super) fn enter(void: &EmptyMountNamespace, root: BorrowedFd<'_>, spec: &Spec, host: &HostMounts) -> Result<OwnedFd, LaunchError> {
    let create = |desired: &Mount| create_mount(desired, spec.mount_context.as_deref(), host);
    let create_all = |mounts: &[Mount]| mounts.iter().map(create).collect::<Result<Vec<_>, _>>();
    let (dev, system, asked) = (create(&spec.dev)?, create_all(&spec.system)?, create_all(&spec.mounts)?);
    void.enter(root).map_err(failed("enter the container's root file system"))?;
    attach(root, &spec.dev, &dev, Path::new(&spec.dev.target))?;
    fill_dev(root, &dev, &spec.devices)?;
    spec.system.iter().zip(&system).try_for_each(|(desired, made)| attach(root, desired, made, Path::new(&desired.target)))?;
    link_controllers(root, &spec.cgroup_links).map_err(failed("create the symlinks in the container's /sys/fs/cgroup"))?;
    if resolve_path::open(root, Path::new("proc/kcore")).is_ok() {
        symlinkat("/proc/kcore", &dev, "core").map_err(failed("create the symlinks in the container's /dev"))?;
    }
    for (name, value) in &spec.default_sysctls {
        // Ignore errors. Setting `ping_group_range` fails if the host runs in a user namespace that
        // does not map the whole range of group IDs.
        let _ = set_sysctl(root, name, value);
    }
    spec.sysctls.iter().try_for_each(|(name, value)| set_sysctl(root, name, value))?;
    let null = cluster_paths::open(root, "dev/null", OFlags::RDWR, Policy::NoSymlinks).map_err(failed("open the container's /dev/null"))?;
    protect_paths(root, spec, &null).map_err(failed("mask sensitive paths in the container"))?;
    spec.null_replacement.iter().try_for_each(|device| make_device(root, device)).map_err(failed("replace the container's /dev/null"))?;
    attach_requested(root, &spec.mounts, &asked)?;
    if spec.is_read_only {
        mount::make_read_only(root).map_err(failed("make the container's root file system read-only"))?;
    }
    Ok(null)
}

/// Attaches the requested mounts. One that lies within a shared mount is kept from the host, where it
/// would hide files and outlast the container.
fn attach_requested(root: BorrowedFd<'_>, mounts: &[Mount], made: &[OwnedFd]) -> Result<(), LaunchError> {
    let mut attached: Vec<(PathBuf, &MountSource)> = Vec::new();
    for (desired, made) in mounts.iter().zip(made) {
        let place = resolve_path::resolve_mount_target(root, desired).map_err(invalid_mount)?;
        let failed = |error| mount_error(desired, &error);
        let is_in_shared = matches!(attached.iter().rfind(|(outer, _)| place.starts_with(outer)), Some((_, MountSource::Shared(_))));
        let paused = is_in_shared.then(|| mount::PausedSharing::at(root, &place)).transpose().map_err(failed)?;
        attach(root, desired, made, &place)?;
        paused.map_or(Ok(()), mount::PausedSharing::resume).map_err(failed)?;
        attached.push((place, &desired.source));
    }
    Ok(())
}

fn link_controllers(root: BorrowedFd<'_>, links: &[(String, String)]) -> Result<(), Errno> {
    links.iter().try_for_each(|(name, target)| symlinkat(target, resolve_path::open(root, Path::new("sys/fs/cgroup"))?, name))
}

fn create_mount(desired: &Mount, context: Option<&str>, host: &HostMounts) -> Result<OwnedFd, LaunchError> {
    mount::create(desired, context, host).map_err(|error| match (&desired.source, error.kind()) {
        (MountSource::Tree(source) | MountSource::Slave(source) | MountSource::Shared(source), io::ErrorKind::NotFound) => {
            invalid_mount(format!("invalid mount: the bind source path does not exist: {}", source.display()))
        }
        _ => mount_error(desired, &error),
    })
}

fn attach(root: BorrowedFd<'_>, desired: &Mount, made: &OwnedFd, place: &Path) -> Result<(), LaunchError> {
    let attach = || {
        let is_directory = resolve_path::is_directory(made)?;
        let place = resolve_path::ensure(root, place, is_directory)?;
        match (is_directory, resolve_path::is_directory(&place)?) {
            (true, false) => Err(io::Error::other("a directory cannot be mounted on a file")),
            (false, true) => Err(io::Error::other("a file cannot be mounted on a directory")),
            _ => mount::attach(made, place),
        }
    };
    attach().map_err(|error| mount_error(desired, &error))
}

fn mount_error(desired: &Mount, error: &io::Error) -> LaunchError {
    LaunchError::Failed(format!("cannot mount {}: {error}", desired.target)).because(Cause::Mount)
}

fn invalid_mount(reason: String) -> LaunchError {
    LaunchError::Rejected(reason).because(Cause::Mount)
}

fn fill_dev(root: BorrowedFd<'_>, dev: &OwnedFd, devices: &[Device]) -> Result<(), LaunchError> {
    DEV_SYMLINKS
        .into_iter()
        .try_for_each(|(name, target)| symlinkat(target, dev, name))
        .map_err(failed("create the symlinks in the container's /dev"))?;
    let not_made = |device: &Device, error| LaunchError::Failed(format!("cannot create the device {}: {error}", device.path));
    devices.iter().try_for_each(|device| make_device(root, device).map_err(|error| not_made(device, error)))
}

fn make_device(root: BorrowedFd<'_>, device: &Device) -> io::Result<()> {
    let place = cluster_paths::resolve_in_root(root, &device.path)?;
    let (parent, name) = resolve_path::parent(root, &place)?;
    let kind = if device.block { FileType::BlockDevice } else { FileType::CharacterDevice };
    let [major, minor] = [device.major, device.minor].map(|number| u32::try_from(number).map_err(io::Error::other));
    let number = makedev(major?, minor?);
    let make = || mknodat(&parent, name, kind, Mode::from_raw_mode(device.mode), number);
    let usual = umask(Mode::empty());
    // A device node outside `/dev` may still exist from an earlier run of the container, so replace
    // it.
    let made = make()
        .or_else(|error| if error == Errno::EXIST { unlinkat(&parent, name, AtFlags::empty()).and_then(|()| make()) } else { Err(error) });
    umask(usual);
    made?;
    Ok(chownat(&parent, name, Some(Uid::from_raw(device.uid)), Some(Gid::from_raw(device.gid)), AtFlags::SYMLINK_NOFOLLOW)?)
}

fn set_sysctl(root: BorrowedFd<'_>, name: &str, value: &str) -> Result<(), LaunchError> {
    let file = cluster_paths::open(root, format!("proc/sys/{}", name.replace('.', "/")), OFlags::WRONLY, Policy::NoSymlinks);
    let written = file.map_err(io::Error::from).and_then(|file| File::from(file).write_all(value.as_bytes()));
    written.map_err(|error| LaunchError::Failed(format!("cannot set the sysctl {name} to `{value}`: {error}")))
}

fn protect_paths(root: BorrowedFd<'_>, spec: &Spec, null: &OwnedFd) -> io::Result<()> {
    open_existing(root, spec.read_only)?.iter().try_for_each(mount::make_read_only)?;
    let mut empty: Option<OwnedFd> = None;
    for place in open_existing(root, spec.masked)? {
        match (resolve_path::is_directory(&place)?, &empty) {
            (false, _) => mount::attach(mount::clone_mount(null)?, place)?,
            (true, Some(first)) => mount::attach(mount::clone_mount(first)?, place)?,
            (true, None) => mount::attach(empty.insert(mount::empty(spec.mount_context.as_deref())?).as_fd(), place)?,
        }
    }
    Ok(())
}

/// Opens the paths that exist on this kernel and skips the others.
fn open_existing(root: BorrowedFd<'_>, paths: &[&str]) -> Result<Vec<OwnedFd>, Errno> {
    paths.iter().map(|path| resolve_path::open(root, Path::new(path))).filter(|open| !matches!(open, Err(Errno::NOENT))).collect()
}
