//! Local file system access for loading Compose files and the files that they refer to.

use std::io::{self, Read as _, Write};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use cluster_archive::pack_folder;
use cluster_compose::Folder;
use cluster_compose::stack::{Found, Luggage, MOST_BYTES};

/// The local file system.
pub(super) struct Disk;

impl Folder for Disk {
    fn read(&self, path: &str) -> Result<Option<String>, String> {
        if path == "-" {
            let mut text = String::new();
            return io::stdin().read_to_string(&mut text).map(|_| Some(text)).map_err(|error| error.to_string());
        }
        match std::fs::read_to_string(path) {
            Ok(text) => Ok(Some(text)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error.to_string()),
        }
    }
}

impl Luggage for Disk {
    fn look(&self, path: &str) -> Result<Found, String> {
        let look = || -> io::Result<Found> {
            let about = std::fs::metadata(path)?;
            match about.file_type() {
                kind if kind.is_dir() => Ok(Found::Folder),
                kind if kind.is_file() => Ok(Found::File(std::fs::read(path)?, about.permissions().mode() & 0o100 != 0)),
                // Reading a pipe could block forever.
                _ => Err(io::Error::other("not a regular file or directory")),
            }
        };
        match look() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Found::Nothing),
            found => found.map_err(|error| error.to_string()),
        }
    }

    fn pack(&self, folder: &str, is_plain: bool) -> Result<Vec<u8>, String> {
        let mut tar = Bounded(Vec::new());
        match pack_folder(Path::new(folder), is_plain, &mut tar) {
            Err(error) if error.kind() == io::ErrorKind::FileTooLarge => Err(format!("it is larger than {} MiB", MOST_BYTES >> 20)),
            packed => packed.map(|()| tar.0).map_err(|error| error.to_string()),
        }
    }
}

/// A buffer with a size limit, because a directory can be arbitrarily large.
struct Bounded(Vec<u8>);

impl Write for Bounded {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() + bytes.len() > MOST_BYTES {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
