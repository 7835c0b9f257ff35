//! File access on systems without `O_PATH`, where only the client runs. The client packs its user's
//! own files, so it can read them by path.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Metadata};
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use rustix::fs::Mode;
use rustix::io::Errno;

/// The path of a file that is not open yet.
pub(crate) struct Handle(PathBuf);

impl Handle {
    pub(crate) fn new(path: &Path, follow: bool) -> io::Result<Self> {
        let path = if follow { fs::canonicalize(path)? } else { path.to_owned() };
        fs::symlink_metadata(&path).map(|_| Self(path))
    }

    /// Returns the file at `path` below this directory, or `None` if it is gone.
    pub(crate) fn find(&self, path: &Path, _same_mount: bool) -> io::Result<Option<Self>> {
        let path = if path.as_os_str().is_empty() { self.0.clone() } else { self.0.join(path) };
        match Self::new(&path, false) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            found => found.map(Some),
        }
    }

    pub(crate) fn metadata(&self) -> io::Result<Metadata> {
        fs::symlink_metadata(&self.0)
    }

    pub(crate) fn open_directory(&self) -> io::Result<File> {
        File::open(&self.0)
    }

    pub(crate) fn open_file(&self, _descriptors: Option<&File>) -> io::Result<File> {
        File::open(&self.0)
    }

    pub(crate) fn read_link(&self) -> io::Result<OsString> {
        Ok(fs::read_link(&self.0)?.into())
    }
}

/// Fails, because older versions of macOS cannot create a FIFO relative to an open directory.
pub(crate) fn create_fifo(_directory: &OwnedFd, _name: &OsStr, _mode: Mode) -> rustix::io::Result<()> {
    Err(Errno::NOTSUP)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    fn tree() -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir_all(directory.path().join("a/b")).unwrap();
        fs::write(directory.path().join("a/file"), "text").unwrap();
        symlink("/", directory.path().join("a/out")).unwrap();
        directory
    }

    #[test]
    fn a_fifo_is_refused() {
        let directory = tree();
        let root = File::open(directory.path()).unwrap();
        assert_eq!(create_fifo(&root.into(), OsStr::new("fifo"), Mode::RUSR), Err(Errno::NOTSUP));
    }

    #[test]
    fn files_directories_and_symlinks_are_read_with_the_correct_type() {
        let directory = tree();
        let top = Handle::new(directory.path(), true).unwrap();
        let find = |path: &str| top.find(Path::new(path), false).unwrap();
        assert_eq!(io::read_to_string(find("a/file").unwrap().open_file(None).unwrap()).unwrap(), "text");
        assert!(find("").unwrap().open_directory().unwrap().metadata().unwrap().is_dir());
        let link = find("a/out").unwrap();
        assert!(link.metadata().unwrap().is_symlink() && link.read_link().unwrap() == "/");
        assert!(find("a/none").is_none());
    }
}
