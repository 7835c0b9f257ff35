//! What a leader has measured itself. It exists only in that leader's memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_types::{NodeId, TaskId, Timestamp};

/// The measurements that a pass may use.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Measurements {
    /// The time since which the leader has received reports without interruption. It may not know yet
    /// of a task that exited earlier.
    pub since: Timestamp,
    /// The recent use of memory, or `None` if the caller never measures it. A plan asks for it with
    /// [`Plan::wants_memory`](crate::Plan::wants_memory).
    pub memory: Option<Arc<MemoryUse>>,
}

/// The memory in use, in bytes and without reclaimable caches.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MemoryUse {
    /// The use of each node that has responded, including programs that the cluster does not run.
    pub nodes: BTreeMap<NodeId, u64>,
    /// The use of each running task on those nodes.
    pub tasks: BTreeMap<TaskId, u64>,
}
