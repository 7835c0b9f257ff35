//! The actions that the state machine requests from a container runtime, and their outcomes.

use cluster_types::Cause;

/// A container runtime operation. All operations are idempotent, so an operation that a crash
/// interrupted is repeated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Action {
    /// Pull the image and create the root file system.
    Prepare,
    /// Create the directories of the container's new volumes, so that the managers can record them.
    CreateVolumes,
    /// Start the prepared container.
    Start,
    /// Ask the container to stop.
    Stop,
    /// Remove the container and all its files.
    Remove,
}

impl Action {
    /// Returns whether the task's [`TaskMemory`](crate::TaskMemory) must be on disk before the
    /// action runs. The others may run unrecorded, because repeating them is harmless.
    #[must_use]
    pub fn needs_memory_saved(self) -> bool {
        match self {
            Self::Prepare | Self::CreateVolumes => false,
            Self::Start | Self::Stop | Self::Remove => true,
        }
    }

    /// Returns whether the action uses the container's volumes, secrets and configs.
    #[must_use]
    pub fn opens_volumes(self) -> bool {
        matches!(self, Self::CreateVolumes | Self::Start)
    }

    /// Returns the action's name for log messages.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Prepare => "prepare",
            Self::CreateVolumes => "create volumes",
            Self::Start => "start",
            Self::Stop => "stop",
            Self::Remove => "remove",
        }
    }
}

/// The result of an action.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The action succeeded, or had already been performed.
    Done,
    /// This host cannot run the task, and a retry would fail too. Contains the cause and the error message.
    Rejected(Cause, String),
    /// The action failed. Contains the cause and the error message.
    Failed(Cause, String),
}
