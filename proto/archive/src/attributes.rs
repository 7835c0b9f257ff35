//! Extended attributes that belong to data. Labels and other marks are the business of the host that the data is on.

use std::ffi::{CStr, OsStr, OsString};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt as _;

use rustix::fs::{XattrFlags, fgetxattr, flistxattr, flistxattr_query, fsetxattr};
use rustix::io::Errno;

/// The kernel's limit for the names of a file, and for one value.
const MOST: usize = 64 << 10;

/// The error for an attribute that does not exist.
#[cfg(target_os = "linux")]
const NO_ATTRIBUTE: Errno = Errno::NODATA;
#[cfg(not(target_os = "linux"))]
const NO_ATTRIBUTE: Errno = Errno::NOATTR;

/// Names with their values.
pub type Attributes = Vec<(OsString, Vec<u8>)>;

/// Whether it goes with the data: what users set, access lists, and capabilities of programs.
pub(crate) fn is_kept(name: &[u8]) -> bool {
    let is_users = name.starts_with(b"user.") && !name.starts_with(b"user.overlay.");
    is_users || name == b"security.capability" || name.starts_with(b"system.posix_acl_")
}

/// Those of a file or folder that is open.
pub fn read(file: impl AsFd) -> io::Result<Attributes> {
    // Most files have none, and need no memory for them.
    match flistxattr_query(&file) {
        Ok(0) | Err(Errno::NOTSUP) => return Ok(Vec::new()),
        Ok(_) => {}
        Err(error) => return Err(error.into()),
    }
    let (mut names, mut found) = (vec![0; MOST], Vec::new());
    let length = flistxattr(&file, names.as_mut_slice())?;
    for name in names[..length].split_inclusive(|byte| *byte == 0).filter_map(|name| CStr::from_bytes_with_nul(name).ok()) {
        if is_kept(name.to_bytes()) {
            let mut value = vec![0; MOST];
            match fgetxattr(&file, name, value.as_mut_slice()) {
                Ok(length) => value.truncate(length),
                // It went meanwhile.
                Err(NO_ATTRIBUTE) => continue,
                Err(error) => return Err(error.into()),
            }
            value.shrink_to_fit();
            found.push((OsStr::from_bytes(name.to_bytes()).to_owned(), value));
        }
    }
    Ok(found)
}

/// Gives them to a file or folder. A file system that knows none takes the file without.
pub fn write(file: impl AsFd, attributes: &Attributes) -> io::Result<()> {
    for (name, value) in attributes {
        match fsetxattr(&file, name, value, XattrFlags::empty()) {
            Ok(()) | Err(Errno::NOTSUP) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}
