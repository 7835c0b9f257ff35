//! The root file system of a container: an overlay of the image's layers.
//!
//! Its contents are untrusted, so paths are resolved inside the root, and only regular files are
//! read.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{BorrowedFd, OwnedFd};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use cluster_paths::Policy;
use rustix::fs::{AtFlags, Mode, OFlags, readlinkat, symlinkat, unlinkat};

use super::{mount, resolve_path, staging};
use crate::base_layer::{MTAB_DIR_NAME, MTAB_TARGET};
use crate::confinement::relabel;
use crate::overlay::{Overlay, Upper};
use crate::record::{ContainerDir, Record, private_dir};
use crate::spec::Accounts;
use crate::standalone::DOCKERENV_PATH;

/// The maximum number of bytes read from `/etc/passwd` or `/etc/group`.
const MAX_ACCOUNT_FILE_BYTES: u64 = 1 << 20;

/// Creates the container's root as a detached mount.
pub(super) fn create(directory: &ContainerDir, record: &Record, is_staged: bool) -> io::Result<OwnedFd> {
    if let Some(root) = overlay(directory, record)?.try_detached()? {
        return Ok(root);
    }
    // The `mount(2)` fallback needs a mount point, so it uses the staging directory.
    if !is_staged {
        staging::enter(directory, record)?;
    }
    mount::clone_mount(mount_in_staging(directory, record)?)
}

/// Mounts the container's root in the staging directory.
pub(super) fn mount_in_staging(directory: &ContainerDir, record: &Record) -> io::Result<OwnedFd> {
    private_dir(&directory.root())?;
    overlay(directory, record)?.mount_at(&directory.root())?;
    Ok(rustix::fs::open(directory.root(), OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?)
}

fn overlay(directory: &ContainerDir, record: &Record) -> io::Result<Overlay> {
    label_layers(record, &record.layers)?;
    let upper = Upper { dir: directory.upper(), work: directory.work(), is_volatile: !record.config.is_durable() };
    Ok(Overlay { lower: prepare(directory, record)?, upper: Some(upper), context: record.mount_context() })
}

/// Lets the container map the files of some layers, which SELinux checks below the overlay.
pub(super) fn label_layers(record: &Record, layers: &[PathBuf]) -> io::Result<()> {
    record.label().map_or(Ok(()), |label| layers.iter().try_for_each(|layer| relabel::once(layer, &label.layer)))
}

/// Creates the overlay's directories and returns its lower layers, topmost first.
fn prepare(directory: &ContainerDir, record: &Record) -> io::Result<Vec<PathBuf>> {
    // An earlier volatile mount may have left a marker in the work directory, which would make the
    // kernel refuse the mount.
    let _ = record.config.standalone.as_ref().map(|_| std::fs::remove_dir_all(directory.work()));
    private_dir(&directory.upper())?;
    private_dir(&directory.work())?;
    // The upper directory's mode becomes the mode of `/` in the container.
    rustix::fs::chmod(directory.upper(), Mode::from_raw_mode(0o755))?;
    if record.config.standalone.is_some() {
        // Create `/.dockerenv`. Errors are ignored, because after the first start the file already
        // exists or the container has replaced it.
        let _ =
            File::options().write(true).create_new(true).mode(0o755).open(directory.upper().join(DOCKERENV_PATH.trim_start_matches('/')));
    }
    let base = if has_mtab(record) { directory.base_layer().with_file_name(MTAB_DIR_NAME) } else { directory.base_layer() };
    if !base.is_dir() {
        return lower_dirs(directory, &record.layers);
    }
    Ok(record.layers.iter().rev().cloned().chain([base]).collect())
}

/// Returns whether `/etc/mtab` is a symlink into `/proc`, where no mount could follow it.
fn has_mtab(record: &Record) -> bool {
    record.config.follows_docker() && record.mount_targets().iter().all(|target| Path::new(target) != Path::new("/etc/mtab"))
}

/// Creates `/etc/mtab` if the image hides the one in the base layer, usually with a stale file. A
/// file that the container wrote in an earlier run is kept. Errors are ignored, because an image
/// need not have a usable `/etc`.
pub(super) fn restore_mtab(directory: &ContainerDir, record: &Record, root: BorrowedFd<'_>) {
    if !has_mtab(record) {
        return;
    }
    let Ok(etc) = resolve_path::open(root, Path::new("etc")) else { return };
    if readlinkat(&etc, "mtab", Vec::new()).is_err() && directory.upper().join("etc/mtab").symlink_metadata().is_err() {
        let _ = unlinkat(&etc, "mtab", AtFlags::empty());
        let _ = symlinkat(MTAB_TARGET, &etc, "mtab");
    }
}

/// Returns the layers topmost first, or one empty directory if there are none.
pub(super) fn lower_dirs(directory: &ContainerDir, layers: &[PathBuf]) -> io::Result<Vec<PathBuf>> {
    if !layers.is_empty() {
        return Ok(layers.iter().rev().cloned().collect());
    }
    let empty = directory.0.join("empty");
    private_dir(&empty)?;
    Ok(vec![empty])
}

/// Reads the container's `/etc/passwd` and `/etc/group`. A missing or non-regular file counts as
/// empty, and an oversized one is truncated.
#[must_use]
pub fn accounts(root: BorrowedFd<'_>) -> Accounts {
    Accounts { passwd: read_text(root, "etc/passwd"), group: read_text(root, "etc/group") }
}

/// Reads a small file of a container. Anything that is not a regular file counts as empty.
pub(crate) fn read_text(root: BorrowedFd<'_>, path: &str) -> String {
    let open = |flags| {
        cluster_paths::open(root, path, flags, Policy::InRoot)
            .ok()
            .map(File::from)
            .filter(|file| file.metadata().is_ok_and(|it| it.is_file()))
    };
    let mut bytes = Vec::new();
    // The type is checked first, because opening a device node would open the host's device. The
    // second open does not block, because a running container can put a FIFO there in between.
    let file = open(OFlags::PATH).and_then(|_| open(OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY));
    let length = file.and_then(|file| file.take(MAX_ACCOUNT_FILE_BYTES).read_to_end(&mut bytes).ok());
    String::from_utf8_lossy(&bytes[..length.unwrap_or(0)]).into_owned()
}
