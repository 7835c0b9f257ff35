//! The spec and state of a standalone container. They are stored on disk and read by later
//! versions, so new fields need a default.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use cluster_runtime::StandaloneOptions;
use cluster_types::{NetworkId, PublishedPort, TaskAddress, TaskId, TaskSpec};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{Health, RestartPolicy, StandaloneError};

/// A container as the Docker API sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Container {
    /// The container's ID in the runtime.
    pub task: TaskId,
    /// The ID that users see: [`crate::container_id`] of `task`.
    pub id: String,
    /// The creation time in nanoseconds since the epoch.
    pub created_ns: u64,
    /// The requested configuration.
    #[serde(rename = "wish")]
    pub desired: StandaloneSpec,
    /// The current state.
    pub state: State,
    /// Whether the container belongs to a task. Docker clients can inspect and stop such a
    /// container and run commands in it, but its service controls everything else.
    #[serde(skip)]
    pub is_task: bool,
}

/// The requested configuration of a standalone container.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StandaloneSpec {
    /// The name, which is unique on the host.
    pub name: String,
    /// The image reference as the user gave it. `spec` holds the digest that the reference resolved
    /// to.
    pub image: String,
    /// The image ID.
    pub image_id: String,
    /// The task spec to run. `NetworkMode::Service` holds the ID of the container whose network is
    /// shared.
    pub spec: TaskSpec,
    /// The settings that only standalone containers have.
    pub standalone: StandaloneOptions,
    /// The ports to publish on the host when the container starts.
    pub ports: Vec<PublishedPort>,
    /// The networks to attach to.
    pub endpoints: Vec<Endpoint>,
    /// The restart policy.
    pub restart: RestartPolicy,
    /// Whether the container is removed when it exits.
    pub auto_remove: bool,
    /// Whether stdin is closed when the client attached at the start closes its input.
    pub input_once: bool,
    /// The names of the anonymous volumes created for the container.
    pub anonymous: Vec<String>,
    /// The original API request, which is returned on inspection.
    pub given: Value,
}

/// A container's attachment to one network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoint {
    /// The network's ID.
    pub network: NetworkId,
    /// The network's name. If the network is recreated, the name identifies its replacement.
    pub name: String,
    /// Additional DNS names of the container in this network.
    pub aliases: Vec<String>,
    /// Aliases for other containers in this network, as `NAME:ALIAS`.
    pub links: Vec<String>,
    /// The static IP address, if one was requested.
    pub fixed: Option<Ipv4Addr>,
    /// The requested options that have no effect, by their path in the API request.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub ignored: BTreeMap<String, Value>,
}

/// The lifecycle phase of a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Phase {
    /// The container has never run.
    #[default]
    Created,
    /// The container is running.
    Running,
    /// The container's processes are frozen.
    Paused,
    /// The container has exited and is waiting to be restarted.
    Restarting,
    /// The container has exited.
    Exited,
    /// The container is being removed.
    Removing,
    /// The container has been removed. Only clients that wait for the removal see this phase.
    Removed,
}

impl Phase {
    /// Returns Docker's name for the phase.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Created => "created",
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Restarting => "restarting",
            Self::Exited => "exited",
            Self::Removing | Self::Removed => "removing",
        }
    }

    /// Returns whether the container is running or paused.
    #[must_use]
    pub fn has_process(self) -> bool {
        matches!(self, Self::Running | Self::Paused)
    }

    /// Returns whether the container is running, paused or restarting.
    #[must_use]
    pub fn is_up(self) -> bool {
        self.has_process() || self == Self::Restarting
    }
}

/// The runtime state of a container.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    /// The lifecycle phase.
    pub phase: Phase,
    /// The PID of the main process, while there is one.
    pub pid: u32,
    /// The last exit code.
    pub code: i32,
    /// The error from the last failed start.
    pub error: String,
    /// Whether the container was OOM-killed.
    pub is_out_of_memory: bool,
    /// The last start time in nanoseconds since the epoch, or zero if it never started.
    pub started_ns: u64,
    /// The last exit time in nanoseconds since the epoch.
    pub ended_ns: u64,
    /// The number of exits and failed starts.
    pub ends: u64,
    /// The number of automatic restarts since the last manual start.
    pub restarts: u64,
    /// The backoff delay of the last automatic restart.
    pub delay: Duration,
    /// Whether the container was stopped manually, which suspends its restart policy.
    pub is_stopped: bool,
    /// The health status, if the container has a health check.
    pub health: Option<Health>,
    /// The addresses of a running container. The first is used for published ports and the default
    /// route.
    pub addresses: Vec<TaskAddress>,
    /// The published ports, with the port numbers actually assigned.
    pub ports: Vec<PublishedPort>,
}

impl Container {
    /// Returns the first 12 digits of the ID.
    #[must_use]
    pub fn short_id(&self) -> &str {
        self.id.get(..12).unwrap_or(&self.id)
    }

    /// Returns the container's labels.
    #[must_use]
    pub fn labels(&self) -> &BTreeMap<String, String> {
        &self.desired.spec.container.labels
    }

    /// Returns the container's current address in a network.
    #[must_use]
    pub fn address(&self, network: NetworkId) -> Option<Ipv4Addr> {
        self.state.addresses.iter().find(|has| has.network == network).map(|has| has.address)
    }

    /// Returns whether the container mounts a volume.
    #[must_use]
    pub fn uses(&self, volume: &str) -> bool {
        self.desired.spec.container.volumes().any(|mounted| mounted.name == volume)
    }

    /// Checks that the container is running and not paused.
    ///
    /// # Errors
    /// Returns a conflict error otherwise.
    pub fn ensure_running(&self) -> Result<(), StandaloneError> {
        let problem = match self.state.phase {
            Phase::Running => return Ok(()),
            Phase::Paused => "is paused, unpause the container before exec",
            Phase::Restarting => "is restarting, wait until the container is running",
            Phase::Created | Phase::Exited | Phase::Removing | Phase::Removed => "is not running",
        };
        Err(StandaloneError::Conflict(format!("Container {} {problem}", self.id)))
    }
}

/// Returns whether a string is a valid container or volume name.
pub(crate) fn is_valid_name(name: &str) -> bool {
    let is_plain = name.chars().all(|letter| letter.is_ascii_alphanumeric() || "_.-".contains(letter));
    (2..=200).contains(&name.len()) && is_plain && name.starts_with(|letter: char| letter.is_ascii_alphanumeric())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_container_names_are_safe_file_names() {
        assert!(["web", "shop_db-1.a", "11"].into_iter().all(is_valid_name));
        assert!(!["", "a", "..", ".a", "-a", "a/b", "a b", "ä1"].into_iter().any(is_valid_name));
    }
}
