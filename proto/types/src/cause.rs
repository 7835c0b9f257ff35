//! Why a task does not serve, as data. Code decides by the cause, and only people read the text beside it.
//!
//! A node reports why a task has ended, and that cause is stored. The other causes follow from the
//! state, so the leader adds them when it shows a task. Storing them would make a mere pending task
//! unreadable for older versions, and so prevent a downgrade.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::route::words;
use crate::{Dependency, TaskState, TaskStatus, wording};

/// Why a task does not serve.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "&'static str")]
pub enum Cause {
    /// Another service has not met a condition.
    Dependency(Dependency),
    /// The task whose namespace it shares is not running.
    Parent,
    /// The named volume is being moved, lacks its data, or is on a node that cannot run the task.
    Volume(String),
    /// A task that is stopping may still write to one of its volumes.
    VolumeInUse,
    /// The cluster is restoring its images after a recovery.
    Recovery,
    /// No node can run it. The map has the number of nodes that each filter has excluded.
    NoNode(BTreeMap<NodeFilter, u64>),
    /// Its node is down, so the last reported state may no longer hold.
    NodeDown,
    /// The image is unavailable.
    Image,
    /// A mount failed.
    Mount,
    /// The command cannot be executed.
    Executable,
    /// The user or group does not exist.
    User,
    /// A host port is in use.
    Port,
    /// A `post_start` hook failed.
    Hook,
    /// The container was stopped because its health check failed.
    Unhealthy,
    /// The kernel killed the container.
    OutOfMemory,
    /// The container's process exited with an error.
    Exit,
    /// The container ended together with its host.
    HostRestarted,
    /// Only the text describes the cause.
    Other,
}

/// A reason for which the scheduler excludes a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum NodeFilter {
    /// The node is not ready, or is paused or drained.
    Availability,
    /// A constraint is not satisfied.
    Constraint,
    /// The free resources are insufficient.
    Resources,
    /// The image does not support the node's platform.
    Platform,
    /// A host port is in use.
    HostPort,
    /// The node has the maximum number of replicas.
    MaxReplicas,
}

words!(NodeFilter, "filter": Availability = "availability", Constraint = "constraint", Resources = "resources", Platform = "platform",
    HostPort = "host-port", MaxReplicas = "max-replicas");

impl Cause {
    /// The causes that nodes report.
    pub const REPORTED: [Self; 10] = [
        Self::Image,
        Self::Mount,
        Self::Executable,
        Self::User,
        Self::Port,
        Self::Hook,
        Self::Unhealthy,
        Self::OutOfMemory,
        Self::Exit,
        Self::HostRestarted,
    ];

    /// Returns the name in the API, in events and in stored data, which never changes.
    #[must_use]
    pub fn word(&self) -> &'static str {
        match self {
            Self::Dependency(_) => "dependency",
            Self::Parent => "parent",
            Self::Volume(_) => "volume",
            Self::VolumeInUse => "volume-in-use",
            Self::Recovery => "recovery",
            Self::NoNode(_) => "no-node",
            Self::NodeDown => "node-down",
            Self::Image => "image",
            Self::Mount => "mount",
            Self::Executable => "executable",
            Self::User => "user",
            Self::Port => "port",
            Self::Hook => "hook",
            Self::Unhealthy => "unhealthy",
            Self::OutOfMemory => "out-of-memory",
            Self::Exit => "exit",
            Self::HostRestarted => "host-restarted",
            Self::Other => "other",
        }
    }

    /// Returns whether the task waits for other work to finish, and not for a suitable node.
    #[must_use]
    pub fn is_wait(&self) -> bool {
        matches!(self, Self::Dependency(_) | Self::Parent | Self::VolumeInUse | Self::Recovery)
    }
}

impl From<Cause> for &'static str {
    fn from(cause: Cause) -> Self {
        cause.word()
    }
}

/// Parses the name of a cause that has no details. A name from a later version becomes [`Cause::Other`].
impl From<String> for Cause {
    fn from(word: String) -> Self {
        let derived = [Self::Parent, Self::VolumeInUse, Self::Recovery, Self::NodeDown];
        Self::REPORTED.into_iter().chain(derived).find(|cause| cause.word() == word).unwrap_or(Self::Other)
    }
}

impl TaskStatus {
    /// Returns why the task does not serve, also if an older version has reported only a text.
    #[must_use]
    pub fn cause(&self) -> Option<Cause> {
        self.cause.clone().or_else(|| {
            let error = self.error.as_deref()?;
            Some(if self.state < TaskState::Assigned { wording::pending_cause(error) } else { wording::failure_cause(self, error) })
        })
    }

    /// Returns whether the task's node is down. Only a task that the leader has prepared for display says so.
    #[must_use]
    pub fn is_unknown(&self) -> bool {
        matches!(self.cause, Some(Cause::NodeDown))
    }

    /// Returns [`Self::reason`] without the output of a check or a hook, which may contain secrets.
    #[must_use]
    pub fn reason_without_output(&self) -> String {
        match self.cause() {
            Some(Cause::Unhealthy) => "unhealthy".to_owned(),
            Some(Cause::Hook) => "the post_start hook failed".to_owned(),
            _ => self.reason(),
        }
    }
}
