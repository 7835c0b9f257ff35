//! The errors of builds and commits.

use std::fmt;

use cluster_dockerfile::{DockerfileError, Instruction, abbreviate};
use cluster_image::ImageError;
use cluster_runtime::RuntimeError;

/// The number of Dockerfile lines shown before and after the failed one.
const CONTEXT_LINES: usize = 2;

/// The reason why an image was not built.
#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    /// The Dockerfile is invalid.
    #[error("Dockerfile, {0}")]
    Dockerfile(#[from] DockerfileError),
    /// An instruction in a commit's changes is invalid.
    #[error("change {}: {}", .0.line, .0.what)]
    Change(DockerfileError),
    /// A step failed.
    #[error(transparent)]
    Step(#[from] Box<StepFailure>),
    /// `SOURCE_DATE_EPOCH` is not a valid timestamp.
    #[error("invalid SOURCE_DATE_EPOCH {0}: must be a whole number of seconds since 1970")]
    InvalidEpoch(String),
    /// The configuration of a base image cannot be parsed.
    #[error("cannot use {0} as a base image: {1}")]
    Image(String, String),
    /// A base image cannot be found or pulled.
    #[error("image {0}: {1}")]
    Fetch(String, #[source] ImageError),
    /// The image store failed.
    #[error(transparent)]
    Store(#[from] ImageError),
    /// An operation on the host failed.
    #[error(transparent)]
    Host(#[from] RuntimeError),
    /// The client disconnected.
    #[error("the build was canceled because the client disconnected")]
    Canceled,
    /// There is no stage to build.
    #[error("the Dockerfile produces no image")]
    NoImage,
}

/// Why a step has failed.
#[derive(Debug)]
pub(crate) struct StepError {
    pub(crate) reason: String,
    /// The exit code of its command, if that is the reason.
    pub(crate) exit_code: Option<i32>,
}

impl From<String> for StepError {
    fn from(reason: String) -> Self {
        Self { reason, exit_code: None }
    }
}

impl From<&str> for StepError {
    fn from(reason: &str) -> Self {
        reason.to_owned().into()
    }
}

/// A failed step, with its location, the reason and its last output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StepFailure {
    /// The line number in the Dockerfile.
    pub line: usize,
    /// The text of the instruction.
    pub text: String,
    /// The reason for the failure.
    pub reason: String,
    /// The last lines of the step's output.
    pub output: Vec<String>,
    /// The surrounding lines of the Dockerfile.
    excerpt: String,
}

impl StepFailure {
    pub(crate) fn new(instruction: &Instruction, reason: String, output: Vec<String>, recipe: &str) -> Box<Self> {
        let (line, text) = (instruction.line, abbreviate(&instruction.title()));
        Box::new(Self { line, text, reason: abbreviate(&reason), output, excerpt: excerpt(recipe, line) })
    }
}

impl std::error::Error for StepFailure {}

impl fmt::Display for StepFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { line, text, reason, output, excerpt } = self;
        write!(f, "Dockerfile, line {line}: {}: {reason}\n{excerpt}", text.lines().next().unwrap_or_default())?;
        if !output.is_empty() {
            write!(f, "\nLast output:\n  {}", output.join("\n  "))?;
        }
        Ok(())
    }
}

/// Formats the lines around `line`, which is marked with `>`.
fn excerpt(text: &str, line: usize) -> String {
    let lines = text.lines().enumerate().map(|(place, text)| (place + 1, text));
    let near = lines.filter(|(place, _)| place.abs_diff(line) <= CONTEXT_LINES).map(|(place, text)| (place, abbreviate(text)));
    let shown = near.map(|(place, text)| format!("{} {place:3} | {text}", if place == line { '>' } else { ' ' }).trim_end().to_owned());
    shown.collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_that_failed_is_marked() {
        assert_eq!(
            excerpt("FROM a\n\nRUN b\nRUN c\nRUN d\nRUN e", 4),
            "    2 |\n    3 | RUN b\n>   4 | RUN c\n    5 | RUN d\n    6 | RUN e"
        );
        assert_eq!(excerpt("FROM a", 1), ">   1 | FROM a");
    }
}
