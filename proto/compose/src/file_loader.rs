//! Reads and decodes files for all passes, enforcing size limits and recording the name to show in
//! diagnostics.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use crate::diagnostic::{Diagnostic, SourceFile};
use crate::encoding::{decode_env, decode_yaml};
use crate::limits::{MAX_FILE_BYTES, MAX_READ_BYTES};
use crate::request::FileSystem;

/// The syntax of a file, which determines how it is decoded.
#[derive(Clone, Copy)]
pub(crate) enum FileKind {
    Yaml,
    /// An environment or label file.
    Env,
}

/// The caller's file system and the user's working directory.
pub(crate) struct FileLoader<'a> {
    files: &'a dyn FileSystem,
    directory: String,
    /// The files read so far. A path is read only once, because it may be a pipe.
    contents: RefCell<BTreeMap<String, Rc<Vec<u8>>>>,
    total_bytes: Cell<usize>,
}

impl<'a> FileLoader<'a> {
    pub(crate) fn new(files: &'a dyn FileSystem, directory: String) -> Self {
        Self { files, directory, contents: RefCell::default(), total_bytes: Cell::new(0) }
    }

    /// Reads a file, or returns `None` if it does not exist.
    pub(crate) fn find(&self, path: &str, kind: FileKind) -> Result<Option<Arc<SourceFile>>, Diagnostic> {
        let name = self.display_name(path).to_owned();
        let unreadable = |reason: String| Diagnostic::new(format!("cannot read {name}: {reason}"));
        if self.total_bytes.get() > MAX_READ_BYTES {
            return Err(unreadable(format!("the project's files are larger than {} MiB in total", MAX_READ_BYTES >> 20)));
        }
        let Some(bytes) = self.read(path).map_err(unreadable)? else { return Ok(None) };
        self.total_bytes.set(self.total_bytes.get() + bytes.len());
        if bytes.len() > MAX_FILE_BYTES {
            return Err(unreadable(format!("the file is larger than {} MiB", MAX_FILE_BYTES >> 20)));
        }
        let text = match kind {
            FileKind::Yaml => decode_yaml(&bytes),
            FileKind::Env => decode_env(&bytes),
        };
        let text = text.map_err(unreadable)?;
        Ok(Some(Arc::new(SourceFile { name, text })))
    }

    /// Returns a file's name for messages: relative to the working directory if it is inside it.
    pub(crate) fn display_name<'p>(&self, path: &'p str) -> &'p str {
        path.strip_prefix(&self.directory).and_then(|rest| rest.strip_prefix('/')).unwrap_or(path)
    }

    /// Reads a file that must exist.
    pub(crate) fn open(&self, path: &str, kind: FileKind) -> Result<Arc<SourceFile>, Diagnostic> {
        self.find(path, kind)?.ok_or_else(|| Diagnostic::new(format!("file not found: {}", self.display_name(path))))
    }

    /// Returns whether a file exists and is readable.
    pub(crate) fn exists(&self, path: &str) -> bool {
        // After the total limit is exceeded, nothing more is read, and opening the file reports why.
        self.total_bytes.get() > MAX_READ_BYTES || matches!(self.read(path), Ok(Some(_)))
    }

    fn read(&self, path: &str) -> Result<Option<Rc<Vec<u8>>>, String> {
        if let Some(bytes) = self.contents.borrow().get(path) {
            return Ok(Some(bytes.clone()));
        }
        let Some(bytes) = self.files.read(path)?.map(Rc::new) else { return Ok(None) };
        self.contents.borrow_mut().insert(path.to_owned(), bytes.clone());
        Ok(Some(bytes))
    }
}
