//! Safe access to an untrusted file tree, such as an image or a build context. The kernel resolves
//! every path with the tree as the root, so no symlink can escape it.

use std::ffi::OsString;
use std::fs::File;
use std::io::Read as _;
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStringExt as _;
use std::path::Path;

use cluster_dockerfile::limits::check_depth;
use cluster_runtime::shim;
use cluster_runtime::spec::Accounts;
use rustix::fs::{AtFlags, Dir, Gid, Mode, OFlags, Uid, chmodat, chownat, mkdirat, openat};
use rustix::io::Errno;

/// The maximum number of bytes read from `/etc/passwd` or `/etc/group`.
const MAX_ACCOUNT_FILE_BYTES: u64 = 1 << 20;

/// An open directory that acts as the root for path resolution.
pub(crate) struct RootedDir(OwnedFd);

/// The owner of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Owner {
    pub(crate) uid: u32,
    pub(crate) gid: u32,
}

impl RootedDir {
    pub(crate) fn new(root: OwnedFd) -> Self {
        Self(root)
    }

    /// Opens a path, following a final symlink.
    pub(crate) fn open(&self, path: &str, flags: OFlags) -> rustix::io::Result<OwnedFd> {
        let path = if path.trim_matches('/').is_empty() { "." } else { path.trim_matches('/') };
        shim::open_in(self.0.as_fd(), path, flags | OFlags::CLOEXEC)
    }

    /// Opens a directory, creating any missing components with the given owner.
    pub(crate) fn ensure_dir(&self, path: &str, owner: &Owner) -> Result<OwnedFd, String> {
        match self.open(path, OFlags::RDONLY | OFlags::DIRECTORY) {
            Ok(directory) => return Ok(directory),
            Err(Errno::NOENT) => {}
            Err(Errno::NOTDIR) => return Err(format!("{path} is not a directory")),
            Err(error) => return Err(format!("{path}: {error}")),
        }
        // If the path contains a dangling symlink, create its target.
        let whole = shim::resolve_in_root(self.0.as_fd(), Path::new(path)).map_err(|error| format!("{path}: {error}"))?;
        check_depth(whole.components().count())?;
        let whole = whole.to_str().ok_or_else(|| format!("{path} resolves to a name that is not valid UTF-8"))?;
        let (above, name) = whole.rsplit_once('/').unwrap_or(("", whole));
        let above = self.ensure_dir(above, owner)?;
        let made = mkdirat(&above, name, Mode::from_raw_mode(0o755))
            .and_then(|()| chmodat(&above, name, Mode::from_raw_mode(0o755), AtFlags::empty()));
        made.and_then(|()| set_owner(&above, name, *owner)).map_err(|error| format!("cannot create {path}: {error}"))?;
        self.open(whole, OFlags::RDONLY | OFlags::DIRECTORY).map_err(|error| format!("{path}: {error}"))
    }

    /// Resolves `user:group` to IDs with the tree's account files.
    pub(crate) fn owner(&self, user: &str) -> Result<Owner, String> {
        let accounts = Accounts { passwd: self.text("etc/passwd"), group: self.text("etc/group") };
        let (uid, gid) = accounts.owner(user).map_err(|error| error.to_string())?;
        Ok(Owner { uid, gid })
    }

    fn text(&self, path: &str) -> String {
        let mut text = Vec::new();
        // Check the type first, because opening a device node would open the host's device.
        let file = self.open(path, OFlags::PATH).map(File::from);
        if let Some(file) = file.ok().filter(|file| file.metadata().is_ok_and(|metadata| metadata.is_file())) {
            let _ = File::open(path_of(&file)).and_then(|file| file.take(MAX_ACCOUNT_FILE_BYTES).read_to_end(&mut text));
        }
        String::from_utf8_lossy(&text).into_owned()
    }
}

/// Changes a file's owner without following symlinks.
pub(crate) fn set_owner(directory: impl AsFd, name: impl rustix::path::Arg, owner: Owner) -> rustix::io::Result<()> {
    chownat(directory, name, Some(Uid::from_raw(owner.uid)), Some(Gid::from_raw(owner.gid)), AtFlags::SYMLINK_NOFOLLOW)
}

/// The extended attribute that marks an overlay directory as opaque.
pub(crate) const OPAQUE_XATTR: &str = "trusted.overlay.opaque";

/// Returns whether a directory is opaque: it was recreated and hides the lower layers' contents.
pub(crate) fn is_opaque(directory: impl AsFd) -> bool {
    rustix::fs::fgetxattr(directory, OPAQUE_XATTR, &mut [0_u8; 8][..]).is_ok_and(|length| length > 0)
}

/// Returns the sorted names in a directory.
pub(crate) fn names(directory: BorrowedFd<'_>) -> std::io::Result<Vec<OsString>> {
    let directory = openat(directory, ".", OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
    let mut names = Vec::new();
    for entry in Dir::read_from(&directory)? {
        let name = OsString::from_vec(entry?.file_name().to_bytes().to_vec());
        if name != "." && name != ".." {
            names.push(name);
        }
    }
    names.sort_unstable();
    Ok(names)
}

/// Returns the `/proc/self/fd` path of an open file.
pub(crate) fn path_of(file: impl AsFd) -> std::path::PathBuf {
    Path::new("/proc/self/fd").join(file.as_fd().as_raw_fd().to_string())
}
