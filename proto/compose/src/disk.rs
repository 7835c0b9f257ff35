//! Files by name, for all who read them: with a limit, and with the name under which the user knows them.

use std::sync::Arc;

use crate::problem::{Problem, Source};
use crate::request::Folder;

/// The largest file that is read, in bytes.
const MOST_BYTES: usize = 8 << 20;

/// The caller's files, as seen from the folder where the user is.
pub(crate) struct Disk<'a> {
    pub(crate) files: &'a dyn Folder,
    pub(crate) folder: String,
}

impl Disk<'_> {
    /// A file, if it is there.
    pub(crate) fn find(&self, path: &str) -> Result<Option<Arc<Source>>, Problem> {
        let name = self.name(path).to_owned();
        let unreadable = |reason: String| Problem::new(format!("the file {name} cannot be read: {reason}"));
        let Some(text) = self.files.read(path).map_err(unreadable)? else { return Ok(None) };
        if text.len() > MOST_BYTES {
            return Err(unreadable(format!("it has more than {} MiB", MOST_BYTES >> 20)));
        }
        Ok(Some(Arc::new(Source { name, text })))
    }

    /// The name under which the user knows a file.
    pub(crate) fn name<'p>(&self, path: &'p str) -> &'p str {
        path.strip_prefix(&self.folder).and_then(|rest| rest.strip_prefix('/')).unwrap_or(path)
    }

    /// A file that must be there.
    pub(crate) fn open(&self, path: &str) -> Result<Arc<Source>, Problem> {
        self.find(path)?.ok_or_else(|| Problem::new(format!("there is no file {}", self.name(path))))
    }

    /// Whether there is a file that can be read.
    pub(crate) fn has(&self, path: &str) -> bool {
        matches!(self.files.read(path), Ok(Some(_)))
    }
}
