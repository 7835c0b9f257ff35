//! What keeps the scheduler from assigning a task.

use cluster_types::Cause;

/// The reason why a task has no node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Obstacle {
    /// The cause, for code.
    pub cause: Cause,
    /// The description, for people. Older clients recognize the cause by its wording.
    pub text: String,
}

impl Obstacle {
    pub(crate) fn new(cause: Cause, text: impl Into<String>) -> Self {
        Self { cause, text: text.into() }
    }
}

impl From<String> for Obstacle {
    fn from(text: String) -> Self {
        Self::new(Cause::Other, text)
    }
}
