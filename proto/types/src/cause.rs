//! Why a task does not serve, as data. Code decides by the cause, and only people read the text beside it.
//!
//! A node reports why a task has ended, and the scheduler stores why one is pending.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::route::words;
use crate::{Dependency, TaskStatus};

/// Why a task does not serve.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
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
    /// No node can run it.
    NoNode {
        /// The number of nodes that each filter has excluded.
        counts: BTreeMap<NodeFilter, u64>,
        /// The nodes with their reasons, for people.
        nodes: String,
    },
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
    /// The host's disk was full when the container failed.
    DiskFull,
    /// The node had no lease on one of the container's volumes.
    Fenced,
    /// Only the text describes the cause.
    Other,
}

/// The reason why a task has no node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Obstacle {
    /// The cause, for code.
    pub cause: Cause,
    /// The description, for people.
    pub text: String,
}

impl Obstacle {
    /// Creates an obstacle.
    pub fn new(cause: Cause, text: impl Into<String>) -> Self {
        Self { cause, text: text.into() }
    }
}

impl From<String> for Obstacle {
    fn from(text: String) -> Self {
        Self::new(Cause::Other, text)
    }
}

/// A reason for which the scheduler excludes a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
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
    pub const REPORTED: [Self; 12] = [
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
        Self::DiskFull,
        Self::Fenced,
    ];

    /// Returns the name in the API and in events, which never changes.
    #[must_use]
    pub fn word(&self) -> &'static str {
        match self {
            Self::Dependency(_) => "dependency",
            Self::Parent => "parent",
            Self::Volume(_) => "volume",
            Self::VolumeInUse => "volume-in-use",
            Self::Recovery => "recovery",
            Self::NoNode { .. } => "no-node",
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
            Self::DiskFull => "disk-full",
            Self::Fenced => "fenced",
            Self::Other => "other",
        }
    }

    /// Returns whether the task's host has ended it, so that any version would have failed.
    #[must_use]
    pub fn is_host_fault(&self) -> bool {
        matches!(self, Self::HostRestarted | Self::DiskFull | Self::Fenced)
    }

    /// Returns whether the task waits for other work to finish, and not for a suitable node.
    #[must_use]
    pub fn is_wait(&self) -> bool {
        matches!(self, Self::Dependency(_) | Self::Parent | Self::VolumeInUse | Self::Recovery)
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
    /// Returns why the task does not serve.
    #[must_use]
    pub fn cause(&self) -> Option<Cause> {
        self.cause.clone().or_else(|| self.error.as_ref().map(|_| Cause::Other))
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
