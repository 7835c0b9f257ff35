//! Folders stacked on each other, as containers and builds see them. What is stacked has no place in any tree of mounts before somebody gives
//! it one, and goes with the last who holds it.

use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use rustix::mount::{FsMountFlags, FsOpenFlags, MountAttrFlags, fsconfig_create, fsconfig_set_flag, fsconfig_set_string, fsmount, fsopen};

/// What a kernel may do by itself so that a written folder alone does not have all that it shows: such a one could be no layer.
const OFF: [&str; 4] = ["redirect_dir", "metacopy", "index", "xino"];

/// Stacks layers, the topmost first, below a folder that takes what is written; the second one is the kernel's own.
///
/// # Errors
/// Kernels before 6.8 do not take layers one by one, and none takes a path of more than 255 bytes: `INVAL`.
pub(crate) fn stack(
    layers: impl IntoIterator<Item = impl AsRef<Path>>,
    upper: &Path,
    work: &Path,
    is_lasting: bool,
) -> Result<OwnedFd, Errno> {
    let overlay = begin(layers)?;
    fsconfig_set_string(&overlay, "upperdir", upper)?;
    fsconfig_set_string(&overlay, "workdir", work)?;
    // What a task wrote outside its mounts never survives a reboot, so it need not be forced to the disk.
    if !is_lasting {
        fsconfig_set_flag(&overlay, "volatile")?;
    }
    finish(&overlay)
}

fn begin(layers: impl IntoIterator<Item = impl AsRef<Path>>) -> Result<OwnedFd, Errno> {
    let overlay = fsopen("overlay", FsOpenFlags::FSOPEN_CLOEXEC)?;
    for layer in layers {
        fsconfig_set_string(&overlay, "lowerdir+", layer.as_ref())?;
    }
    for feature in OFF {
        fsconfig_set_string(&overlay, feature, "off")?;
    }
    Ok(overlay)
}

fn finish(system: &OwnedFd) -> Result<OwnedFd, Errno> {
    fsconfig_create(system)?;
    fsmount(system, FsMountFlags::FSMOUNT_CLOEXEC, MountAttrFlags::empty())
}

/// The files of layers, lowest first, as they are.
///
/// # Errors
/// When the kernel cannot stack them.
pub fn readable(layers: &[PathBuf]) -> io::Result<OwnedFd> {
    Ok(match layers {
        [] => finish(&fsopen("tmpfs", FsOpenFlags::FSOPEN_CLOEXEC)?)?,
        [only] => rustix::fs::open(only, OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?,
        several => finish(&begin(several.iter().rev())?)?,
    })
}

/// The files of an image, lowest layer first, to be changed: what is written goes into `upper`. `work` is the kernel's own, beside it.
///
/// # Errors
/// When the kernel cannot stack them.
pub fn writable(layers: &[PathBuf], upper: &Path, work: &Path) -> io::Result<OwnedFd> {
    if layers.is_empty() {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        return Ok(rustix::fs::open(upper, flags, Mode::empty())?);
    }
    Ok(stack(layers.iter().rev(), upper, work, false)?)
}
