//! Reads and writes the extended attributes that are archived with a file. Host-specific
//! attributes, such as security labels, are excluded.

use std::ffi::{CStr, OsStr, OsString};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt as _;

use rustix::fs::{XattrFlags, fgetxattr, flistxattr, flistxattr_query, fsetxattr};
use rustix::io::Errno;

/// The kernel's size limit for a file's list of attribute names, and for one value.
const MAX_XATTR_BYTES: usize = 64 << 10;

/// The error for an attribute that does not exist.
#[cfg(target_os = "linux")]
const NO_ATTRIBUTE: Errno = Errno::NODATA;
#[cfg(not(target_os = "linux"))]
const NO_ATTRIBUTE: Errno = Errno::NOATTR;

/// Extended attributes as name-value pairs.
pub type Attributes = Vec<(OsString, Vec<u8>)>;

/// Returns whether an attribute is archived: user attributes, POSIX ACLs and file capabilities.
#[must_use]
pub fn is_preserved(name: &[u8]) -> bool {
    let is_users = name.starts_with(b"user.") && !name.starts_with(b"user.overlay.");
    is_users || name == b"security.capability" || name.starts_with(b"system.posix_acl_")
}

/// Reads the preserved attributes of an open file or directory.
pub fn read(file: impl AsFd) -> io::Result<Attributes> {
    // Most files have no attributes, so avoid allocating the buffer.
    match flistxattr_query(&file) {
        Ok(0) | Err(Errno::NOTSUP) => return Ok(Vec::new()),
        Ok(_) => {}
        Err(error) => return Err(error.into()),
    }
    let (mut names, mut found) = (vec![0; MAX_XATTR_BYTES], Vec::new());
    let length = flistxattr(&file, names.as_mut_slice())?;
    for name in names[..length].split_inclusive(|byte| *byte == 0).filter_map(|name| CStr::from_bytes_with_nul(name).ok()) {
        if is_preserved(name.to_bytes()) {
            let mut value = vec![0; MAX_XATTR_BYTES];
            match fgetxattr(&file, name, value.as_mut_slice()) {
                Ok(length) => value.truncate(length),
                // The attribute was removed concurrently.
                Err(NO_ATTRIBUTE) => continue,
                Err(error) => return Err(error.into()),
            }
            value.shrink_to_fit();
            found.push((OsStr::from_bytes(name.to_bytes()).to_owned(), value));
        }
    }
    Ok(found)
}

/// Sets attributes on a file or directory. They are silently dropped if the file system does not
/// support them.
pub fn write(file: impl AsFd, attributes: &Attributes) -> io::Result<()> {
    for (name, value) in attributes {
        match fsetxattr(&file, name, value, XattrFlags::empty()) {
            Ok(()) | Err(Errno::NOTSUP) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}
