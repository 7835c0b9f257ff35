//! Conversions for tasks and their status.

use cluster_types::{Cause, ContainerStatus, DesiredState, Lifetime, PortBinding, Task, TaskId, TaskState, TaskStatus, Timestamp, Version};

use super::{FieldError, list, optional, parsed, placement, required, same_values, variant};
use crate::pb;

same_values!(TaskState, pb::TaskState: New = New, Pending = Pending, Assigned = Assigned, Accepted = Accepted, Preparing = Preparing, Ready = Ready, Starting = Starting, Running = Running, Complete = Complete, Shutdown = Shutdown, Failed = Failed, Rejected = Rejected, Remove = Remove, Orphaned = Orphaned);

same_values!(DesiredState, pb::DesiredState: Ready = DesiredReady, Running = DesiredRunning, Shutdown = DesiredShutdown, Remove = DesiredRemove);

impl From<&PortBinding> for pb::PublishedPort {
    fn from(binding: &PortBinding) -> Self {
        (&binding.port).into()
    }
}

impl TryFrom<pb::PublishedPort> for PortBinding {
    type Error = FieldError;

    fn try_from(port: pb::PublishedPort) -> Result<Self, FieldError> {
        Ok(Self { port: port.try_into()? })
    }
}

/// Limits a list that a node reports, because it is written to the Raft log.
fn bounded(texts: Vec<String>) -> Vec<String> {
    const MAX_ENTRIES: usize = 64;
    const MAX_CHARACTERS: usize = 256;
    texts.iter().take(MAX_ENTRIES).map(|text| text.chars().take(MAX_CHARACTERS).collect()).collect()
}

impl From<&ContainerStatus> for pb::ContainerStatus {
    fn from(status: &ContainerStatus) -> Self {
        Self {
            pid: status.pid,
            exit_code: status.exit_code,
            oom_killed: status.oom_killed,
            address: status.address.clone(),
            ports: status.ports.iter().map(Into::into).collect(),
            is_listening: status.is_listening,
            listening_ports: status.listening_ports.iter().copied().map(u32::from).collect(),
            changed_volumes: status.changed_volumes.clone(),
            skipped_edits: status.skipped_edits.clone(),
            never_started: status.never_started,
        }
    }
}

impl TryFrom<pb::ContainerStatus> for ContainerStatus {
    type Error = FieldError;

    fn try_from(status: pb::ContainerStatus) -> Result<Self, FieldError> {
        Ok(Self {
            pid: status.pid,
            exit_code: status.exit_code,
            oom_killed: status.oom_killed,
            address: status.address,
            ports: list("ports", status.ports)?,
            is_listening: status.is_listening,
            listening_ports: status.listening_ports.into_iter().filter_map(|port| port.try_into().ok()).collect(),
            changed_volumes: bounded(status.changed_volumes),
            skipped_edits: bounded(status.skipped_edits),
            never_started: status.never_started,
        })
    }
}

impl From<&Cause> for pb::Cause {
    fn from(cause: &Cause) -> Self {
        let plain = Self { kind: cause.word().to_owned(), ..Self::default() };
        match cause {
            Cause::Dependency(dependency) => Self { dependency: Some(dependency.into()), ..plain },
            Cause::Volume(volume) => Self { volume: volume.clone(), ..plain },
            Cause::NoNode { counts, nodes } => {
                let excluded_nodes = counts.iter().map(|(filter, count)| (filter.word().to_owned(), *count)).collect();
                Self { excluded_nodes, nodes: nodes.clone(), ..plain }
            }
            _ => plain,
        }
    }
}

impl TryFrom<pb::Cause> for Cause {
    type Error = FieldError;

    fn try_from(cause: pb::Cause) -> Result<Self, FieldError> {
        let counts = cause.excluded_nodes.into_iter().filter_map(|(filter, count)| Some((filter.parse().ok()?, count))).collect();
        let dependency = optional("dependency", cause.dependency)?.map(Self::Dependency);
        let mut detailed = dependency.into_iter().chain([Self::Volume(cause.volume), Self::NoNode { counts, nodes: cause.nodes }]);
        Ok(detailed.find(|detailed| detailed.word() == cause.kind).unwrap_or_else(|| cause.kind.into()))
    }
}

impl From<&TaskStatus> for pb::TaskStatus {
    fn from(status: &TaskStatus) -> Self {
        Self {
            state: pb::TaskState::from(status.state).into(),
            at_ms: status.at.0,
            message: status.message.clone(),
            error: status.error.clone(),
            cause: status.cause.as_ref().map(Into::into),
            container: status.container.as_ref().map(Into::into),
            health: status.health.as_ref().map(Into::into),
            output: status.output.clone(),
        }
    }
}

impl TryFrom<pb::TaskStatus> for TaskStatus {
    type Error = FieldError;

    fn try_from(status: pb::TaskStatus) -> Result<Self, FieldError> {
        Ok(Self {
            state: variant::<pb::TaskState, _>("state", status.state)?,
            at: Timestamp(status.at_ms),
            message: status.message,
            error: status.error,
            cause: optional("cause", status.cause)?,
            container: optional("container", status.container)?,
            health: optional("health", status.health)?,
            output: status.output,
        })
    }
}

impl From<&Task> for pb::Task {
    fn from(task: &Task) -> Self {
        Self {
            meta: Some((&task.meta).into()),
            id: task.id.to_string(),
            service: task.service.to_string(),
            spec_version: task.spec_version.0,
            slot: task.slot,
            node: task.node.map(|node| node.to_string()).unwrap_or_default(),
            desired: pb::DesiredState::from(task.desired).into(),
            status: Some((&task.status).into()),
            not_before_ms: task.not_before.map(|at| at.0),
            failures: task.failures,
            addresses: task.addresses.iter().map(Into::into).collect(),
            iteration: task.iteration,
            generic: placement::grant(&task.generic),
            relocate: task.relocate,
            volumes: task.volumes.iter().map(ToString::to_string).collect(),
            beside: network_parent(task.network_parent),
            ..Self::default()
        }
    }
}

impl TryFrom<pb::Task> for Task {
    type Error = FieldError;

    fn try_from(task: pb::Task) -> Result<Self, FieldError> {
        Ok(Self {
            meta: required("meta", task.meta)?,
            id: parsed("id", &task.id)?,
            service: parsed("service", &task.service)?,
            spec_version: Version(task.spec_version),
            slot: task.slot,
            node: if task.node.is_empty() { None } else { Some(parsed("node", &task.node)?) },
            desired: variant::<pb::DesiredState, _>("desired", task.desired)?,
            status: required("status", task.status)?,
            not_before: task.not_before_ms.map(Timestamp),
            failures: task.failures,
            addresses: list("addresses", task.addresses)?,
            iteration: task.iteration,
            generic: placement::read_grant(task.generic),
            relocate: task.relocate,
            volumes: task.volumes.iter().map(|id| parsed("volumes", id)).collect::<Result<_, _>>()?,
            network_parent: read_network_parent(&task.beside)?,
            life: Lifetime::default(),
        })
    }
}

/// Encodes the id of the task whose network namespace a task shares. Most tasks have no such
/// parent, which is encoded as an empty string.
pub(super) fn network_parent(task: Option<TaskId>) -> String {
    task.map(|task| task.to_string()).unwrap_or_default()
}

pub(super) fn read_network_parent(task: &str) -> Result<Option<TaskId>, FieldError> {
    if task.is_empty() { Ok(None) } else { parsed("beside", task).map(Some) }
}
