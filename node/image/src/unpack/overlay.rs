//! The format of a layer's directory: the whiteouts and opaque directories of overlayfs.

use std::ffi::OsStr;
use std::io;
use std::os::fd::AsFd;

use cluster_paths::Policy;
use rustix::fs::{FileType, Mode, Stat, XattrFlags};
use rustix::io::Errno;

/// A path in a layer leads through directories only.
pub(super) const POLICY: Policy = Policy::NoMounts;

/// The extended attribute that marks an overlayfs directory as opaque, hiding its content in lower
/// layers.
const OPAQUE_XATTR: &str = "trusted.overlay.opaque";

pub(super) fn file_type(stat: &Stat) -> FileType {
    FileType::from_raw_mode(stat.st_mode)
}

/// Returns whether the file is an overlayfs whiteout.
pub(super) fn is_whiteout(stat: &Stat) -> bool {
    file_type(stat) == FileType::CharacterDevice && stat.st_rdev == 0
}

/// Creates an overlayfs whiteout.
pub(super) fn make_whiteout(directory: impl AsFd, name: &OsStr) -> io::Result<()> {
    Ok(rustix::fs::mknodat(directory, name, FileType::CharacterDevice, Mode::empty(), 0)?)
}

/// Marks a directory as opaque, which hides its content in lower layers.
pub(super) fn make_opaque(directory: impl AsFd) -> io::Result<()> {
    Ok(rustix::fs::fsetxattr(directory, OPAQUE_XATTR, b"y", XattrFlags::empty())?)
}

/// Returns whether a directory is marked as opaque.
pub(super) fn is_opaque(directory: impl AsFd) -> io::Result<bool> {
    let mut value = [0; 1];
    match rustix::fs::fgetxattr(directory, OPAQUE_XATTR, &mut value) {
        Ok(_) => Ok(value == *b"y"),
        Err(Errno::NODATA | Errno::NOTSUP | Errno::RANGE) => Ok(false),
        Err(error) => Err(error.into()),
    }
}
