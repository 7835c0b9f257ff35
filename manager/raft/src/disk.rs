//! The storage interface used by the log and snapshots, which lets them run on a simulated disk. It
//! deals only with named files in one directory, not with records.
//!
//! The production implementation is [`directory::Directory`]. Tests inject faults by wrapping it.

use std::fmt::Debug;
use std::io;

pub mod directory;

pub use directory::Directory;

/// A flat directory of files. A file's name and size are durable once the call that set them
/// returns.
pub trait Disk: Debug + Send + Sync + 'static {
    /// Returns the names of all files, sorted. Syncs the directory first, so that every returned
    /// name is durable, even if a killed process created the file without syncing.
    ///
    /// # Errors
    /// Returns any I/O error.
    fn names(&self) -> io::Result<Vec<String>>;

    /// Opens an existing file for reading and writing.
    ///
    /// # Errors
    /// Returns any I/O error.
    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>>;

    /// Creates a zero-filled file of `size` bytes and allocates its space, so that later writes
    /// need no free space. Replaces an existing file with that name.
    ///
    /// # Errors
    /// Returns `StorageFull` if there is not enough space, after removing the file.
    fn create(&self, name: &str, size: u64) -> io::Result<Box<dyn DiskFile>>;

    /// Renames a file.
    ///
    /// # Errors
    /// Returns any I/O error.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file.
    ///
    /// # Errors
    /// Returns any I/O error.
    fn remove(&self, name: &str) -> io::Result<()>;
}

/// An open file.
pub trait DiskFile: Debug + Send + Sync + 'static {
    /// Reads the entire file.
    ///
    /// # Errors
    /// Returns any I/O error.
    fn read_all(&self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; usize::try_from(self.length()?).map_err(|_| io::ErrorKind::FileTooLarge)?];
        self.read_at(0, &mut bytes)?;
        Ok(bytes)
    }

    /// Returns the file size in bytes.
    ///
    /// # Errors
    /// Returns any I/O error.
    fn length(&self) -> io::Result<u64>;

    /// Reads exactly enough data at `offset` to fill `bytes`.
    ///
    /// # Errors
    /// Returns any I/O error, or `UnexpectedEof` if the file is too short.
    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()>;

    /// Writes all of `bytes` at `offset`, extending the file if necessary. The data is not durable
    /// until [`DiskFile::sync`].
    ///
    /// # Errors
    /// Returns any I/O error.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Makes all written data durable (`fdatasync`). Never retry after an error: the file's content
    /// is then unknown.
    ///
    /// # Errors
    /// Returns any I/O error.
    fn sync(&self) -> io::Result<()>;
}
