//! The base layer, which lies below every image and contains the files that serve as mount points
//! in each container. Without this layer, every start from an image that lacks such a file would
//! have to create the file and copy its parent directory up into the overlay's writable layer. The
//! image's own files take precedence. The layer also holds `/.dockerenv`, by which programs detect
//! that they run in a container.
//!
//! Containers that follow Docker get a second variant of the layer, which adds `/etc/mtab`. Builds
//! must not get it, because a step that creates that file would fail or leave it out of the image.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

/// The name of the layer's directory in the data directory.
pub(crate) const DIR_NAME: &str = "floor";
/// The name of the directory of the variant that has `/etc/mtab`.
pub(crate) const MTAB_DIR_NAME: &str = "base-layer-with-mtab";
/// The target of the symlink `/etc/mtab`.
pub(crate) const MTAB_TARGET: &str = "/proc/mounts";

const DIRECTORIES: [&str; 2] = ["", "etc"];
const FILES: [(&str, u32); 4] = [(".dockerenv", 0o755), ("etc/hostname", 0o644), ("etc/hosts", 0o644), ("etc/resolv.conf", 0o644)];

/// Creates any missing parts of both variants. Called when a runtime is opened.
pub(crate) fn create(data_dir: &Path) -> io::Result<()> {
    [DIR_NAME, MTAB_DIR_NAME].into_iter().try_for_each(|name| fill(&data_dir.join(name)))?;
    match std::os::unix::fs::symlink(MTAB_TARGET, data_dir.join(MTAB_DIR_NAME).join("etc/mtab")) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

fn fill(layer: &Path) -> io::Result<()> {
    let make = |name: &str, mode, make: fn(&Path) -> io::Result<()>| {
        let path = layer.join(name);
        if !path.exists() {
            make(&path)?;
        }
        fs::set_permissions(path, fs::Permissions::from_mode(mode))
    };
    DIRECTORIES.into_iter().try_for_each(|name| make(name, 0o755, |path| fs::create_dir(path)))?;
    FILES.into_iter().try_for_each(|(name, mode)| make(name, mode, |path| fs::write(path, "")))
}
