//! Tasks and their status.
//!
//! The steps in `change.rs` define which component writes each field.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{
    Cause, DesiredState, GenericGrant, HealthState, Meta, NodeId, PublishedPort, ServiceId, TaskAddress, TaskHealth, TaskId, TaskState,
    TaskVolumes, Timestamp, Version,
};

/// One run of a service's container on one node. A task is assigned once and never moves; it is
/// replaced by a new task instead.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Task {
    /// The object's version and timestamps.
    pub meta: Meta,
    /// The task's id.
    pub id: TaskId,
    /// The service that the task belongs to.
    pub service: ServiceId,
    /// The spec version from which the task was created. The state keeps that spec as long as a
    /// task refers to it.
    pub spec_version: Version,
    /// The replica's slot, starting at 1. It is 0 for a global service, whose tasks are
    /// distinguished by node.
    pub slot: u64,
    /// The node that runs the task. It is set once and never changes.
    pub node: Option<NodeId>,
    /// The task's address in each of its networks, allocated from its node's address blocks. The
    /// addresses are set once, when the task is assigned to a node, and are released when the task
    /// terminates.
    pub addresses: Vec<TaskAddress>,
    /// The desired state.
    pub desired: DesiredState,
    /// The observed status.
    pub status: TaskStatus,
    /// The end of the restart delay, until which the desired state stays `Ready`. Cleared when the
    /// delay has passed.
    pub not_before: Option<Timestamp>,
    /// The number of consecutive failures in this slot when the task was created. It is the
    /// exponent of the restart backoff.
    pub failures: u32,
    /// The job run that the task belongs to, or 0 if the service is not a job.
    #[serde(default)]
    pub iteration: u64,
    /// The generic resources granted to the task. They are set once, when the task is assigned to a
    /// node.
    #[serde(default)]
    pub generic: GenericGrant,
    /// Whether a rebalance has marked the task to move. The mark is cleared if no other node has
    /// capacity.
    #[serde(default)]
    pub relocate: bool,
    /// The start and exit times on the managers' clock. Set by the state machine.
    #[serde(default)]
    pub life: Lifetime,
    /// The task's named volumes, in mount order. Written before the task is assigned.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes: TaskVolumes,
    /// The network parent: the task on the same node whose network namespace this task shares. This
    /// task stops when the parent does. Written before the task is assigned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network_parent: Option<TaskId>,
}

/// The start and exit times of a task, taken from the log entries that reported them. They are
/// comparable with the managers' other timestamps, regardless of the node's clock. Set by the state
/// machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Lifetime {
    /// The time at which the task was first reported as running.
    pub ran: Option<Timestamp>,
    /// The time at which the task was reported as terminated. Set only if it exited on its own,
    /// while it should still have been running.
    pub ended: Option<Timestamp>,
    /// The log index of the status report that set `ended`.
    pub ended_at: Version,
}

/// The observed status of a task.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct TaskStatus {
    /// The current state.
    pub state: TaskState,
    /// The time at which the task entered this state, on the reporter's clock.
    pub at: Timestamp,
    /// A short human-readable description.
    pub message: String,
    /// The error from the scheduler or node that keeps the task from reaching its desired state.
    pub error: Option<String>,
    /// The container, once it exists.
    pub container: Option<ContainerStatus>,
    /// The task's health, if it has a check.
    #[serde(default)]
    pub health: Option<TaskHealth>,
    /// The last lines of output of a failed task, up to `limits::MAX_TASK_OUTPUT_BYTES`.
    #[serde(default)]
    pub output: Option<String>,
    /// The cause that `error` describes. Read it through [`Self::cause`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<Cause>,
}

impl TaskStatus {
    /// Returns whether the task is running and ready to serve traffic.
    #[must_use]
    pub fn is_serving(&self) -> bool {
        self.state == TaskState::Running && self.health.as_ref().is_none_or(|health| health.ready) && !self.is_unknown()
    }

    /// Returns whether the container is running although its health check has failed.
    #[must_use]
    pub fn is_unhealthy(&self) -> bool {
        self.state == TaskState::Running && self.health.as_ref().is_some_and(|health| health.state == HealthState::Unhealthy)
    }

