//! The production [`Disk`]: a directory with mode 0700.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use super::{Disk, DiskFile};

/// The number of zero bytes per write when filling a new file.
const ZERO_FILL_CHUNK_BYTES: usize = 1 << 18;

/// A directory on a real disk.
#[derive(Debug)]
pub struct Directory {
    path: PathBuf,
    /// Held while the log is open, because two processes using one log would corrupt it.
    _lock: Option<File>,
}

impl Directory {
    /// Opens and locks the directory, creating it with mode 0700 if it does not exist.
    ///
    /// # Errors
    /// Returns any I/O error, or `WouldBlock` if another process has the directory open.
    pub fn open(path: &Path) -> io::Result<Self> {
        DirBuilder::new().recursive(true).mode(0o700).create(path)?;
        // A directory restored from a backup may have broader permissions.
        fs::set_permissions(path, fs::Permissions::from_mode(0o700))?;
        let lock = OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(path.join("lock"))?;
        rustix::fs::flock(&lock, rustix::fs::FlockOperation::NonBlockingLockExclusive)?;
        Ok(Self { path: path.to_owned(), _lock: Some(lock) })
    }

    /// Returns a handle to the same directory that does not hold the lock. Use it for files that
    /// are only replaced atomically, in code that may briefly keep running after the log is closed.
    #[must_use]
    pub fn without_lock(&self) -> Self {
        Self { path: self.path.clone(), _lock: None }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// Makes the directory entries durable.
    fn sync(&self) -> io::Result<()> {
        File::open(&self.path)?.sync_all()
    }

    fn create_zeroed(&self, name: &str, size: u64) -> io::Result<File> {
        let file = OpenOptions::new().read(true).write(true).create(true).truncate(true).mode(0o600).open(self.file(name))?;
        // Allocate the space first, all or nothing. Then write real zeros, so that overwriting them
        // later needs no block allocation and no journal commit.
        if size > 0 {
            rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), 0, size)?;
        }
        let zeros = vec![0_u8; ZERO_FILL_CHUNK_BYTES];
        let mut offset = 0;
        while offset < size {
            let piece = usize::try_from(size - offset).unwrap_or(ZERO_FILL_CHUNK_BYTES).min(ZERO_FILL_CHUNK_BYTES);
            file.write_all_at(&zeros[..piece], offset)?;
            offset += piece as u64;
        }
        file.sync_all()?;
        self.sync()?;
        Ok(file)
    }
}

impl Disk for Directory {
    fn names(&self) -> io::Result<Vec<String>> {
        self.sync()?;
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            if let Ok(name) = entry?.file_name().into_string() {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(OpenOptions::new().read(true).write(true).open(self.file(name))?))
    }

    fn create(&self, name: &str, size: u64) -> io::Result<Box<dyn DiskFile>> {
        match self.create_zeroed(name, size) {
            Ok(file) => Ok(Box::new(file)),
            Err(error) => {
                // Remove the partial file to free its space. The original error is the one worth
                // reporting.
                let _ = fs::remove_file(self.file(name));
                Err(error)
            }
        }
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.file(from), self.file(to))?;
        self.sync()
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        fs::remove_file(self.file(name))?;
        self.sync()
    }
}

impl DiskFile for File {
    fn length(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
        self.read_exact_at(bytes, offset)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.write_all_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_data()
    }
}
