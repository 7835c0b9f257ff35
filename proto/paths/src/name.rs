//! Validates untrusted paths by their text alone.

use std::path::{Component, Path, PathBuf};

/// The maximum length of a path component, as on Linux file systems.
pub const MAX_NAME_BYTES: usize = 255;

/// The reason why a path is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InvalidPath {
    /// A component is `..`.
    ParentDirectory,
    /// It contains a NUL byte.
    Nul,
    /// A component is longer than [`MAX_NAME_BYTES`].
    LongName,
}

impl InvalidPath {
    /// Returns the rest of a sentence whose subject is the path.
    #[must_use]
    pub fn reason(self) -> &'static str {
        match self {
            Self::ParentDirectory => "must not contain `..`",
            Self::Nul => "contains a NUL byte",
            Self::LongName => "has a component that is longer than 255 bytes",
        }
    }
}

/// Converts a path from an archive to a relative one that has only names. As in other tar tools, a
/// leading `/` is dropped. The result is empty for the root.
pub fn normalize(path: &Path) -> Result<PathBuf, InvalidPath> {
    let names = path.components().filter(|part| !matches!(part, Component::RootDir | Component::CurDir));
    let checked = names.map(|part| match part {
        Component::Normal(name) if name.as_encoded_bytes().contains(&0) => Err(InvalidPath::Nul),
        Component::Normal(name) if name.len() > MAX_NAME_BYTES => Err(InvalidPath::LongName),
        Component::Normal(name) => Ok(name),
        _ => Err(InvalidPath::ParentDirectory),
    });
    checked.collect()
}

/// Returns whether a path is not empty, starts with a name, and contains no `..`.
#[must_use]
pub fn is_plain(path: &Path) -> bool {
    !path.as_os_str().is_empty() && path.components().all(|part| matches!(part, Component::Normal(_)))
}
