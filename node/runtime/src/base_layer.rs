//! The base layer, which lies below every image and contains the files that serve as mount points
//! in each container. Without this layer, every start from an image that lacks such a file would
//! have to create the file and copy its parent directory up into the overlay's writable layer. The
//! image's own files take precedence. The layer also holds `/.dockerenv`, by which programs detect
//! that they run in a container.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

/// The name of the layer's directory in the data directory.
pub(crate) const DIR_NAME: &str = "floor";

const DIRECTORIES: [&str; 2] = ["", "etc"];
const FILES: [&str; 4] = [".dockerenv", "etc/hostname", "etc/hosts", "etc/resolv.conf"];

/// Creates any missing parts of the layer. Called when a runtime is opened.
pub(crate) fn create(data_dir: &Path) -> io::Result<()> {
    let floor = data_dir.join(DIR_NAME);
    let make = |name: &str, mode, make: fn(&Path) -> io::Result<()>| {
        let path = floor.join(name);
        if !path.exists() {
            make(&path)?;
        }
        fs::set_permissions(path, fs::Permissions::from_mode(mode))
    };
    DIRECTORIES.into_iter().try_for_each(|name| make(name, 0o755, |path| fs::create_dir(path)))?;
    FILES.into_iter().try_for_each(|name| make(name, 0o644, |path| fs::write(path, "")))
}
