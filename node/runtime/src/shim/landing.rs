//! Where things land in a container's files: an image's links may lead elsewhere than a path reads. Called by the launcher.
//!
//! Links are followed here, the place is judged, and then it is opened without following any. So a link that another container puts into a shared
//! volume meanwhile fails the start, and leads nowhere. Nothing may cover what the kernel shows in `proc` and `sys`.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, FileType, Mode, OFlags, ResolveFlags, mkdirat, mknodat, openat2, readlinkat, statat};
use rustix::io::Errno;

/// Where the runtime mounts file systems of its own.
const SYSTEM: [&str; 3] = ["dev", "proc", "sys"];
/// Links that the kernel follows in one path.
const LINKS: usize = 40;

/// Refuses a root whose system folders are no plain ones.
pub(super) fn check(root: BorrowedFd<'_>) -> Result<(), String> {
    for name in SYSTEM {
        match statat(root, name, AtFlags::SYMLINK_NOFOLLOW) {
            Err(Errno::NOENT) => {}
            Ok(stat) if FileType::from_raw_mode(stat.st_mode) == FileType::Directory => {}
            Ok(_) => return Err(format!("the image is refused: its /{name} is no plain folder")),
            Err(error) => return Err(format!("cannot look at the image's /{name}: {error}")),
        }
    }
    Ok(())
}

/// Where a mount that was asked for lands, unless nothing may be mounted there.
pub(super) fn of_mount(root: BorrowedFd<'_>, target: &str) -> Result<PathBuf, String> {
    let place = place(root, Path::new(target)).map_err(|error| format!("cannot follow the mount target `{target}`: {error}"))?;
    if ["", "dev"].map(Path::new).contains(&place.as_path()) || place.starts_with("proc") || place.starts_with("sys") {
        return Err(format!("the mount target `{target}` is /{} in this image: nothing can be mounted there", place.display()));
    }
    Ok(place)
}

/// Opens a place, which has no link on its way.
pub(super) fn open(root: BorrowedFd<'_>, place: &Path) -> Result<OwnedFd, Errno> {
    let place = if place.as_os_str().is_empty() { Path::new(".") } else { place };
    openat2(root, place, OFlags::PATH | OFlags::CLOEXEC, Mode::empty(), ResolveFlags::IN_ROOT | ResolveFlags::NO_SYMLINKS)
}

/// Opens a place. Where it is missing it is made, with the folders above it.
pub(super) fn ensure(root: BorrowedFd<'_>, place: &Path, is_folder: bool) -> io::Result<OwnedFd> {
    match open(root, place) {
        Err(Errno::NOENT) => {}
        other => return Ok(other?),
    }
    let (parent, name) = parent(root, place)?;
    let made = match is_folder {
        true => mkdirat(parent.as_fd(), name, Mode::from_raw_mode(0o755)),
        false => mknodat(parent.as_fd(), name, FileType::RegularFile, Mode::from_raw_mode(0o644), 0),
    };
    match made {
        // In a volume, another container may have been faster.
        Ok(()) | Err(Errno::EXIST) => Ok(open(root, place)?),
        Err(error) => Err(error.into()),
    }
}

/// The folder of a place, made where it is missing, and its name there.
pub(super) fn parent<'a>(root: BorrowedFd<'_>, place: &'a Path) -> io::Result<(OwnedFd, &'a OsStr)> {
    let (parent, name) = place.parent().zip(place.file_name()).ok_or(Errno::INVAL)?;
    Ok((ensure(root, parent, true)?, name))
}

/// Makes a folder where it is missing, wherever its path leads.
pub(super) fn ensure_dir(root: BorrowedFd<'_>, path: &str) -> io::Result<()> {
    let folder = ensure(root, &place(root, Path::new(path))?, true)?;
    if is_folder(&folder)? { Ok(()) } else { Err(Errno::NOTDIR.into()) }
}

/// Whether what is open is a folder.
pub(super) fn is_folder(open: &OwnedFd) -> io::Result<bool> {
    Ok(FileType::from_raw_mode(rustix::fs::fstat(open)?.st_mode) == FileType::Directory)
}

/// Where a path leads inside the root, relative to it. What is missing there leads where it reads.
///
/// # Errors
/// When links lead in circles, or the disk fails.
pub fn place(root: BorrowedFd<'_>, path: &Path) -> Result<PathBuf, Errno> {
    let parts = |path: &Path| path.iter().rev().map(OsStr::to_owned).collect::<Vec<OsString>>();
    let (mut left, mut reached, mut links) = (parts(path), PathBuf::new(), 0);
    while let Some(part) = left.pop() {
        match part.as_encoded_bytes() {
            b"/" => reached.clear(),
            b"." => {}
            b".." => drop(reached.pop()),
            _ => reached.push(&part),
        }
        if reached.as_os_str().is_empty() {
            continue;
        }
        match readlinkat(root, &reached, Vec::new()) {
            Ok(_) if links == LINKS => return Err(Errno::LOOP),
            Ok(link) => {
                links += 1;
                reached.pop();
                left.extend(parts(Path::new(&OsString::from_vec(link.into_bytes()))));
            }
            Err(Errno::INVAL | Errno::NOENT | Errno::NOTDIR) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(reached)
}
