//! The error type for invalid Dockerfiles.

use std::fmt;

use crate::quote::abbreviate;

/// An error in a Dockerfile, with its line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DockerfileError {
    /// The 1-based line number.
    pub line: usize,
    /// The error message.
    pub what: String,
}

impl DockerfileError {
    /// Creates an error. A long message is abbreviated, because it may quote a line of any length.
    pub(crate) fn new(line: usize, what: impl AsRef<str>) -> Self {
        Self { line, what: abbreviate(what.as_ref()) }
    }

    pub(crate) fn at(line: usize) -> impl FnOnce(String) -> Self {
        move |what| Self::new(line, what)
    }
}

impl fmt::Display for DockerfileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, self.what)
    }
}

impl std::error::Error for DockerfileError {}
