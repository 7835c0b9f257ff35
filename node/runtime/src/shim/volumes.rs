//! Prepares a container's volumes: directories on the node, and file systems mounted according to
//! Docker's volume options. The launcher mounts each in the staging directory, in its own mount
//! namespace, so no mount remains after the container exits.
//!
//! A new volume is populated from the image's contents at the mount target, or from files sent with
//! the task. It is built in a temporary directory and renamed when complete, so no container sees a
//! partial volume or can redirect the copy with a symlink.

pub(super) mod copy;
mod device;
mod isolated;
mod late_copy;
mod tree;

use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd as _, BorrowedFd};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use cluster_paths::{Policy, descriptor_path};
use cluster_types::{Mount, MountKind, Relabel, VolumeMount};
use rustix::fs::{FlockOperation, Mode, OFlags, flock, syncfs};
use rustix::mount::{UnmountFlags, mount_bind, mount_bind_recursive};

use super::launch::{LaunchError, failed};
use super::resolve_path;
use super::versioned_files::Contents;
use crate::confinement::{Label, relabel};
use crate::record::{ContainerDir, Record, private_dir};
use crate::spec;
use cluster_archive as archive;

/// Mounts each volume in the staging directory under its index.
pub(super) fn stage(directory: &ContainerDir, record: &Record, root: BorrowedFd<'_>, contents: &Contents<'_>) -> Result<(), LaunchError> {
    let mounts = spec::wanted_mounts(record);
    for (place, (mount, volume)) in mounts.iter().filter_map(as_volume).enumerate() {
        let failed = |error: io::Error| LaunchError::Failed(format!("volume {}: {error}", name(volume, mount)));
        let at = directory.volume(place);
        if let Some(tree) = record.trees.get(&mount.target).filter(|_| volume.name.is_empty()) {
            tree::mount(directory, record, tree, place, &at).map_err(failed)?;
            create_mount_points(record, mount, &at).map_err(failed)?;
            continue;
        }
        private_dir(&at).map_err(failed)?;
        let context = record.label().map(|label| file_context(label, mount));
        if volume.options.is_empty() {
            let keeps =
                if volume.name.is_empty() { directory.own_volumes().join(place.to_string()) } else { named_volume_dir(record, volume)? };
            // A part of a volume is never populated, because the image's files belong at its root.
            let is_partial = record.config.mount_options(&mount.target).is_some_and(|options| !options.subpath.is_empty());
            let volume = &VolumeMount { no_copy: volume.no_copy || is_partial, ..volume.clone() };
            let is_upload = record.config.spec.container.upload(&mount.target).is_some();
            let unpack = if is_upload { archive::unpack_upload } else { archive::populate_volume };
            let filling = contents.initial_volume_archive(&mount.target).map(|tar| move |path: &Path| unpack(tar, path));
            // The files that the daemon prepares beside the data, and later moves into it, inherit this label.
            private_dir(&keeps).and_then(|()| context.map_or(Ok(()), |context| relabel::file(&keeps, context))).map_err(failed)?;
            let data = ensure_data_dir(&keeps, root, mount, volume, filling).map_err(failed)?;
            context.map_or(Ok(()), |context| relabel::once(&data, context)).map_err(failed)?;
            mount_bind(data, &at).map_err(|error| failed(error.into()))?;
        } else if cluster_types::volume::plugin(&volume.options).is_some() {
            mount_bind_recursive(directory.plugin_mount(&volume.name), &at).map_err(|error| failed(error.into()))?;
        } else {
            device::mount(&volume.options, &at).map_err(failed)?;
            let source = volume.options.get("device").and_then(|device| fs::canonicalize(device).ok());
            if let Some(context) = context.filter(|_| source.is_none_or(|source| relabel::check_host_path(&source).is_ok())) {
                relabel::once(&at, context).map_err(failed)?;
            }
        }
        if let Some(options) = record.config.mount_options(&mount.target).filter(|options| !options.subpath.is_empty()) {
            narrow(&at, &options.subpath).map_err(|error| failed(io::Error::other(format!("subpath {}: {error}", options.subpath))))?;
        }
        create_mount_points(record, mount, &at).map_err(failed)?;
    }
    Ok(())
}

/// Creates the directories on which other volumes are mounted inside a read-only upload. With
/// Docker they exist in the project, because an earlier run has created them.
fn create_mount_points(record: &Record, outer: &Mount, at: &Path) -> io::Result<()> {
    let container = &record.config.spec.container;
    if !outer.read_only || container.upload(&outer.target).is_none_or(|upload| upload.is_file) {
        return Ok(());
    }
    let is_directory = |mount: &&Mount| container.upload(&mount.target).is_some_and(|upload| !upload.is_file);
    for inner in container.mounts.iter().filter(is_directory) {
        if let Some(path) = Path::new(&inner.target).strip_prefix(&outer.target).ok().and_then(Path::to_str).filter(|path| !path.is_empty())
        {
            resolve_path::ensure_dir(File::open(at)?.as_fd(), path)?;
        }
    }
    Ok(())
}

