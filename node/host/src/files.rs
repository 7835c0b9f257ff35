//! Files in the daemon's data directory: atomic replacement, private permissions and the lock.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;

use crate::config::DaemonConfig;
use crate::error::DaemonError;

/// Replaces a file as a whole, for this user alone. It is durable when this returns.
///
/// # Errors
/// When the disk refuses; the old one stays then.
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let fresh = path.with_extension("new");
    let mut file = fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&fresh)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    #[cfg(feature = "crash-points")]
    fuse::burn()?;
    fs::rename(&fresh, path)?;
    #[cfg(feature = "crash-points")]
    fuse::burn()?;
    fs::File::open(path.parent().unwrap_or(Path::new("/")))?.sync_all()
}

/// Makes a directory for state, 0700, or refuses one that others may look into (failures H25).
///
/// # Errors
/// When it cannot be made, or is open to others.
pub fn private_directory(path: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path)?;
    let mode = fs::metadata(path)?.permissions().mode();
    if mode & 0o077 == 0 {
        return Ok(());
    }
    // An empty one was only made in advance, say by a package: it is ours to close.
    if fs::read_dir(path)?.next().is_none() {
        return fs::set_permissions(path, fs::Permissions::from_mode(0o700));
    }
    let text = format!("{} is open to others (mode {:o}): chmod 700 it", path.display(), mode & 0o777);
    Err(io::Error::new(io::ErrorKind::PermissionDenied, text))
}

/// Removes a directory with all that is in it; nothing when it is not there.
pub fn remove_directory(path: &Path) -> io::Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// One daemon for each data directory.
pub fn lock(config: &DaemonConfig) -> Result<File, DaemonError> {
    let step = "locking the data directory";
    let file = File::create(config.data_dir.join("lock")).map_err(DaemonError::host(step))?;
    let held = rustix::fs::flock(&file, rustix::fs::FlockOperation::NonBlockingLockExclusive);
    held.map_err(|_| DaemonError::Host { step, reason: format!("another daemon uses {}", config.data_dir.display()) })?;
    Ok(file)
}

/// Has this thread end, as far as its files can tell, between two writes.
#[cfg(feature = "crash-points")]
pub mod fuse {
    use std::cell::Cell;
    use std::io;

    thread_local! {
        static LEFT: Cell<Option<u32>> = const { Cell::new(None) };
    }

    /// So many steps from now; never without a number.
    pub fn light(steps: Option<u32>) {
        LEFT.set(steps);
    }

    /// One step.
    pub fn burn() -> io::Result<()> {
        match LEFT.get() {
            Some(0) => Err(io::Error::other("the process ends here")),
            left => {
                LEFT.set(left.map(|left| left - 1));
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_with_state_that_is_open_to_others_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let state = dir.path().join("state");
        fs::create_dir(&state).unwrap();
        fs::set_permissions(&state, fs::Permissions::from_mode(0o755)).unwrap();
        private_directory(&state).unwrap();
        fs::write(state.join("x"), "").unwrap();
        fs::set_permissions(&state, fs::Permissions::from_mode(0o755)).unwrap();
        assert!(private_directory(&state).is_err());
    }
}
