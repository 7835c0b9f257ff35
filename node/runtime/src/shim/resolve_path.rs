//! Resolves paths safely inside a container's root, where the image's symlinks can redirect them.
//! Used by the launcher.
//!
//! Symlinks are resolved first, the result is validated, and it is then opened without following
//! symlinks. If another container plants a symlink in a shared volume in between, the start fails
//! instead of following it. No symlink can lead a mount into `/proc` or `/sys`.

use std::ffi::OsStr;
use std::io;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};

use cluster_paths::{Policy, resolve_in_root};
use rustix::fs::{AtFlags, FileType, Mode, OFlags, mkdirat, mknodat, statat};
use rustix::io::Errno;

use crate::spec::Mount;

/// The directories where the runtime mounts kernel file systems.
const SYSTEM_DIRS: [&str; 3] = ["dev", "proc", "sys"];

/// Rejects a root in which `/dev`, `/proc` or `/sys` is not a real directory.
pub(super) fn check_system_dirs(root: BorrowedFd<'_>) -> Result<(), String> {
    for name in SYSTEM_DIRS {
        match statat(root, name, AtFlags::SYMLINK_NOFOLLOW) {
            Err(Errno::NOENT) => {}
            Ok(stat) if FileType::from_raw_mode(stat.st_mode) == FileType::Directory => {}
            Ok(_) => return Err(format!("invalid image: /{name} is not a directory")),
            Err(error) => return Err(format!("cannot stat /{name} in the image: {error}")),
        }
    }
    Ok(())
}

/// Resolves the target of a requested mount. Fails if mounting there is forbidden.
pub(super) fn resolve_mount_target(root: BorrowedFd<'_>, mount: &Mount) -> Result<PathBuf, String> {
    let target = &mount.target;
    let place = resolve_in_root(root, Path::new(target)).map_err(|error| format!("cannot resolve the mount target `{target}`: {error}"))?;
    if mount.may_cover_kernel_path && place.iter().next() == Path::new(target.trim_start_matches(['/', '.'])).iter().next() {
        return Ok(place);
    }
    if ["", "dev"].map(Path::new).contains(&place.as_path()) || place.starts_with("proc") || place.starts_with("sys") {
        return Err(format!("the mount target `{target}` resolves to /{} in this image, where mounts are not allowed", place.display()));
    }
    Ok(place)
}

/// Opens a resolved path. Fails if it contains a symlink.
pub(super) fn open(root: BorrowedFd<'_>, place: &Path) -> Result<OwnedFd, Errno> {
    cluster_paths::open(root, place, OFlags::PATH, Policy::NoSymlinks)
}

/// Opens a resolved path, creating it and its parents if necessary.
pub(super) fn ensure(root: BorrowedFd<'_>, place: &Path, is_directory: bool) -> io::Result<OwnedFd> {
    match open(root, place) {
        Err(Errno::NOENT) => {}
        other => return Ok(other?),
    }
    let (parent, name) = parent(root, place)?;
    let made = match is_directory {
        true => mkdirat(parent.as_fd(), name, Mode::from_raw_mode(0o755)),
        false => mknodat(parent.as_fd(), name, FileType::RegularFile, Mode::from_raw_mode(0o644), 0),
    };
    match made {
        // In a volume, another container may have created it first.
        Ok(()) | Err(Errno::EXIST) => Ok(open(root, place)?),
        Err(error) => Err(error.into()),
    }
}

/// Returns the parent directory of a resolved path, creating it if necessary, and the file name.
pub(super) fn parent<'a>(root: BorrowedFd<'_>, place: &'a Path) -> io::Result<(OwnedFd, &'a OsStr)> {
    let (parent, name) = place.parent().zip(place.file_name()).ok_or(Errno::INVAL)?;
    Ok((ensure(root, parent, true)?, name))
}

/// Resolves a path and creates a directory there if it does not exist.
pub(super) fn ensure_dir(root: BorrowedFd<'_>, path: &str) -> io::Result<()> {
    let directory = ensure(root, &resolve_in_root(root, Path::new(path))?, true)?;
    if is_directory(&directory)? { Ok(()) } else { Err(Errno::NOTDIR.into()) }
}

/// Returns whether a descriptor refers to a directory.
pub(super) fn is_directory(open: &OwnedFd) -> io::Result<bool> {
    Ok(FileType::from_raw_mode(rustix::fs::fstat(open)?.st_mode) == FileType::Directory)
}
