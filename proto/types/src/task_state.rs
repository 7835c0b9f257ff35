//! Task states. They have the same names and numbers as in Swarm, and only move forward.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The observed state of a task. States are ordered, and a task never returns to an earlier one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TaskState {
    /// Created, but not yet allocated.
    #[default]
    New = 0,
    /// Waiting to be scheduled.
    Pending = 64,
    /// Assigned to a node.
    Assigned = 192,
    /// Saved by the node's agent.
    Accepted = 256,
    /// The image is being pulled and the container created.
    Preparing = 320,
    /// Ready to start.
    Ready = 384,
    /// Being started.
    Starting = 448,
    /// Running.
    Running = 512,
    /// Exited on its own with code 0.
    Complete = 576,
    /// Stopped on request.
    Shutdown = 640,
    /// Exited with an error, or failed to start.
    Failed = 704,
    /// Rejected by the node, which could not run it.
    Rejected = 768,
    /// The task's service or slot was removed.
    Remove = 800,
    /// The task's node has been down for too long.
    Orphaned = 832,
}

impl TaskState {
    /// All states in order.
    pub const ALL: [Self; 14] = [
        Self::New,
        Self::Pending,
        Self::Assigned,
        Self::Accepted,
        Self::Preparing,
        Self::Ready,
        Self::Starting,
        Self::Running,
        Self::Complete,
        Self::Shutdown,
        Self::Failed,
        Self::Rejected,
        Self::Remove,
        Self::Orphaned,
    ];

    /// Returns whether the task has terminated.
    #[must_use]
    pub fn is_terminal(self) -> bool {
        self > Self::Running
    }

    /// Returns the name shown to users, in lower case as in Docker. `node ps` capitalizes it.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::New => "new",
            Self::Pending => "pending",
            Self::Assigned => "assigned",
            Self::Accepted => "accepted",
            Self::Preparing => "preparing",
            Self::Ready => "ready",
            Self::Starting => "starting",
            Self::Running => "running",
            Self::Complete => "complete",
            Self::Shutdown => "shutdown",
            Self::Failed => "failed",
            Self::Rejected => "rejected",
            Self::Remove => "remove",
            Self::Orphaned => "orphaned",
        }
    }
}

impl fmt::Display for TaskState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for TaskState {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::ALL.into_iter().find(|state| state.as_str() == text).ok_or_else(|| format!("unknown task state `{text}`"))
    }
}

/// The desired state of a task. States are ordered and only move forward.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DesiredState {
    /// Prepared but not started, because of a restart delay or a waiting start-first replacement.
    Ready,
    /// Running.
    #[default]
    Running,
    /// Stopped, with the task's record kept as history.
    Shutdown,
    /// Stopped and then deleted.
    Remove,
}

impl DesiredState {
    /// Returns the name shown to users.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::Running => "running",
            Self::Shutdown => "shutdown",
            Self::Remove => "remove",
        }
    }
}

impl fmt::Display for DesiredState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_are_ordered_and_round_trip_through_text() {
        for pair in TaskState::ALL.windows(2) {
            assert!(pair[0] < pair[1]);
        }
        for state in TaskState::ALL {
            assert_eq!(state.as_str().parse(), Ok(state));
        }
    }
}
