//! What a leader has measured itself. It exists only in that leader's memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_types::{NodeId, TaskId, Timestamp};

use super::evidence::Evidence;

/// The measurements that a pass may use.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Measurements {
    /// The time since which the leader has received reports without interruption. It may not know yet
    /// of a task that exited earlier.
    pub since: Timestamp,
    /// When each node's last message arrived, or `None` if every ready node counts as heard just now. A plan asks
    /// for a newer message with [`Plan::pings`](crate::Plan::pings).
    pub heard: Option<Arc<BTreeMap<NodeId, Timestamp>>>,
    /// The recent use of memory, or `None` if the caller never measures it. A plan asks for it with
    /// [`Plan::wants_memory`](crate::Plan::wants_memory).
    pub memory: Option<Arc<MemoryUse>>,
    /// The nodes' replies to [`Plan::inquiries`](crate::Plan::inquiries) and [`Plan::watched`](crate::Plan::watched), or
    /// `None` if the caller never asks them. Every running container then counts as answering.
    pub evidence: Option<Arc<Evidence>>,
    /// The nodes whose disks are critically full.
    pub disks: Arc<BTreeMap<NodeId, DiskPressure>>,
}

impl Measurements {
    /// Returns whether a message from a node has arrived at or after a time.
    pub(crate) fn has_heard(&self, node: NodeId, at: Timestamp) -> bool {
        self.heard.as_ref().is_none_or(|heard| heard.get(&node).is_some_and(|last| *last >= at))
    }
}

/// How little room a node's disk has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskPressure {
    /// So little that new tasks should start elsewhere.
    Critical,
    /// So little that a failure on the node says nothing about a container.
    Exhausted,
}

/// The memory in use, in bytes and without reclaimable caches.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MemoryUse {
    /// The use of each node that has responded, including programs that the cluster does not run.
    pub nodes: BTreeMap<NodeId, u64>,
    /// The use of each running task on those nodes.
    pub tasks: BTreeMap<TaskId, u64>,
}
