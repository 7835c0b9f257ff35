//! The file that identifies a volume's directory. It lies beside the data, where no container can
//! reach it, and never changes once it exists.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::path::Path;

use cluster_types::Generation;
use rustix::fs::{AtFlags, Mode, OFlags, RenameFlags, openat, renameat_with, unlinkat};
use rustix::io::Errno;

use crate::RuntimeError;

const FILE_NAME: &str = "generation";
/// More than the length of a valid file.
const MAX_BYTES: u64 = 64;

/// Returns the generation of an open directory. Fails with `InvalidData` if the file is corrupt.
fn read(directory: &File) -> io::Result<Generation> {
    let (file, mut text) = (openat(directory, FILE_NAME, OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty())?, String::new());
    File::from(file).take(MAX_BYTES).read_to_string(&mut text)?;
    text.trim_end().parse().map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// Returns the generation of a volume's directory, which becomes `new` if it has none. The directory
/// may be renamed in the meantime, so all paths are relative to its descriptor.
pub(super) fn ensure(path: &Path, new: Generation) -> io::Result<Generation> {
    let directory = File::open(path)?;
    let flags = match read(&directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => RenameFlags::NOREPLACE,
        Err(error) if error.kind() == io::ErrorKind::InvalidData => RenameFlags::empty(),
        known => return known,
    };
    let temporary = format!("{FILE_NAME}.{new}");
    let mut file = File::from(openat(&directory, &temporary, OFlags::WRONLY | OFlags::CREATE | OFlags::CLOEXEC, Mode::RUSR | Mode::WUSR)?);
    let stored = writeln!(file, "{new}").and_then(|()| file.sync_data()).and_then(|()| {
        // If another thread was faster, its generation counts.
        match renameat_with(&directory, &temporary, &directory, FILE_NAME, flags) {
            Ok(()) | Err(Errno::EXIST) => directory.sync_all(),
            Err(error) => Err(error.into()),
        }
    });
    // The file is left only if it was not renamed.
    let _ = unlinkat(&directory, &temporary, AtFlags::empty());
    stored.and_then(|()| read(&directory))
}

/// Removes the generation of a copy that no longer has the volume's data. The next inventory gives it a new one.
///
/// # Errors
/// The file exists and cannot be removed.
pub fn forget_generation(directory: &Path) -> io::Result<()> {
    match std::fs::remove_file(directory.join(FILE_NAME)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Returns the generation of a volume's directory, if it has one.
pub(super) fn of(path: &Path) -> Option<Generation> {
    File::open(path).and_then(|directory| read(&directory)).ok()
}

/// Checks that the node has a directory that a container must use. Otherwise the container would get a
/// new one, and a database would start empty.
pub(crate) fn check_generation(volumes: &Path, name: &str, expected: Generation) -> Result<(), RuntimeError> {
    let path = volumes.join(super::validate_name(name)?);
    if of(&path) == Some(expected) && path.join("data").is_dir() {
        return Ok(());
    }
    Err(RuntimeError::Failed(format!("the data of volume {name} is missing from {}; see `cluster status`", path.display())))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_directory_keeps_its_first_generation_unless_the_file_is_corrupt() {
        let directory = tempfile::tempdir().unwrap();
        let generation = |new| ensure(directory.path(), Generation::from_bits(new)).unwrap().bits();
        assert_eq!([1, 2].map(generation), [1, 1]);
        fs::write(directory.path().join(FILE_NAME), "cut").unwrap();
        assert_eq!([3, 4].map(generation), [3, 3]);
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }

    #[test]
    fn the_generation_of_format_21_is_readable() {
        let file = cluster_golden::golden_paths(FILE_NAME).remove(0);
        assert_eq!(read(&File::open(file.parent().unwrap()).unwrap()).unwrap().to_string(), "3k9x0c5mqv7h2d8r1t6wzb4nf");
    }
}
