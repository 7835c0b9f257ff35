//! Specs: the desired configuration of nodes, services and containers.
//!
//! The fields and defaults mirror Docker's `ServiceSpec`, but only supported options have a field.
//! `decide::validate` validates specs.

mod kernel_paths;
mod labeled;
mod node;
mod settings;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{
    ComposeOptions, DEFAULT_NETWORK, EndpointSpec, FileMount, GenericRequests, HealthSpec, Isolation, Logging, NetworkAttachment,
    NetworkId, NodeLossPolicy, Placement, Route, Schedule, UpdateConfig, VolumeMount,
};

pub use labeled::DATABASE_LABEL;
pub use node::{Availability, DrainSpec, NodeSpec, Role};
pub use settings::Settings;

/// The desired configuration of a service: a task template and the number of tasks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ServiceSpec {
    /// Unique name, a DNS label. Cannot change.
    pub name: String,
    /// Labels of the service object (not of its containers).
    pub labels: BTreeMap<String, String>,
    /// The task template.
    pub task: TaskSpec,
    /// The mode, which determines the number of tasks. The variant cannot change.
    pub mode: ServiceMode,
    /// The rolling update settings.
    pub update: UpdateConfig,
    /// The rollback settings.
    #[serde(default)]
    pub rollback: UpdateConfig,
    /// The schedule. Only jobs can have one.
    #[serde(default)]
    pub schedule: Option<Schedule>,
    /// Published ports.
    pub ports: Vec<PublishedPort>,
    /// How clients reach the service.
    pub endpoint: EndpointSpec,
    /// The conditions that other services must meet before this service's tasks are scheduled.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub depends_on: Vec<Dependency>,
    /// The HTTP routes to the service.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<Route>,
    /// The settings that Docker's API does not have.
    #[serde(default, skip_serializing_if = "Settings::is_empty")]
    pub settings: Settings,
}

/// A condition that another service must meet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Dependency {
    /// The name of the other service.
    pub service: String,
    /// The condition.
    pub condition: DependencyCondition,
}

/// The state that a dependency must reach.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DependencyCondition {
    /// One of its tasks is running.
    #[default]
    Started,
    /// One of its tasks is ready to serve traffic.
    Healthy,
    /// One of its tasks has completed.
    Completed,
}

/// The mode of a service, which determines its number of tasks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "lowercase")]
pub enum ServiceMode {
    /// A number of tasks, spread over the nodes.
    Replicated {
        /// The number of tasks.
        replicas: u64,
    },
    /// One task on each eligible node.
    Global,
    /// A number of tasks that run to completion.
    #[serde(rename = "replicated-job")]
    ReplicatedJob {
        /// The maximum number of tasks that run at the same time.
        max_concurrent: u64,
        /// The number of tasks that must complete in one run.
        total: u64,
    },
    /// One task on each eligible node, which runs to completion.
    #[serde(rename = "global-job")]
    GlobalJob,
}

impl ServiceMode {
    /// Returns whether the tasks run to completion.
    #[must_use]
    pub fn is_job(self) -> bool {
        matches!(self, Self::ReplicatedJob { .. } | Self::GlobalJob)
    }

    /// Returns whether tasks are bound to nodes instead of numbered slots.
    #[must_use]
    pub fn is_global(self) -> bool {
        matches!(self, Self::Global | Self::GlobalJob)
    }

    /// Returns the desired number of tasks, or `None` if it depends on the nodes.
    #[must_use]
    pub fn tasks(self) -> Option<u64> {
        match self {
            Self::Replicated { replicas } => Some(replicas),
            Self::ReplicatedJob { total, .. } => Some(total),
            Self::Global | Self::GlobalJob => None,
        }
    }

    /// Returns the name shown to users.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Replicated { .. } => "replicated",
            Self::Global => "global",
            Self::ReplicatedJob { .. } => "replicated-job",
            Self::GlobalJob => "global-job",
        }
    }
}

impl ServiceSpec {
    /// Returns the names of the services that this one cannot start without.
    pub fn dependencies(&self) -> impl Iterator<Item = &str> {
        self.depends_on.iter().map(|dependency| dependency.service.as_str()).chain(self.task.parent())
    }

