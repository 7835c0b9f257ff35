//! Assignments: the tasks that a node must run.
//!
//! `decide::assignment` computes them, the dispatcher sends them, and the agent saves them in its
//! task store.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{DesiredState, GenericGrant, PublishedPort, ServiceId, SyncItem, SyncSet, TaskAddress, TaskId, TaskSpec};

/// The information that a node needs to run one task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskAssignment {
    /// The task.
    pub task: TaskId,
    /// Its service.
    pub service: ServiceId,
    /// The service's name, used in host names, cgroup names and logs.
    pub service_name: String,
    /// 1-based slot; 0 for a global service.
    pub slot: u64,
    /// The desired state.
    pub desired: DesiredState,
    /// The task's spec.
    pub spec: Arc<TaskSpec>,
    /// Host-mode ports to open.
    pub ports: Vec<PublishedPort>,
    /// The task's address in each of its networks.
    pub addresses: Vec<TaskAddress>,
    /// The generic resources granted to the task.
    #[serde(default)]
    pub generic: GenericGrant,
    /// The task on the same node whose network namespace this task shares.
    #[serde(rename = "beside", default)]
    pub network_parent: Option<TaskId>,
    /// The generation that each named volume must have. If one is `None`, the node creates that volume, and
    /// the task waits until the managers have recorded it. A volume that is not listed may start empty.
    #[serde(default, skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    pub generations: std::collections::BTreeMap<String, Option<crate::Generation>>,
    /// The volumes that must be in the pool for standbys. A directory from before their conversion has the same generation.
    /// A node does not store this.
    #[serde(skip)]
    pub replicated: Vec<String>,
    /// Whether the service is autoscaled, so that requests may be waiting for the task. This only
    /// speeds up a start, and a node does not store it.
    #[serde(skip)]
    pub is_autoscaled: bool,
}

impl TaskAssignment {
    /// Returns the volumes whose generations must be recorded before the task starts.
    pub fn new_volumes(&self) -> impl Iterator<Item = &String> {
        self.generations.iter().filter(|(_, generation)| generation.is_none()).map(|(name, _)| name)
    }
}

/// All tasks assigned to a node.
pub type Assignments = SyncSet<TaskAssignment>;

impl SyncItem for TaskAssignment {
    type Key = TaskId;

    fn key(&self) -> TaskId {
        self.task
    }
}

/// The position of an assignment message in the order of all such messages to a node. An agent
/// rejects a message with a lower incarnation or term than it has already seen, and resynchronizes
/// after a gap in the sequence numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct SessionStamp {
    /// The cluster's incarnation, which increases with each recovery from quorum loss.
    pub incarnation: u64,
    /// The Raft term of the leader that sent the message.
    pub term: u64,
    /// The message number within the session, starting at 1. Message 1 is a full set.
    pub sequence: u64,
}
