//! The stage: a file system in memory, in a copy of the host's mount namespace, where a launcher puts together what needs paths to be made:
//! volumes, secrets, configs. Most containers have none of these, and are spared the copy.

use std::io;

use cluster_types::MountKind;
use nix::sched::{CloneFlags, unshare};
use rustix::mount::{MountFlags, MountPropagationFlags, mount, mount_change};

use crate::record::{Folder, Record, private_dir};
use crate::spec;

/// Whether a container has something on the stage.
pub(super) fn is_needed(record: &Record) -> bool {
    let has_volumes = || spec::wanted_mounts(record).iter().any(|mount| matches!(mount.kind, MountKind::Volume(_)));
    !record.config.spec.container.values.is_empty() || record.docker_socket.is_some() || has_volumes()
}

/// Enters it. Nothing of it is left when the calling process has gone on or ended.
pub(super) fn enter(folder: &Folder) -> io::Result<()> {
    unshare(CloneFlags::CLONE_NEWNS)?;
    // What is mounted here must not be seen outside.
    mount_change("/", MountPropagationFlags::REC | MountPropagationFlags::DOWNSTREAM)?;
    private_dir(&folder.stage())?;
    Ok(mount("tmpfs", folder.stage(), "tmpfs", MountFlags::NOSUID | MountFlags::NODEV, c"mode=0700,size=4m")?)
}
