//! Lists a container's file system changes relative to its image (`docker diff`) by reading the
//! overlay's upper directory.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use cluster_paths::{Policy, descriptor_path, open, open_directory};
use rustix::fs::OFlags;

use crate::overlay;
use crate::record::Record;
use crate::standalone::DOCKERENV_PATH;

/// The paths that the runtime adds to every container.
const DEFAULT_MOUNT_POINTS: [&str; 8] =
    [DOCKERENV_PATH, "/dev", "/proc", "/sys", "/etc/hosts", "/etc/hostname", "/etc/mtab", "/etc/resolv.conf"];

/// The kind of change to a path, in the order of Docker's numeric values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// The file, or something in the directory, was modified.
    Changed,
    /// The path does not exist in the image.
    Added,
    /// The path exists only in the image.
    Deleted,
}

/// Returns all changes, except the mount points that the runtime created.
///
/// # Errors
/// Fails on an I/O error.
pub fn changes(record: &Record, written: &Path) -> io::Result<BTreeMap<PathBuf, Change>> {
    let image = overlay::readable(&record.layers)?;
    let Ok(written) = File::open(written) else { return Ok(BTreeMap::new()) };
    let (mut found, mut directories) = (BTreeMap::new(), vec![PathBuf::from("/")]);
    while let Some(directory) = directories.pop() {
        // Skip unreadable entries, which were removed or replaced concurrently.
        let Ok(opened) = open_directory(&written, &directory, Policy::NoSymlinks) else { continue };
        for entry in fs::read_dir(descriptor_path(&opened)).into_iter().flatten().flatten() {
            let (path, Ok(what)) = (directory.join(entry.file_name()), entry.metadata()) else { continue };
            if DEFAULT_MOUNT_POINTS.iter().any(|mounted| path == Path::new(mounted)) {
                continue;
            }
            directories.extend(what.is_dir().then(|| path.clone()));
            let is_deleted = what.file_type().is_char_device() && what.rdev() == 0;
            let is_in_image = open(&image, &path, OFlags::PATH | OFlags::NOFOLLOW, Policy::NoSymlinks).is_ok();
            let change = if is_in_image { Change::Changed } else { Change::Added };
            found.insert(path, if is_deleted { Change::Deleted } else { change });
        }
    }
    if found.keys().filter(|path| path.starts_with("/etc")).count() == 1 {
        found.remove(Path::new("/etc"));
    }
    Ok(found)
}