    /// Returns whether this service waits for the completion of a job that has no schedule, such as a migration.
    #[must_use]
    pub fn waits_for_job(&self, job: &Self) -> bool {
        matches!(job.mode, ServiceMode::ReplicatedJob { .. })
            && job.schedule.is_none()
            && self.depends_on.iter().any(|it| it.service == job.name && it.condition == crate::DependencyCondition::Completed)
    }

    /// Returns whether the cluster runs the service for its own purposes, such as a restore test or a comparison.
    #[must_use]
    pub fn is_internal(&self) -> bool {
        [crate::backup::SCRATCH_LABEL, crate::verdict::COMPARISON_LABEL].iter().any(|label| self.labels.contains_key(*label))
    }

    /// Returns the ports that each task publishes on its host.
    pub fn host_ports(&self) -> impl Iterator<Item = &PublishedPort> {
        self.ports.iter().filter(|port| port.mode == PublishMode::Host)
    }

    /// Returns the host ports with a fixed number, which only one task per node can use.
    /// Automatically assigned ports are excluded.
    pub fn fixed_host_ports(&self) -> impl Iterator<Item = (u16, Protocol)> {
        self.host_ports().filter(|port| port.published != 0).map(|port| (port.published, port.protocol))
    }
}

impl Default for ServiceSpec {
    fn default() -> Self {
        Self {
            name: String::new(),
            labels: BTreeMap::new(),
            task: TaskSpec::default(),
            mode: ServiceMode::Replicated { replicas: 1 },
            update: UpdateConfig::default(),
            rollback: UpdateConfig::default(),
            schedule: None,
            ports: Vec::new(),
            endpoint: EndpointSpec::default(),
            depends_on: Vec::new(),
            settings: Settings::default(),
            routes: Vec::new(),
        }
    }
}

/// The template for a service's tasks: the container, its resources and its placement.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TaskSpec {
    /// The container.
    pub container: ContainerSpec,
    /// The resources that must be free on a node and are reserved for the task.
    pub reservation: Reservation,
    /// The resource limits that the kernel enforces.
    pub limits: Limits,
    /// The policy for restarting the container after it exits.
    pub restart: RestartPolicy,
    /// Where tasks may run.
    pub placement: Placement,
    /// The network namespace of the container.
    pub network: NetworkMode,
    /// The networks of a container that has its own network namespace. If empty, the default
    /// network is used. Published ports and egress use the first network.
    pub networks: Vec<NetworkAttachment>,
    /// A counter that `service update --force` increments to restart tasks when nothing else has
    /// changed.
    pub force_update: u64,
    /// The generic resources that each task requires.
    #[serde(default)]
    pub generic: GenericRequests,
    /// The policy for when the task's node is lost.
    #[serde(default)]
    pub on_node_lost: NodeLossPolicy,
}

impl TaskSpec {
    /// Returns the networks that the container attaches to. There are none unless the network mode
    /// is `Default`.
    pub fn network_ids(&self) -> impl Iterator<Item = NetworkId> + '_ {
        let own = self.network == NetworkMode::Default;
        let default = (own && self.networks.is_empty()).then_some(DEFAULT_NETWORK);
        default.into_iter().chain(self.networks.iter().filter(move |_| own).map(|attachment| attachment.network))
    }

    /// Returns the service whose network the container shares, if it is a sidecar.
    #[must_use]
    pub fn sidecar_of(&self) -> Option<&str> {
        match &self.network {
            NetworkMode::Service(name) => Some(name),
            NetworkMode::Default | NetworkMode::Host | NetworkMode::None => None,
        }
    }
}

