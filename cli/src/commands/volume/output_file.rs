//! A file that gets its name only once it is complete.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use cluster_client::Failure;

/// A file that is being written under a temporary name. Dropping it deletes the partial data.
pub(super) struct OutputFile {
    file: File,
    partial: PathBuf,
    path: PathBuf,
}

impl OutputFile {
    pub(super) fn create(path: &Path) -> Result<Self, Failure> {
        let partial = path.with_file_name(format!(".{}.{}", path.file_name().unwrap_or_default().to_string_lossy(), std::process::id()));
        Ok(Self { file: File::create(&partial).map_err(|error| failed(path, &error))?, partial, path: path.to_owned() })
    }

    pub(super) fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        self.file.write_all(bytes).map_err(|error| failed(&self.path, &error))
    }

    /// Replaces the destination with the complete file.
    pub(super) fn finish(self) -> Result<(), Failure> {
        self.file.sync_all().and_then(|()| fs::rename(&self.partial, &self.path)).map_err(|error| failed(&self.path, &error))
    }
}

impl Drop for OutputFile {
    fn drop(&mut self) {
        // After a successful rename, the temporary name no longer exists.
        let _ = fs::remove_file(&self.partial);
    }
}

fn failed(path: &Path, error: &io::Error) -> Failure {
    Failure::new("E0902", format!("cannot write {}: {error}", path.display()))
}
