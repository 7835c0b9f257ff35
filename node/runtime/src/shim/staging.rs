//! The staging directory: a tmpfs in a copy of the host's mount namespace. The launcher assembles
//! volumes, secrets and configs there, because they need a path before they can be mounted into the
//! container. Most containers have none of these and skip the cost of copying the namespace.

use std::ffi::CString;
use std::io;

use cluster_types::MountKind;
use nix::sched::{CloneFlags, unshare};
use rustix::mount::{MountFlags, MountPropagationFlags, mount, mount_change};

use crate::record::{ContainerDir, Record, private_dir};
use crate::spec;

/// Returns whether a container needs the staging directory.
pub(super) fn is_needed(record: &Record) -> bool {
    let has_volumes = || spec::wanted_mounts(record).iter().any(|mount| matches!(mount.kind, MountKind::Volume(_)));
    !record.config.spec.container.values.is_empty() || record.docker_socket.is_some() || has_volumes()
}

/// Enters a new mount namespace and mounts the staging tmpfs. Both disappear when the calling
/// process leaves the namespace or exits.
pub(super) fn enter(directory: &ContainerDir, record: &Record) -> io::Result<()> {
    unshare(CloneFlags::CLONE_NEWNS)?;
    // Mounts made here must not propagate to the host.
    mount_change("/", MountPropagationFlags::REC | MountPropagationFlags::DOWNSTREAM)?;
    private_dir(&directory.staging())?;
    let context = record.mount_context().map(|context| format!(",context=\"{context}\"")).unwrap_or_default();
    let options = CString::new(format!("mode=0700,size=4m{context}"))?;
    Ok(mount("tmpfs", directory.staging(), "tmpfs", MountFlags::NOSUID | MountFlags::NODEV, options.as_c_str())?)
}