/// The container of a task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ContainerSpec {
    /// Image reference as the user gave it.
    pub image: String,
    /// Overrides the image's entrypoint (`--entrypoint`). The image's default arguments are then
    /// discarded too.
    pub command: Option<Vec<String>>,
    /// Replaces the image's arguments (cmd) when not empty.
    pub args: Vec<String>,
    /// Environment variables as `KEY=VALUE`, which override those of the image.
    pub env: Vec<String>,
    /// The working directory. Defaults to the image's working directory.
    pub dir: Option<String>,
    /// The user as `user[:group]`, by name or number. Defaults to the image's user.
    pub user: Option<String>,
    /// Supplementary groups, names or numbers.
    pub groups: Vec<String>,
    /// The host name. Defaults to the task's short name.
    pub hostname: Option<String>,
    /// Labels of the container.
    pub labels: BTreeMap<String, String>,
    /// Mounts.
    pub mounts: Vec<Mount>,
    /// Extra lines of `/etc/hosts`: `NAME:ADDRESS`.
    pub hosts: Vec<String>,
    /// DNS servers. If empty, the host's servers are used.
    pub dns: Vec<String>,
    /// Whether a minimal init process runs as PID 1 to reap zombies and forward signals.
    pub init: bool,
    /// Whether the root file system is read-only.
    pub read_only: bool,
    /// Whether `no_new_privs` is set.
    pub no_new_privileges: bool,
    /// Capabilities beyond Docker's default set, such as `NET_ADMIN`.
    pub cap_add: Vec<String>,
    /// Capabilities to remove from Docker's default set. `ALL` removes all of them.
    pub cap_drop: Vec<String>,
    /// Resource limits of the process.
    pub ulimits: Vec<Ulimit>,
    /// Kernel parameters of the container's namespaces.
    pub sysctls: BTreeMap<String, String>,
    /// The signal that stops the container. Defaults to the image's stop signal, or SIGTERM.
    pub stop_signal: Option<String>,
    /// The time between the stop signal and SIGKILL. Swarm's default is 10 s.
    pub stop_grace: Duration,
    /// The health check. A container that becomes unhealthy is stopped, and its task fails.
    #[serde(default)]
    pub health: HealthSpec,
    /// The readiness check. A container that fails it keeps running but receives no traffic. If
    /// absent, the health check determines readiness.
    #[serde(default)]
    pub readiness: Option<HealthSpec>,
    /// Whether the process has a terminal.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tty: bool,
    /// Whether stdin is kept open so that clients can attach to it. If so, stdin is never closed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub interactive: bool,
    /// The secrets and configs that are mounted as files.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub values: Vec<FileMount>,
    /// The container's exceptions to isolation from its host.
    #[serde(default, skip_serializing_if = "Isolation::is_default")]
    pub isolation: Isolation,
    /// The logging configuration.
    #[serde(default, skip_serializing_if = "Logging::is_default")]
    pub logging: Logging,
    /// The DNS search domains.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dns_search: Vec<String>,
    /// DNS resolver options, as in `resolv.conf`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dns_options: Vec<String>,
    /// The container's domain name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub domain: Option<String>,
    /// The settings of a container from a Compose file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compose: Option<Box<ComposeOptions>>,
}

impl Default for ContainerSpec {
    fn default() -> Self {
        Self {
            image: String::new(),
            command: None,
            args: Vec::new(),
            env: Vec::new(),
            dir: None,
            user: None,
            groups: Vec::new(),
            hostname: None,
            labels: BTreeMap::new(),
            mounts: Vec::new(),
            hosts: Vec::new(),
            dns: Vec::new(),
            init: true,
            read_only: false,
            no_new_privileges: false,
            cap_add: Vec::new(),
            cap_drop: Vec::new(),
            ulimits: Vec::new(),
            sysctls: BTreeMap::new(),
            stop_signal: None,
            stop_grace: Duration::from_secs(10),
            health: HealthSpec::default(),
            readiness: None,
            tty: false,
            interactive: false,
            values: Vec::new(),
            isolation: Isolation::default(),
            logging: Logging::default(),
            dns_search: Vec::new(),
            dns_options: Vec::new(),
            domain: None,
            compose: None,
        }
    }
}

/// The placeholder in an `/etc/hosts` entry for an address at which the container reaches its host.
pub const HOST_GATEWAY: &str = "host-gateway";

/// A resource limit of a process, as `setrlimit` takes it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Ulimit {
    /// Lower-case name without `RLIMIT_`, such as `nofile`.
    pub name: String,
    /// Soft limit; `u64::MAX` is unlimited.
    pub soft: u64,
    /// Hard limit.
    pub hard: u64,
}