/// Replaces the volume at `at` with one of its files or directories. Other containers can write to
/// the volume, so its symlinks must not lead outside it.
fn narrow(at: &Path, subpath: &str) -> io::Result<()> {
    let whole = at.with_extension("whole");
    private_dir(&whole)?;
    mount_bind(at, &whole)?;
    rustix::mount::unmount(at, UnmountFlags::DETACH)?;
    let part = cluster_paths::open(File::open(&whole)?, subpath, OFlags::PATH, Policy::InRoot)?;
    if !resolve_path::is_directory(&part)? {
        fs::remove_dir(at)?;
        File::create(at)?;
    }
    Ok(mount_bind(descriptor_path(&part), at)?)
}

/// Creates the missing sources of the bind mounts that ask for it, as Docker does.
pub(super) fn create_bind_sources(record: &Record) -> Result<(), LaunchError> {
    for mount in &record.config.spec.container.mounts {
        let MountKind::Bind { source } = &mount.kind else { continue };
        if record.config.mount_options(&mount.target).is_some_and(|options| options.creates_source) && !Path::new(source).exists() {
            let created = fs::DirBuilder::new().recursive(true).mode(0o755).create(source);
            created.map_err(|error| LaunchError::Rejected(format!("cannot create the bind source path {source}: {error}")))?;
        }
    }
    Ok(())
}

fn file_context<'a>(label: &'a Label, mount: &Mount) -> &'a str {
    if mount.sharing.relabel == Some(Relabel::Private) { &label.file } else { &label.shared_file }
}

/// Labels the generated files in `/etc`, which sidecars share, and the bind mounts that ask for it.
pub(super) fn relabel_binds(directory: &ContainerDir, record: &Record) -> Result<(), LaunchError> {
    let Some(label) = record.label() else { return Ok(()) };
    let generated = [directory.hosts(), directory.hostname(), directory.resolv_conf()];
    generated.iter().try_for_each(|path| relabel::file(path, &label.shared_file)).map_err(failed("label the container's files"))?;
    for mount in spec::wanted_mounts(record).iter().filter(|mount| mount.sharing.relabel.is_some()) {
        if let MountKind::Bind { source } = &mount.kind
            && Path::new(source).exists()
        {
            let labeled = relabel::host_path(Path::new(source), file_context(label, mount));
            labeled.map_err(|error| LaunchError::Rejected(format!("cannot relabel {source}: {error}")))?;
        }
    }
    Ok(())
}

/// Stages the bind mounts of a restore test.
pub(super) fn stage_isolated_binds(directory: &ContainerDir, record: &Record) -> Result<(), LaunchError> {
    for mount in &record.config.spec.container.mounts {
        if let (MountKind::Bind { source }, Some(at)) = (&mount.kind, spec::isolated_bind(record, directory, mount)) {
            isolated::stage(Path::new(source), &at, record.mount_context())
                .map_err(|error| LaunchError::Rejected(format!("cannot mount {source}: {error}")))?;
        }
    }
    Ok(())
}

fn as_volume(mount: &Mount) -> Option<(&Mount, &VolumeMount)> {
    match &mount.kind {
        MountKind::Volume(volume) => Some((mount, volume)),
        MountKind::Bind { .. } | MountKind::Tmpfs { .. } => None,
    }
}

fn name<'a>(volume: &'a VolumeMount, mount: &'a Mount) -> &'a str {
    if volume.name.is_empty() { &mount.target } else { &volume.name }
}

/// Returns the directory of a named volume. The managers already validate names, but we check again
/// because an invalid name could refer to another directory.
fn named_volume_dir(record: &Record, volume: &VolumeMount) -> Result<PathBuf, LaunchError> {
    match spec::is_volume_name(&volume.name) {
        true => Ok(record.volumes.join(&volume.name)),
        false => Err(LaunchError::Rejected(format!("invalid volume name `{}`", volume.name))),
    }
}

/// Returns the volume's data directory, creating and populating it if necessary.
fn ensure_data_dir(
    keeps: &Path,
    root: BorrowedFd<'_>,
    mount: &Mount,
    volume: &VolumeMount,
    filling: Option<impl FnOnce(&Path) -> io::Result<()>>,
) -> io::Result<PathBuf> {
    let data = keeps.join("data");
    // Another container may be creating the volume. The lock is released if this process dies.
    let lock = File::open(keeps)?;
    flock(&lock, FlockOperation::LockExclusive)?;
    let image = cluster_paths::open(root, &mount.target, OFlags::PATH | OFlags::DIRECTORY, Policy::InRoot).ok().filter(|_| !volume.no_copy);
    let image_path = image.as_ref().map(descriptor_path);
    if data.is_dir() {
        late_copy::fill_if_empty(keeps, image_path.as_deref())?;
        return Ok(data);
    }
    let next = keeps.join("next");
    match fs::remove_dir_all(&next) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => fs::create_dir(&next)?,
    }
    rustix::fs::chmod(&next, Mode::from_raw_mode(0o755))?;
    match (filling, image_path) {
        (Some(fill), _) => fill(&next)?,
        (None, Some(image)) => copy::copy_directory(&image, &next)?,
        (None, None) => {}
    }
    if !volume.name.is_empty() {
        // Sync before the rename, so that a power loss cannot leave a volume without its files.
        syncfs(&lock)?;
    }
    fs::rename(&next, &data)?;
    Ok(data)
}
