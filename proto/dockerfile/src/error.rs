//! The error type for invalid Dockerfiles.

use std::fmt;

/// An error in a Dockerfile, with its line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DockerfileError {
    /// The 1-based line number.
    pub line: usize,
    /// The error message.
    pub what: String,
}

impl DockerfileError {
    pub(crate) fn at(line: usize) -> impl FnOnce(String) -> Self {
        move |what| Self { line, what }
    }
}

impl fmt::Display for DockerfileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, self.what)
    }
}

impl std::error::Error for DockerfileError {}
