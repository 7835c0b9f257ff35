//! The effect of an accepted step on its object.
//!
//! The state machine calls these functions after it has validated a step. A planning pass calls
//! them on its draft to preview its own plan, so both compute the same result. `cluster-state`
//! decides whether a step is accepted.

use crate::{DesiredState, Node, NodeStep, Service, ServiceStep, Task, TaskState, TaskStatus, TaskStep, Timestamp, Version};

impl TaskStep {
    /// Applies the step to `task`. `at` and `index` are the timestamp and index of the log entry.
    pub fn apply_to(&self, task: &mut Task, at: Timestamp, index: Version) {
        let status = |state, message: &str| TaskStatus { state, at, message: message.to_owned(), ..TaskStatus::default() };
        match self {
            Self::Assign(node, addresses, generic) => {
                task.node = Some(*node);
                task.addresses.clone_from(addresses);
                task.generic.clone_from(generic);
                task.status = status(TaskState::Assigned, "has a node");
            }
            // If the task is already pending for the same reason, leave its status and timestamp
            // unchanged.
            Self::Explain(obstacle) if task.status.state == TaskState::Pending && task.status.error.as_ref() == Some(&obstacle.text) => {}
            Self::Explain(obstacle) => {
                let (error, cause) = (Some(obstacle.text.clone()), Some(obstacle.cause.clone()));
                task.status = TaskStatus { error, cause, ..status(TaskState::Pending, "waits for a node") };
            }
            Self::Desire(desired) => set_desired(task, *desired),
            Self::Due => set_desired(task, DesiredState::Running),
            Self::Report(_, reported) => record_status(task, reported, at, index),
            Self::Orphan if task.status.state == TaskState::Orphaned => {}
            Self::Orphan => {
                task.status.state = TaskState::Orphaned;
                task.status.at = at;
                task.status.message = "its node has been lost for too long".to_owned();
            }
            Self::Relocate(relocate) => task.relocate = *relocate,
            Self::Volumes(volumes) => task.volumes.clone_from(volumes),
            Self::NetworkParent(other) => task.network_parent = Some(*other),
        }
    }
}

fn set_desired(task: &mut Task, desired: DesiredState) {
    if desired > DesiredState::Ready {
        task.not_before = None;
    }
    task.desired = desired;
}

/// Records a reported status. The status of a task in a terminal state is not overwritten.
fn record_status(task: &mut Task, status: &TaskStatus, at: Timestamp, index: Version) {
    if task.status.state.is_terminal() && task.status.state == status.state {
        return;
    }
    task.status = status.clone();
    if status.state == TaskState::Running && task.life.ran.is_none() {
        task.life.ran = Some(at);
    }
    if status.state.is_terminal() && task.should_run() {
        (task.life.ended, task.life.ended_at) = (Some(at), index);
    }
}

impl NodeStep {
    /// Applies the step to `node`.
    pub fn apply_to(&self, node: &mut Node) {
        match self {
            Self::Describe(description) => node.description = description.clone(),
            Self::Status(status) => node.status = status.clone(),
            Self::Seat(raft_member) => node.manager = raft_member.clone(),
            Self::Number(number) => node.number = Some(*number),
            Self::Network(network) => node.network = network.clone(),
            Self::FoundVolumes(names) => node.found_volumes.clone_from(names),
        }
    }
}

impl ServiceStep {
    /// Applies the step to `service`. Steps that create a revision or control an update are ignored
    /// here, because they depend on data that only the state machine has.
    pub fn apply_to(&self, service: &mut Service) {
        match self {
            Self::Update(status) => service.update = Some(status.clone()),
            Self::Endpoint(endpoint) => service.endpoint = endpoint.clone(),
            Self::Job(job) => service.job = Some(job.clone()),
            Self::Unplaced(unplaced) => service.unplaced.clone_from(unplaced),
            Self::Judged(judgment) => service.judgment = Some(judgment.clone()),
            Self::RollBack { .. } | Self::Renew { .. } | Self::Control(..) | Self::Judge { .. } | Self::Restored { .. } => {}
        }
    }
}