    /// Returns the most specific explanation of the state: the error, the exit code or the message.
    #[must_use]
    pub fn reason(&self) -> String {
        let code = self.container.as_ref().and_then(|container| container.exit_code).map(|code| format!("exit code {code}"));
        self.error.clone().or(code).unwrap_or_else(|| self.message.clone())
    }
}

/// The status of a task's container, as reported by its node.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ContainerStatus {
    /// PID of the container's first process on its host, while it runs.
    pub pid: Option<u32>,
    /// The exit code, from 0 to 255. It is 128 plus the signal number if a signal killed the
    /// process.
    pub exit_code: Option<i32>,
    /// Whether the kernel's OOM killer killed the container.
    pub oom_killed: bool,
    /// The container's address on its host's container network.
    pub address: Option<String>,
    /// The container's published host-mode ports.
    pub ports: Vec<PortBinding>,
    /// Whether the container has started to listen on one of its
    /// [traffic ports](crate::ComposeOptions::traffic_ports).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_listening: bool,
    /// The traffic ports on which it listens.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub listening_ports: BTreeSet<u16>,
    /// The volumes with a per-node copy of an uploaded file that a container has changed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changed_volumes: Vec<String>,
    /// The first few local paths whose edits were not applied, because a container had changed the
    /// same files.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub skipped_edits: Vec<String>,
    /// Whether the container has ended before its command could be executed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub never_started: bool,
}

impl ContainerStatus {
    fn has_started(&self) -> bool {
        !self.never_started && (self.pid.is_some() || self.exit_code.is_some())
    }
}

/// A published port as it is bound on the task's host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortBinding {
    /// The requested port, with `published` set to the actual number.
    pub port: PublishedPort,
}

impl Task {
    /// Creates an unassigned task with the desired state `Running`.
    #[must_use]
    pub fn new(id: TaskId, service: ServiceId, spec_version: Version, slot: u64) -> Self {
        Self {
            meta: Meta::default(),
            id,
            service,
            spec_version,
            slot,
            node: None,
            addresses: Vec::new(),
            desired: DesiredState::Running,
            status: TaskStatus::default(),
            not_before: None,
            failures: 0,
            iteration: 0,
            generic: GenericGrant::new(),
            volumes: TaskVolumes::new(),
            network_parent: None,
            relocate: false,
            life: Lifetime::default(),
        }
    }

    /// Returns whether the desired state is `Ready` or `Running`.
    #[must_use]
    pub fn should_run(&self) -> bool {
        self.desired <= DesiredState::Running
    }

    /// Returns whether the task's command has been executed, so that it may have changed data.
    #[must_use]
    pub fn has_started(&self) -> bool {
        let container = self.status.container.as_ref();
        self.life.ran.is_some() || self.status.state == TaskState::Complete || container.is_some_and(ContainerStatus::has_started)
    }

    /// Returns whether the task may be using a node's resources, which is the case from assignment
    /// until termination. A global service's task has a node from the start, but holds no resources
    /// until it reaches the state `Assigned`.
    #[must_use]
    pub fn holds_resources(&self) -> bool {
        self.node.is_some() && self.status.state >= TaskState::Assigned && !self.status.state.is_terminal()
    }

    /// Returns why the task cannot be scheduled, if the reason is specific to this task.
    #[must_use]
    pub fn unschedulable_reason(&self) -> Option<&str> {
        self.status.error.as_deref().filter(|_| self.should_run() && self.status.state < TaskState::Assigned)
    }

    /// Returns what the successive tasks of one replica share: the slot, or the node for a global service.
    #[must_use]
    pub fn replica(&self) -> (u64, Option<NodeId>) {
        (self.slot, self.node.filter(|_| self.slot == 0))
    }

    /// Returns the display name: `web.3`, or `web.<node id>` for a global service.
    #[must_use]
    pub fn name(&self, service_name: &str) -> String {
        match (self.slot, self.node) {
            (0, Some(node)) => format!("{service_name}.{node}"),
            (slot, _) => format!("{service_name}.{slot}"),
        }
    }
}
