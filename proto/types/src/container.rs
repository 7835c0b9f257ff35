//! The state of a container as the runtime observes it. This is the input to the task state
//! machine.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{ContainerSpec, ContainerStatus, HealthCheck, HealthSpec, Timestamp};

/// The lifecycle phase of a container on its host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub enum ContainerPhase {
    /// The container does not exist.
    #[default]
    Absent,
    /// The image and root file system are ready, but no process is running.
    Prepared,
    /// The container's process is running.
    Running,
    /// The process has exited. The container's files and logs still exist.
    Exited,
}

/// The current state of a container, as observed by the runtime.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ObservedContainer {
    /// The lifecycle phase.
    pub phase: ContainerPhase,
    /// The PID and address while the container runs, and the exit code afterwards.
    pub container: ContainerStatus,
    /// The time at which the phase began, on the host's clock.
    pub at: Timestamp,
    /// The reason that the container failed to start, or details of its exit beyond the exit code.
    pub error: Option<String>,
    /// The cause of `error`, if it is known.
    #[serde(skip)]
    pub cause: Option<crate::Cause>,
    /// The checks to run while the container is running, including settings from the image.
    #[serde(default)]
    pub checks: Arc<Checks>,
    /// Whether the container has `post_start` hooks that have not succeeded yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_hooks: bool,
    /// The number of TCP ports that other containers can connect to. They are counted only while a
    /// replica of an autoscaled service starts.
    #[serde(skip)]
    pub open_ports: usize,
}

/// A container's checks, after merging its spec with its image.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Checks {
    /// The health check, which tests whether the container is alive.
    pub health: Option<HealthCheck>,
    /// The readiness check, which tests whether the container can serve traffic.
    pub readiness: Option<HealthCheck>,
    /// Whether the container keeps running after its health check has failed, as with Compose.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_unhealthy: bool,
}

/// The two kinds of check that a container can have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CheckKind {
    /// Tests whether the container is alive. A container that fails it is stopped.
    Health,
    /// Tests whether the container can serve traffic. A container that fails it keeps running.
    Readiness,
}

impl Checks {
    /// Merges the checks of a container's spec with the health check of its image.
    #[must_use]
    pub fn of(spec: &ContainerSpec, image: Option<&HealthSpec>) -> Self {
        Self {
            health: spec.health.resolve(image),
            readiness: spec.readiness.as_ref().and_then(|readiness| readiness.resolve(None)),
            keeps_unhealthy: spec.compose.as_ref().is_some_and(|options| !options.replaces_unhealthy),
        }
    }

    /// Returns whether a new container is probed as soon as it listens. That is the case if it has checks, unless
    /// its spec or its image has chosen a start interval.
    #[must_use]
    pub fn start_when_listening(&self, spec: &ContainerSpec) -> bool {
        let mut checks = self.health.iter().chain(&self.readiness).peekable();
        let is_chosen = spec.readiness.iter().chain([&spec.health]).any(|check| check.start_interval.is_some_and(|time| !time.is_zero()));
        !is_chosen && checks.peek().is_some() && checks.all(|check| check.start_interval == crate::health::DEFAULT_START_INTERVAL)
    }

    /// Returns the check of the given kind, if the container has one.
    #[must_use]
    pub fn get(&self, check: CheckKind) -> Option<&HealthCheck> {
        match check {
            CheckKind::Health => self.health.as_ref(),
            CheckKind::Readiness => self.readiness.as_ref(),
        }
    }
}
