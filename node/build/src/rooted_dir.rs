//! Safe access to an untrusted file tree, such as an image or a build context. The kernel resolves
//! every path with the tree as the root, so no symlink can escape it.

use std::os::fd::{AsFd, OwnedFd};

use cluster_dockerfile::limits::check_depth;
use cluster_paths::{Policy, resolve_in_root};
use cluster_runtime::shim;
use rustix::fs::{AtFlags, Gid, Mode, OFlags, Uid, chmodat, chownat, mkdirat};
use rustix::io::Errno;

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
        cluster_paths::open(&self.0, path.trim_end_matches('/'), flags, Policy::InRoot)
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
        let whole = resolve_in_root(&self.0, path).map_err(|error| format!("{path}: {error}"))?;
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
        let (uid, gid) = shim::accounts(self.0.as_fd()).owner(user).map_err(|error| error.to_string())?;
        Ok(Owner { uid, gid })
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
