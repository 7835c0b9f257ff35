//! What is copied into a container or out of it, and what becomes of it there by docker's rules. The same code runs inside of the container and at the
//! caller.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use tar::EntryType;

use crate::pack::{Manner, write};
use crate::reader::{Dress, Reader};
use crate::unpack::{Unpacker, unpack_into, without_rights};
use crate::{at, pack};

/// What is copied, as the container's side does it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Copy {
    /// What is at a path comes out.
    Out {
        /// In the container.
        path: PathBuf,
        /// What it is called in the tar; `.` for a folder's contents alone, and `./` for those with that before each name.
        name: PathBuf,
        /// Whether a link at the path stands for what it leads to.
        follow: bool,
    },
    /// A tar goes in.
    In {
        /// In the container.
        path: PathBuf,
        /// The folder or file that the tar holds; without one, all of the tar goes into a folder that is there.
        source: Option<Source>,
    },
    /// A tar goes into a folder that is there, with its owners and modes.
    Whole {
        /// In the container.
        path: PathBuf,
    },
    /// A [`Stat`] comes out, as JSON.
    Stat {
        /// In the container.
        path: PathBuf,
    },
}

/// What is at a path.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stat {
    /// Bytes.
    pub size: u64,
    /// Its kind and its permissions, as the kernel has them.
    pub mode: u32,
    /// When it was last changed: seconds since the epoch, and nanoseconds.
    pub modified: (i64, i64),
    /// Where it leads in the end, if it is a link.
    pub target: Option<PathBuf>,
}

impl Stat {
    fn of(path: &Path) -> io::Result<Self> {
        let what = fs::symlink_metadata(path)?;
        let dangling = |_| fs::read_link(path).map(|target| path.with_file_name("").join(target));
        let target = what.is_symlink().then(|| fs::canonicalize(path).or_else(dangling)).transpose()?;
        Ok(Self { size: what.len(), mode: what.mode(), modified: (what.mtime(), what.mtime_nsec()), target })
    }
}

/// Where a tar of [`pack`](crate::pack()) comes from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// Its name there: a folder that is there takes it under this name.
    pub name: PathBuf,
    /// Of a folder only what is in it.
    pub contents: bool,
}

impl Copy {
    /// Does it, between these streams. `descriptors` is this process's own `/proc/self/fd`: in a container that is another one's, or anything.
    ///
    /// # Errors
    /// What cannot be read or written, with its path.
    pub fn run(&self, descriptors: &File, input: impl Read, output: impl Write) -> io::Result<()> {
        match self {
            Self::Out { path, name, follow } => write(pack::open(path, *follow)?, name, Manner::Copy, Some(descriptors), output),
            Self::Whole { path } => unpack_into(input, path, None, u64::MAX),
            Self::Stat { path } => Ok(serde_json::to_writer(output, &Stat::of(path)?)?),
            Self::In { path, source: Some(source) } => unpack(input, path, source),
            Self::In { path, source: None } => {
                let mut tar = Reader::new(input);
                let first = tar.first()?;
                Unpacker::new(path, false, ours)?.all(first, tar)
            }
        }
    }
}

/// What is copied belongs to who copies it.
fn ours(dress: &mut Dress) {
    without_rights(dress);
    dress.owner = None;
}

/// Puts a tar of [`pack`](crate::pack()) at `path`, by docker's rules: into a folder that is there under its own name, else in its place.
///
/// # Errors
/// What cannot be written, or is refused, with its path.
pub fn unpack(tar: impl Read, path: &Path, Source { name, contents }: &Source) -> io::Result<()> {
    let mut tar = Reader::new(tar);
    let mut first = tar.first()?;
    let is_there = path.is_dir();
    let place = if is_there && !contents { path.join(name.file_name().unwrap_or_default()) } else { path.to_owned() };
    if first.kind == EntryType::Directory {
        let is_new = !place.is_dir();
        if is_new {
            fs::create_dir(&place).map_err(|error| at(&place, error))?;
        }
        return Unpacker::new(&place, is_new, ours)?.all(first, tar).map_err(|error| at(&place, error));
    }
    let refused = match first.kind {
        // It would be a second name of some file on this side.
        EntryType::Link => Some(io::Error::new(io::ErrorKind::InvalidData, "a hard link came in its place")),
        _ if !is_there && path.as_os_str().as_encoded_bytes().ends_with(b"/") => Some(rustix::io::Errno::NOENT.into()),
        _ => None,
    };
    if let Some(error) = refused {
        return Err(at(&place, error));
    }
    first.path = place.file_name().unwrap_or_default().into();
    let above = place.parent().filter(|above| !above.as_os_str().is_empty()).unwrap_or(Path::new("."));
    // Whatever else comes has no place here.
    Unpacker::new(above, false, ours)?.add(&first, &mut tar).map_err(|error| at(&place, error))?;
    tar.finish()
}

#[cfg(test)]
mod tests;
