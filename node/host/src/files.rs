//! Files in the daemon's data directory: atomic replacement, private permissions and the lock.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;

use crate::config::DaemonConfig;
use crate::error::DaemonError;

/// Atomically replaces a file with one that only the current user can access. The new content is
/// durable when this function returns.
///
/// # Errors
/// An I/O operation fails. The file is never left partially written.
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let fresh = path.with_extension("new");
    let mut file = fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&fresh)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    #[cfg(feature = "crash-points")]
    fuse::crash_point()?;
    fs::rename(&fresh, path)?;
    #[cfg(feature = "crash-points")]
    fuse::crash_point()?;
    fs::File::open(path.parent().unwrap_or(Path::new("/")))?.sync_all()
}

/// Creates a state directory with mode 0700, or checks that an existing one is private.
///
/// # Errors
/// The directory cannot be created, or it is not empty and other users can access it.
pub fn create_private_directory(path: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path)?;
    let mode = fs::metadata(path)?.permissions().mode();
    if mode & 0o077 == 0 {
        return Ok(());
    }
    // An empty directory was created in advance, for example by a package, so it is safe to
    // restrict its permissions.
    if fs::read_dir(path)?.next().is_none() {
        return fs::set_permissions(path, fs::Permissions::from_mode(0o700));
    }
    let text = format!("{} is accessible to other users (mode {:o}): restrict it with chmod 700", path.display(), mode & 0o777);
    Err(io::Error::new(io::ErrorKind::PermissionDenied, text))
}

/// Removes a directory recursively. Does nothing if it does not exist.
pub fn remove_directory(path: &Path) -> io::Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Locks the data directory, so that only one daemon uses it at a time.
pub fn lock(config: &DaemonConfig) -> Result<File, DaemonError> {
    let step = "failed to lock the data directory";
    let file = File::create(config.data_dir.join("lock")).map_err(DaemonError::host(step))?;
    let held = rustix::fs::flock(&file, rustix::fs::FlockOperation::NonBlockingLockExclusive);
    held.map_err(|_| DaemonError::Host { step, reason: format!("another daemon is using {}", config.data_dir.display()) })?;
    Ok(file)
}

/// Fault injection that simulates a crash of the current thread between two file writes.
#[cfg(feature = "crash-points")]
pub mod fuse {
    use std::cell::Cell;
    use std::io;

    thread_local! {
        static REMAINING_STEPS: Cell<Option<u32>> = const { Cell::new(None) };
    }

    /// Makes all crash points fail after `steps` of them have passed. `None` disables the failures.
    pub fn fail_after(steps: Option<u32>) {
        REMAINING_STEPS.set(steps);
    }

    /// Counts one step, and returns an error if the simulated crash is due.
    pub fn crash_point() -> io::Result<()> {
        match REMAINING_STEPS.get() {
            Some(0) => Err(io::Error::other("simulated crash")),
            left => {
                REMAINING_STEPS.set(left.map(|left| left - 1));
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nonempty_state_directory_accessible_to_other_users_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let state = dir.path().join("state");
        fs::create_dir(&state).unwrap();
        fs::set_permissions(&state, fs::Permissions::from_mode(0o755)).unwrap();
        create_private_directory(&state).unwrap();
        fs::write(state.join("x"), "").unwrap();
        fs::set_permissions(&state, fs::Permissions::from_mode(0o755)).unwrap();
        assert!(create_private_directory(&state).is_err());
    }
}
