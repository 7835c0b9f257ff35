//! The settings of a node that users control: its role, availability and labels.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// The role of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Runs tasks only.
    #[default]
    Worker,
    /// Also holds the replicated state.
    Manager,
}

impl Role {
    /// Returns the name shown to users.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Worker => "worker",
            Self::Manager => "manager",
        }
    }
}

/// Whether a node accepts tasks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Availability {
    /// Accepts new tasks.
    #[default]
    Active,
    /// Keeps its tasks but accepts no new ones.
    Pause,
    /// Moves its tasks to other nodes.
    Drain,
}

impl Availability {
    /// Returns the name shown to users.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Pause => "pause",
            Self::Drain => "drain",
        }
    }
}

/// The settings of a node that users control.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeSpec {
    /// The desired role. The node's certificate is updated to match.
    pub role: Role,
    /// Whether the node accepts tasks.
    pub availability: Availability,
    /// Labels for constraints (`node.labels.*`).
    pub labels: BTreeMap<String, String>,
    /// The settings for draining the node.
    #[serde(default)]
    pub drain: DrainSpec,
}

/// The settings for moving tasks off a draining node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct DrainSpec {
    /// The maximum number of tasks of one service that move at the same time. At least 1.
    pub max_unavailable: u64,
    /// The time after which the remaining tasks are stopped even if they have not moved.
    pub deadline: Option<Timestamp>,
}

impl Default for DrainSpec {
    fn default() -> Self {
        Self { max_unavailable: 1, deadline: None }
    }
}
