//! Opens a path below a root: with `openat2` on Linux, and one component at a time elsewhere.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags, readlinkat};
use rustix::io::{Errno, Result};

#[cfg(not(target_os = "linux"))]
use self::open_portable as open_native;

/// The kernel's limit on symlinks in one path resolution.
const MAX_SYMLINKS: usize = 40;

/// What a path may lead through. No policy follows a magic link in `/proc`. On systems other than
/// Linux, every symlink and every `..` is refused, and mount points are not detected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Policy {
    /// Symlinks and `..` are resolved as if the root were `/`, as a container sees them.
    InRoot,
    /// A symlink or `..` that would leave the root fails with `EXDEV`, as does an absolute symlink.
    Beneath,
    /// Like `Beneath`, but every symlink fails with `ELOOP`.
    NoSymlinks,
    /// Like `NoSymlinks`, and a mount point fails with `EXDEV`.
    NoMounts,
    /// Like `NoSymlinks`, and the path may be longer than `PATH_MAX`. The caller must limit its
    /// depth.
    AnyLength,
}

/// Opens `path` below `root`. An empty path and a leading `/` stand for the root. The descriptor is
/// closed on `exec`, and a new file gets the mode 0600.
pub fn open(root: impl AsFd, path: impl AsRef<Path>, flags: OFlags, policy: Policy) -> Result<OwnedFd> {
    open_native(root.as_fd(), relative(path.as_ref()), flags | OFlags::CLOEXEC, policy)
}

/// Like [`open`], but returns `None` if the path is gone or leads through something that the policy
/// forbids. Both are normal in a tree that a container is changing.
pub fn find(root: impl AsFd, path: impl AsRef<Path>, flags: OFlags, policy: Policy) -> Result<Option<File>> {
    match open(root, path, flags, policy) {
        Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP | Errno::XDEV) => Ok(None),
        found => Ok(Some(found?.into())),
    }
}

pub(crate) fn relative(path: &Path) -> &Path {
    let bytes = path.as_os_str().as_bytes();
    Path::new(OsStr::from_bytes(bytes.iter().position(|byte| *byte != b'/').map_or(b".".as_slice(), |start| &bytes[start..])))
}

fn mode(flags: OFlags) -> Mode {
    if flags.contains(OFlags::CREATE) { Mode::RUSR | Mode::WUSR } else { Mode::empty() }
}

#[cfg(target_os = "linux")]
fn open_native(root: BorrowedFd<'_>, path: &Path, flags: OFlags, policy: Policy) -> Result<OwnedFd> {
    use rustix::fs::{ResolveFlags, openat2};
    /// A rename or a mount anywhere on the host can make a path with `..` fail with `EAGAIN`.
    const MAX_ATTEMPTS: usize = 100;
    let within = match policy {
        Policy::InRoot => ResolveFlags::IN_ROOT,
        Policy::Beneath => ResolveFlags::BENEATH,
        Policy::NoSymlinks | Policy::AnyLength => ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS,
        Policy::NoMounts => ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS | ResolveFlags::NO_XDEV,
    };
    let attempt = || openat2(root, path, flags, mode(flags), within | ResolveFlags::NO_MAGICLINKS);
    match (1..MAX_ATTEMPTS).map(|_| attempt()).find(|result| !matches!(result, Err(Errno::AGAIN))).unwrap_or_else(attempt) {
        Err(Errno::NAMETOOLONG) if policy == Policy::AnyLength => {
            walk(root, path, flags, |parent, name, flags| open_native(parent, name.as_ref(), flags, Policy::NoSymlinks))
        }
        result => result,
    }
}

#[cfg(any(test, not(target_os = "linux")))]
pub(crate) fn open_portable(root: BorrowedFd<'_>, path: &Path, flags: OFlags, policy: Policy) -> Result<OwnedFd> {
    let refusal = if matches!(policy, Policy::InRoot | Policy::Beneath) { Errno::XDEV } else { Errno::LOOP };
    walk(root, path, flags, |parent, name, flags| {
        if name == ".." {
            return Err(Errno::XDEV);
        }
        // Systems differ in the error that they report for a symlink.
        let explain = |error| if error != Errno::EXIST && readlinkat(parent, name, Vec::new()).is_ok() { refusal } else { error };
        rustix::fs::openat(parent, name, flags | OFlags::NOFOLLOW, mode(flags)).map_err(explain)
    })
}

/// Opens each component of a relative path with `step`. Only the last one is opened with `flags`.
fn walk(
    root: BorrowedFd<'_>,
    path: &Path,
    flags: OFlags,
    step: impl Fn(BorrowedFd<'_>, &OsStr, OFlags) -> Result<OwnedFd>,
) -> Result<OwnedFd> {
    let (mut names, mut parent) = (path.iter(), None::<OwnedFd>);
    let last = names.next_back().ok_or(Errno::NOENT)?;
    for name in names {
        parent = Some(step(parent.as_ref().map_or(root, AsFd::as_fd), name, OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC)?);
    }
    step(parent.as_ref().map_or(root, AsFd::as_fd), last, flags)
}

/// Resolves the symlinks in a path as if `root` were `/`, and returns the result relative to
/// `root`. Missing components are kept as they are. The tree may change at any time, so the result
/// is safe to use only with [`open`].
pub fn resolve_in_root(root: impl AsFd, path: impl AsRef<Path>) -> Result<PathBuf> {
    let parts = |path: &Path| path.iter().rev().map(OsStr::to_owned).collect::<Vec<OsString>>();
    let (mut left, mut reached, mut links) = (parts(path.as_ref()), PathBuf::new(), 0);
    while let Some(part) = left.pop() {
        match part.as_bytes() {
            b"/" => reached.clear(),
            b"." => {}
            b".." => drop(reached.pop()),
            _ => reached.push(&part),
        }
        if reached.as_os_str().is_empty() {
            continue;
        }
        match readlinkat(&root, &reached, Vec::new()) {
            Ok(_) if links == MAX_SYMLINKS => return Err(Errno::LOOP),
            Ok(link) => {
                links += 1;
                reached.pop();
                left.extend(parts(OsStr::from_bytes(link.as_bytes()).as_ref()));
            }
            Err(Errno::INVAL | Errno::NOENT | Errno::NOTDIR) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(reached)
}
