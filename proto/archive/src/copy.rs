//! Copies files into and out of a container with the semantics of `docker cp`. The same code runs
//! inside the container and in the client.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use tar::EntryType;

use crate::pack::{PackMode, write};
use crate::reader::Reader;
use crate::unpack::{Unpacker, strip_privileges, unpack_into};
use crate::{FileMetadata, error_at, pack};

/// A copy operation, as performed on the container's side.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyOperation {
    /// Writes a file or directory to the output as a tar archive.
    Out {
        /// The source path in the container.
        path: PathBuf,
        /// The name of the top entry in the archive. `.` archives only a directory's contents; `./`
        /// does the same and prefixes each name with `./`.
        name: PathBuf,
        /// Whether to follow a symlink at `path`.
        follow: bool,
    },
    /// Extracts a tar archive from the input.
    In {
        /// The destination path in the container.
        path: PathBuf,
        /// The file or directory that the archive holds. If `None`, the whole archive is extracted
        /// into an existing directory.
        source: Option<CopySource>,
    },
    /// Extracts a tar archive into an existing directory, preserving owners and modes.
    Whole {
        /// The destination directory in the container.
        path: PathBuf,
    },
    /// Writes a [`PathStat`] to the output as JSON.
    Stat {
        /// The path in the container.
        path: PathBuf,
    },
}

/// The metadata of a path.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PathStat {
    /// The size in bytes.
    pub size: u64,
    /// The file type and permissions (`st_mode`).
    pub mode: u32,
    /// The modification time, as seconds since the epoch and nanoseconds.
    pub modified: (i64, i64),
    /// The fully resolved target, if the path is a symlink.
    pub target: Option<PathBuf>,
}

impl PathStat {
    fn of(path: &Path) -> io::Result<Self> {
        let what = fs::symlink_metadata(path)?;
        let dangling = |_| fs::read_link(path).map(|target| path.with_file_name("").join(target));
        let target = what.is_symlink().then(|| fs::canonicalize(path).or_else(dangling)).transpose()?;
        Ok(Self { size: what.len(), mode: what.mode(), modified: (what.mtime(), what.mtime_nsec()), target })
    }
}

/// Describes the file or directory from which [`pack`](crate::pack()) created an archive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopySource {
    /// The source's name. It is used when the destination is an existing directory.
    pub name: PathBuf,
    /// Whether to copy only the contents of a directory.
    pub contents: bool,
}

impl CopyOperation {
    /// Runs the operation on the given streams. `descriptors` is this process's `/proc/self/fd`,
    /// opened in advance because that path cannot be trusted inside a container.
    ///
    /// # Errors
    /// Returns the read or write error, including the path.
    pub fn run(&self, descriptors: &File, input: impl Read, output: impl Write) -> io::Result<()> {
        match self {
            Self::Out { path, name, follow } => write(pack::open(path, *follow)?, name, PackMode::Copy, Some(descriptors), output),
            Self::Whole { path } => unpack_into(input, path, None, u64::MAX),
            Self::Stat { path } => Ok(serde_json::to_writer(output, &PathStat::of(path)?)?),
            Self::In { path, source: Some(source) } => unpack(input, path, source),
            Self::In { path, source: None } => {
                let mut tar = Reader::new(input);
                let first = tar.first()?;
                Unpacker::new(path, false, strip_ownership)?.unpack_all(first, tar)
            }
        }
    }
}

/// Drops privileged metadata and the owner, so that copied files belong to the user who extracts
/// them.
fn strip_ownership(file_metadata: &mut FileMetadata) {
    strip_privileges(file_metadata);
    file_metadata.owner = None;
}

/// Extracts an archive created by [`pack`](crate::pack()), following the rules of `docker cp`. If
/// `path` is an existing directory, the source is placed inside it under the source's own name.
/// Otherwise the source is extracted as `path` itself.
///
/// # Errors
/// Fails if an entry cannot be written or is rejected. The error includes the entry's path.
pub fn unpack(tar: impl Read, path: &Path, CopySource { name, contents }: &CopySource) -> io::Result<()> {
    let mut tar = Reader::new(tar);
    let mut first = tar.first()?;
    let is_there = path.is_dir();
    let place = if is_there && !contents { path.join(name.file_name().unwrap_or_default()) } else { path.to_owned() };
    if first.kind == EntryType::Directory {
        let is_new = !place.is_dir();
        if is_new {
            fs::create_dir(&place).map_err(|error| error_at(&place, error))?;
        }
        return Unpacker::new(&place, is_new, strip_ownership)?.unpack_all(first, tar).map_err(|error| error_at(&place, error));
    }
    let refused = match first.kind {
        // Reject a hard link, because it would give access to a file that already exists at the
        // destination.
        EntryType::Link => Some(io::Error::new(io::ErrorKind::InvalidData, "expected a file, but the archive contains a hard link")),
        _ if !is_there && path.as_os_str().as_encoded_bytes().ends_with(b"/") => Some(rustix::io::Errno::NOENT.into()),
        _ => None,
    };
    if let Some(error) = refused {
        return Err(error_at(&place, error));
    }
    first.path = place.file_name().unwrap_or_default().into();
    let above = place.parent().filter(|above| !above.as_os_str().is_empty()).unwrap_or(Path::new("."));
    // Only the first entry is extracted. Any further entries are ignored.
    Unpacker::new(above, false, strip_ownership)?.add(&first, &mut tar).map_err(|error| error_at(&place, error))?;
    tar.finish()
}

#[cfg(test)]
mod tests;
