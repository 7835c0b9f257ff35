//! The floor: a layer below every image, with the files over which each container has its own mounted. An image that lacks one would else have it
//! made at each start, with a copy of the folder above it. What an image has there covers the floor's.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

/// Its folder, beside that of the containers.
pub(crate) const NAME: &str = "floor";

const FOLDERS: [&str; 2] = ["", "etc"];
const FILES: [&str; 3] = ["etc/hostname", "etc/hosts", "etc/resolv.conf"];

/// Makes what is missing of it. Called when a runtime is opened.
pub(crate) fn lay(data_dir: &Path) -> io::Result<()> {
    let floor = data_dir.join(NAME);
    let make = |name: &str, mode, make: fn(&Path) -> io::Result<()>| {
        let path = floor.join(name);
        if !path.exists() {
            make(&path)?;
        }
        fs::set_permissions(path, fs::Permissions::from_mode(mode))
    };
    FOLDERS.into_iter().try_for_each(|name| make(name, 0o755, |path| fs::create_dir(path)))?;
    FILES.into_iter().try_for_each(|name| make(name, 0o644, |path| fs::write(path, "")))
}
