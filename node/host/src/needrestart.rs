//! The daemon's exemption from needrestart, which Ubuntu runs after every update and lets restart
//! services without asking. All managers get the same update, so with autolock they would all be
//! locked at once.

use std::path::Path;
use std::{fs, io};

/// The path of the exemption. The Debian package has the same file.
pub const PATH: &str = "/etc/needrestart/conf.d/cluster.conf";
const TEXT: &str = include_str!("../../../deploy/needrestart.conf");

/// Writes the exemption unless the file exists, and returns whether it did. It does so even without
/// needrestart, which may be installed later.
///
/// # Errors
/// The file cannot be written.
pub fn install() -> io::Result<bool> {
    let path = Path::new(PATH);
    if path.symlink_metadata().is_ok() {
        return Ok(false);
    }
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    // needrestart refuses to run with a truncated file, but ignores one with another extension.
    let partial = path.with_extension("new");
    fs::write(&partial, TEXT).and_then(|()| fs::rename(&partial, path)).map(|()| true)
}

/// Removes the exemption, and its directories if they are then empty.
///
/// # Errors
/// The file exists and cannot be removed.
pub fn remove() -> io::Result<()> {
    match fs::remove_file(PATH) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    // This fails, harmlessly, at the first directory that has other files.
    let _ = Path::new(PATH).ancestors().skip(1).take(2).try_for_each(fs::remove_dir);
    Ok(())
}
