//! Reads files for all passes, enforcing a size limit and recording the name to show in
//! diagnostics.

use std::sync::Arc;

use crate::problem::{Problem, Source};
use crate::request::Folder;

/// The maximum size of a file.
const MOST_BYTES: usize = 8 << 20;

/// The caller's file system and the user's working directory.
pub(crate) struct Disk<'a> {
    pub(crate) files: &'a dyn Folder,
    pub(crate) folder: String,
}

impl Disk<'_> {
    /// Reads a file, or returns `None` if it does not exist.
    pub(crate) fn find(&self, path: &str) -> Result<Option<Arc<Source>>, Problem> {
        let name = self.name(path).to_owned();
        let unreadable = |reason: String| Problem::new(format!("cannot read {name}: {reason}"));
        let Some(text) = self.files.read(path).map_err(unreadable)? else { return Ok(None) };
        if text.len() > MOST_BYTES {
            return Err(unreadable(format!("the file is larger than {} MiB", MOST_BYTES >> 20)));
        }
        Ok(Some(Arc::new(Source { name, text })))
    }

    /// Returns a file's name for messages: relative to the working directory if it is inside it.
    pub(crate) fn name<'p>(&self, path: &'p str) -> &'p str {
        path.strip_prefix(&self.folder).and_then(|rest| rest.strip_prefix('/')).unwrap_or(path)
    }

    /// Reads a file that must exist.
    pub(crate) fn open(&self, path: &str) -> Result<Arc<Source>, Problem> {
        self.find(path)?.ok_or_else(|| Problem::new(format!("file not found: {}", self.name(path))))
    }

    /// Returns whether a file exists and is readable.
    pub(crate) fn has(&self, path: &str) -> bool {
        matches!(self.files.read(path), Ok(Some(_)))
    }
}
