//! Writes the Compose files of an adoption.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use cluster_client::Failure;

/// Writes the file of a stack durably, and only for its owner, because variables may contain passwords.
/// A different file is never replaced.
pub(super) fn write(directory: Option<&Path>, stack: &str, content: &str) -> Result<PathBuf, Failure> {
    let name = format!("compose.{}.yaml", stack.replace('/', "-"));
    let path = directory.map_or_else(|| PathBuf::from(&name), |directory| directory.join(&name));
    if fs::read(&path).is_ok_and(|existing| existing == content.as_bytes()) {
        return Ok(path);
    }
    create(&path, directory.unwrap_or(Path::new(".")), content).map_err(|error| {
        let failure = Failure::new("E0902", format!("cannot write {}: {error}", path.display()));
        failure.fix("choose another directory with --output").note("Docker still has the stacks.")
    })?;
    Ok(path)
}

fn create(path: &Path, directory: &Path, content: &str) -> io::Result<()> {
    fs::create_dir_all(directory)?;
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(content.as_bytes()).and_then(|()| file.sync_all()).inspect_err(|_| drop(fs::remove_file(path)))?;
    File::open(directory)?.sync_all()
}
