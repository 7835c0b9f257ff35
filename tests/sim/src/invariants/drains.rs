//! Invariant: a serving task is told to stop only after every node that could send it traffic has
//! removed it from its network view, or the grace period has passed.

use std::net::Ipv4Addr;
use std::time::Duration;

use cluster_state::View;
use cluster_types::{DesiredState, NodeId, NodeState, SyncUpdate, TaskAssignment, TaskId, TaskState, Timestamp};

/// A task that was told to stop, and the nodes that must no longer send it traffic.
pub(crate) struct StoppingTask {
    pub(crate) task: TaskId,
    pub(crate) addresses: Vec<Ipv4Addr>,
    pub(crate) senders: Vec<NodeId>,
}

/// The tasks that leaders told to stop in the current step.
#[derive(Default)]
pub(super) struct Drains(Vec<StoppingTask>);

impl Drains {
    pub(super) fn sent(&mut self, node: NodeId, delivery: &SyncUpdate<TaskAssignment>, view: &View, (now, grace): (Timestamp, Duration)) {
        if view.node(node).is_none_or(|node| node.status.state == NodeState::Down) {
            return;
        }
        for assignment in delivery.put.iter().filter(|assignment| assignment.desired > DesiredState::Running) {
            let Some(task) = view.task(assignment.task) else { continue };
            let at = task.meta.updated;
            let is_recent = now < at.plus(grace) && at <= now.plus(grace);
            if task.status.state != TaskState::Running || task.desired <= DesiredState::Running || !is_recent {
                continue;
            }
            let sends = |state| matches!(state, NodeState::Ready | NodeState::Disconnected);
            self.0.push(StoppingTask {
                task: task.id,
                addresses: task.addresses.iter().map(|has| has.address).collect(),
                senders: view.nodes().filter(|node| sends(node.status.state)).map(|node| node.id).collect(),
            });
        }
    }

    pub(super) fn take(&mut self) -> Vec<StoppingTask> {
        std::mem::take(&mut self.0)
    }
}