/// A mount of a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Mount {
    /// The type and source of the mount.
    pub kind: MountKind,
    /// Absolute path in the container.
    pub target: String,
    /// Whether the mount is read-only.
    pub read_only: bool,
    /// The propagation and the SELinux label.
    #[serde(default, skip_serializing_if = "crate::MountSharing::is_default")]
    pub sharing: crate::MountSharing,
}

/// The type and source of a mount.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "lowercase")]
pub enum MountKind {
    /// A bind mount of a host path.
    Bind {
        /// Absolute path on the host; must exist.
        source: String,
    },
    /// An empty file system in memory.
    Tmpfs {
        /// The maximum size in bytes. Defaults to half of the memory.
        size: Option<u64>,
        /// The permissions of the root directory. Defaults to 0o1777.
        mode: Option<u32>,
    },
    /// A volume, which is a directory managed by the node.
    Volume(VolumeMount),
}

/// The resources reserved for a task on its node, whether or not the task uses them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Reservation {
    /// Billionths of a CPU.
    pub nano_cpus: u64,
    /// Memory, in bytes.
    pub memory: u64,
}

/// The resource limits that the kernel enforces on a container. Zero means no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Limits {
    /// Billionths of a CPU.
    pub nano_cpus: u64,
    /// Memory, in bytes.
    pub memory: u64,
    /// The maximum number of processes and threads. For this field, zero means
    /// [`crate::limits::DEFAULT_PIDS`]; use [`crate::limits::MAX_PIDS`] for no limit beyond the
    /// kernel's.
    pub pids: u64,
}

/// The condition under which a task that has exited is replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RestartCondition {
    /// Always.
    #[default]
    Any,
    /// Only if the task failed.
    OnFailure,
    /// Never.
    None,
}

/// The policy for restarting a container after it exits. It has Swarm's fields, plus a cap on the
/// exponential backoff.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RestartPolicy {
    /// The condition for a restart.
    pub condition: RestartCondition,
    /// The delay before the first restart, which doubles with each consecutive failure. Swarm uses
    /// a constant 5 s.
    pub delay: Duration,
    /// The maximum delay.
    pub max_delay: Duration,
    /// The maximum number of restarts within the window, or 0 for no limit.
    pub max_attempts: u64,
    /// The window in which attempts are counted, or zero to count all attempts.
    pub window: Duration,
}

impl RestartPolicy {
    /// Returns the value of `max_attempts` for a requested one. More than can be counted means no limit.
    #[must_use]
    pub fn countable(attempts: u64) -> u64 {
        if attempts > crate::limits::MAX_RESTART_ATTEMPTS { 0 } else { attempts }
    }
}

impl Default for RestartPolicy {
    fn default() -> Self {
        Self {
            condition: RestartCondition::Any,
            delay: Duration::from_secs(5),
            max_delay: Duration::from_secs(300),
            max_attempts: 0,
            window: Duration::ZERO,
        }
    }
}

/// The network namespace of a container.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NetworkMode {
    /// A private namespace, with an address in each attached network and egress through the host.
    #[default]
    Default,
    /// The host's namespace.
    Host,
    /// A private namespace with only a loopback interface.
    None,
    /// The namespace of a task of the named service. Both tasks run on the same node and reach each
    /// other at 127.0.0.1.
    Service(String),
}

/// Transport protocol of a port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    /// TCP.
    #[default]
    Tcp,
    /// UDP.
    Udp,
}

impl Protocol {
    /// Returns the name shown to users.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
        }
    }
}

/// The hosts on which a port is published.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PublishMode {
    /// On every host of the cluster.
    #[default]
    Ingress,
    /// On the task's host.
    Host,
}

/// A container port that is published outside the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PublishedPort {
    /// Port inside the container.
    pub target: u16,
    /// The external port, or 0 to assign one from 30000 to 32767.
    pub published: u16,
    /// Protocol.
    pub protocol: Protocol,
    /// The hosts on which the port is published.
    pub mode: PublishMode,
    /// The host address to bind, or `None` for all addresses. Valid only with
    /// [`PublishMode::Host`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<Ipv4Addr>,
}
