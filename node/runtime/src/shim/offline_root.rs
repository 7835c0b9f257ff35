//! Enters the file system of a stopped container for copying files: its root, with its volumes and
//! bind mounts at their usual targets.

use std::io;
use std::os::fd::{AsFd as _, BorrowedFd};
use std::path::{Path, PathBuf};

use cluster_paths::{Policy, descriptor_path};
use cluster_types::{Mount, MountKind};
use rustix::fs::OFlags;
use rustix::mount::{MountFlags, mount_bind_recursive, mount_remount};

use super::versioned_files::Contents;
use super::{resolve_path, root, staging, volumes};
use crate::record::{self, ContainerDir, Record};
use crate::spec;

/// Mounts the file system and makes it the root of the calling process. The mounts disappear when
/// the process exits.
pub(super) fn enter(directory: &ContainerDir) -> io::Result<()> {
    let record: Record = record::load(&directory.container())?.ok_or_else(|| io::Error::other("the container has been removed"))?;
    staging::enter(directory, &record)?;
    let root = root::mount_in_staging(directory, &record)?;
    volumes::stage(directory, &record, root.as_fd(), &Contents::of(&[], &[], Vec::new())?).map_err(io::Error::other)?;
    let mut volumes = (0..).map(|place| directory.volume(place));
    for mount in spec::wanted_mounts(&record) {
        let source = match &mount.kind {
            MountKind::Bind { source } => Some(PathBuf::from(source)),
            MountKind::Volume(_) => volumes.next(),
            MountKind::Tmpfs { .. } => None,
        };
        source.map_or(Ok(()), |source| bind(root.as_fd(), &source, &mount))?;
    }
    if record.config.spec.container.read_only {
        mount_remount(directory.root(), MountFlags::BIND | MountFlags::RDONLY, "")?;
    }
    rustix::process::fchdir(&root)?;
    Ok(rustix::process::chroot(".")?)
}

/// Bind-mounts `source` at its target. A single file is mounted only if an earlier run of the
/// container created its mount point.
fn bind(root: BorrowedFd<'_>, source: &Path, mount: &Mount) -> io::Result<()> {
    if source.is_dir() {
        resolve_path::ensure_dir(root, &mount.target)?;
    }
    let open = || cluster_paths::open(root, &mount.target, OFlags::PATH, Policy::InRoot);
    let (Ok(target), true) = (open(), source.is_dir() || source.is_file()) else { return Ok(()) };
    mount_bind_recursive(source, descriptor_path(&target))?;
    if mount.read_only {
        let mounted = open()?;
        mount_remount(descriptor_path(&mounted), MountFlags::BIND | MountFlags::RDONLY, "")?;
    }
    Ok(())
}
