//! Local file system access for loading Compose files and the files that they refer to.

use std::io::{self, Read as _, Write};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use cluster_archive::{inventory, pack_directory};
use cluster_compose::stack::{LocalEntry, LocalFiles, LocalTree, MAX_UPLOAD_BYTES};
use cluster_compose::{FileSystem, MAX_FILE_BYTES};

/// The local file system.
pub(super) struct LocalDisk;

impl FileSystem for LocalDisk {
    fn read(&self, path: &str) -> Result<Option<Vec<u8>>, String> {
        let bytes = if path == "-" { read_to_limit(io::stdin()) } else { std::fs::File::open(path).and_then(read_to_limit) };
        match bytes {
            Ok(bytes) => Ok(Some(bytes)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error.to_string()),
        }
    }
}

/// Reads just enough to detect a file that is too large. The size of a pipe or a device is not known
/// in advance, and its data may never end.
fn read_to_limit(file: impl io::Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.take(MAX_FILE_BYTES as u64 + 1).read_to_end(&mut bytes).map(|_| bytes)
}

impl LocalFiles for LocalDisk {
    fn read_entry(&self, path: &str) -> Result<LocalEntry, String> {
        let look = || -> io::Result<LocalEntry> {
            let about = std::fs::metadata(path)?;
            match about.file_type() {
                kind if kind.is_dir() => Ok(LocalEntry::Directory),
                kind if kind.is_file() => Ok(LocalEntry::File(std::fs::read(path)?)),
                // Reject other file types, because reading a pipe could block forever.
                _ => Err(io::Error::other("not a regular file or directory")),
            }
        };
        match look() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(LocalEntry::Missing),
            found => found.map_err(|error| error.to_string()),
        }
    }

    fn read_tree(&self, path: &str) -> Result<Option<LocalTree>, String> {
        match std::fs::metadata(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            metadata => metadata.and_then(|metadata| read_tree(Path::new(path), &metadata)).map(Some).map_err(|error| error.to_string()),
        }
    }
}

fn read_tree(path: &Path, metadata: &std::fs::Metadata) -> io::Result<LocalTree> {
    let mut buffer = BoundedBuffer(Vec::new());
    let read = match metadata.file_type() {
        kind if kind.is_dir() => pack_directory(path, false, &mut buffer),
        kind if kind.is_file() => io::copy(&mut std::fs::File::open(path)?, &mut buffer).map(drop),
        _ => return Err(io::Error::other("not a regular file or directory")),
    };
    let data = match read {
        Err(error) if error.kind() == io::ErrorKind::FileTooLarge => None,
        read => Some(read.map(|()| buffer.0)?),
    };
    let digest = inventory::digest(&inventory::inventory(path)?);
    Ok(LocalTree { is_file: metadata.is_file(), digest, mode: metadata.mode(), owner: (metadata.uid(), metadata.gid()), data })
}

/// A buffer with a size limit, because a directory can be arbitrarily large.
struct BoundedBuffer(Vec<u8>);

impl Write for BoundedBuffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() + bytes.len() > MAX_UPLOAD_BYTES {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endless_file_is_read_only_up_to_the_limit() {
        assert_eq!(LocalDisk.read("/dev/zero").unwrap().unwrap().len(), MAX_FILE_BYTES + 1);
    }
}
