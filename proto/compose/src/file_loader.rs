//! Reads files for all passes, enforcing a size limit and recording the name to show in
//! diagnostics.

use std::sync::Arc;

use crate::diagnostic::{Diagnostic, SourceFile};
use crate::request::FileSystem;

/// The maximum size of a file.
const MAX_FILE_BYTES: usize = 8 << 20;

/// The caller's file system and the user's working directory.
pub(crate) struct FileLoader<'a> {
    pub(crate) files: &'a dyn FileSystem,
    pub(crate) directory: String,
}

impl FileLoader<'_> {
    /// Reads a file, or returns `None` if it does not exist.
    pub(crate) fn find(&self, path: &str) -> Result<Option<Arc<SourceFile>>, Diagnostic> {
        let name = self.display_name(path).to_owned();
        let unreadable = |reason: String| Diagnostic::new(format!("cannot read {name}: {reason}"));
        let Some(text) = self.files.read(path).map_err(unreadable)? else { return Ok(None) };
        if text.len() > MAX_FILE_BYTES {
            return Err(unreadable(format!("the file is larger than {} MiB", MAX_FILE_BYTES >> 20)));
        }
        Ok(Some(Arc::new(SourceFile { name, text })))
    }

    /// Returns a file's name for messages: relative to the working directory if it is inside it.
    pub(crate) fn display_name<'p>(&self, path: &'p str) -> &'p str {
        path.strip_prefix(&self.directory).and_then(|rest| rest.strip_prefix('/')).unwrap_or(path)
    }

    /// Reads a file that must exist.
    pub(crate) fn open(&self, path: &str) -> Result<Arc<SourceFile>, Diagnostic> {
        self.find(path)?.ok_or_else(|| Diagnostic::new(format!("file not found: {}", self.display_name(path))))
    }

    /// Returns whether a file exists and is readable.
    pub(crate) fn exists(&self, path: &str) -> bool {
        matches!(self.files.read(path), Ok(Some(_)))
    }
}
