//! Removes mount stubs from a layer. Mounting creates an empty file or directory (a stub) for each
//! missing mount point, and overlayfs copies the stub's parent directories into the writable layer.
//! The command did not make these changes, so they do not belong in its layer.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use cluster_dockerfile::limits::check_depth;
use cluster_paths::{Policy, lstat, open_directory, open_parent, resolve_in_root};
use cluster_runtime::overlay;
use rustix::fs::{AtFlags, FileType, Mode, OFlags, Stat, fstat, unlinkat};
use rustix::io::Errno;

use crate::rooted_dir::is_opaque;

/// The files that are mounted in every container. `/dev`, `/proc` and `/sys` are not listed,
/// because Docker also leaves those directories in the layer if it had to create them.
const DEFAULT_MOUNT_POINTS: [&str; 3] = ["/etc/hosts", "/etc/hostname", "/etc/resolv.conf"];

/// The empty file that marks a container. The runtime creates it even if the image has one.
const CONTAINER_MARKER: &str = ".dockerenv";

/// The paths that mounting will create, relative to the root.
pub(crate) struct MountStubs {
    missing: BTreeSet<PathBuf>,
    /// The mode and owner of each existing directory above a missing mount point. They show later
    /// whether the command changed the directory, or overlayfs only copied it up.
    above: BTreeMap<PathBuf, (u32, u32, u32)>,
}

impl MountStubs {
    /// Records which mount points do not exist yet.
    pub(crate) fn of<'a>(layers: &[PathBuf], targets: impl Iterator<Item = &'a str>) -> Result<Self, String> {
        let root = overlay::readable(layers).map_err(|error| error.to_string())?;
        let mut stubs = Self { missing: BTreeSet::from([CONTAINER_MARKER.into()]), above: BTreeMap::new() };
        for target in DEFAULT_MOUNT_POINTS.into_iter().chain(targets) {
            let mut path = resolve_in_root(&root, target).map_err(|error| format!("{target}: {error}"))?;
            check_depth(path.components().count())?;
            let mut is_missing = false;
            while !path.as_os_str().is_empty() {
                match cluster_paths::open(&root, &path, OFlags::PATH, Policy::NoSymlinks).and_then(fstat) {
                    Err(_) => {
                        stubs.missing.insert(path.clone());
                        is_missing = true;
                    }
                    Ok(what) if is_missing => drop(stubs.above.insert(path.clone(), mode_and_owner(&what))),
                    Ok(_) => break,
                }
                path.pop();
            }
        }
        Ok(stubs)
    }

    /// Removes the stubs from a command's layer. Anything that the command wrote is kept, with its
    /// parent directories.
    pub(crate) fn clear(&self, written: &Path) -> io::Result<()> {
        let root = rustix::fs::open(written, OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
        for path in self.missing.iter().rev() {
            remove(&root, path, |what| FileType::from_raw_mode(what.st_mode) == FileType::Directory || what.st_size == 0)?;
        }
        for (path, known) in self.above.iter().rev() {
            remove(&root, path, |what| {
                mode_and_owner(what) == *known && !open_directory(&root, path, Policy::NoSymlinks).is_ok_and(is_opaque)
            })?;
        }
        Ok(())
    }
}

fn mode_and_owner(what: &Stat) -> (u32, u32, u32) {
    (what.st_mode, what.st_uid, what.st_gid)
}

/// Removes a file or an empty directory if `is_ours` returns true. No symlink is followed, because
/// the command may have redirected any path.
fn remove(root: &OwnedFd, path: &Path, is_ours: impl FnOnce(&Stat) -> bool) -> io::Result<()> {
    let Ok((directory, name)) = open_parent(root, path, Policy::NoSymlinks) else { return Ok(()) };
    let Ok(Some(what)) = lstat(&directory, name) else { return Ok(()) };
    let flags = match FileType::from_raw_mode(what.st_mode) {
        FileType::Directory => AtFlags::REMOVEDIR,
        FileType::RegularFile => AtFlags::empty(),
        _ => return Ok(()),
    };
    if !is_ours(&what) {
        return Ok(());
    }
    match unlinkat(&directory, name, flags) {
        Err(Errno::NOTEMPTY) | Ok(()) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
