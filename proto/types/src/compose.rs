//! The settings that make a service's containers behave like those of Docker Compose.
//!
//! Only services from Compose files have them. Other services, and services that were stored before
//! these settings existed, keep Swarm's behavior.

mod cgroup;
mod hook;
pub mod upload;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{RestartCondition, ServiceSpec, Task, TaskSpec, TaskState};

pub use cgroup::{CgroupOptions, DeviceIo};
pub use hook::Hook;
pub use upload::{Upload, UploadStorage};

/// The settings of a container from a Compose file. Their presence also selects Compose's behavior
/// for names, addresses, health checks and exit codes.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ComposeOptions {
    /// A setting of the managers, which the nodes' records of containers from before format 28 have. It is read and dropped.
    #[serde(rename = "has_probation", skip_serializing, deserialize_with = "discard")]
    pub retired: (),
    /// The name that Compose gives the containers, without the replica number, such as `shop-web`.
    pub container_prefix: String,
    /// The `container_name`, or empty if the containers have generated names.
    #[serde(skip_serializing_if = "is_default")]
    pub fixed_name: String,
    /// The names that Compose gives the service's networks, where they are not DNS labels.
    #[serde(skip_serializing_if = "is_default")]
    pub network_names: BTreeSet<String>,
    /// The names that only this container resolves, each with the name that it stands for.
    #[serde(skip_serializing_if = "is_default")]
    pub links: BTreeMap<String, String>,
    /// The variables of the image that are removed from the environment.
    #[serde(skip_serializing_if = "is_default")]
    pub unset_env: BTreeSet<String>,
    /// Whether an unhealthy container is replaced, as in Swarm. Otherwise it keeps running.
    #[serde(skip_serializing_if = "is_default")]
    pub replaces_unhealthy: bool,
    /// The TCP ports that routes and published ports lead to. The node reports when the container
    /// listens on one of them.
    #[serde(skip_serializing_if = "is_default")]
    pub traffic_ports: BTreeSet<u16>,
    /// The relative CPU weight, or 0 for the default of 1024.
    #[serde(skip_serializing_if = "is_default")]
    pub cpu_shares: u64,
    /// The CPUs that the container may use, such as `0-2,5`. Empty means all.
    #[serde(skip_serializing_if = "is_default")]
    pub cpuset: String,
    /// The limit on memory plus swap in bytes. It is -1 for unlimited swap, and 0 for no swap.
    #[serde(skip_serializing_if = "is_default")]
    pub memory_and_swap: i64,
    /// The `oom_score_adj`, from -1000 to 1000.
    #[serde(skip_serializing_if = "is_default")]
    pub oom_score: i32,
    /// Further options of the container's mounts, by target.
    #[serde(skip_serializing_if = "is_default")]
    pub mounts: BTreeMap<String, MountOptions>,
    /// Further settings of the container's cgroup.
    #[serde(skip_serializing_if = "is_default")]
    pub cgroup: CgroupOptions,
    /// The local files and directories that are mounted, by target.
    #[serde(skip_serializing_if = "is_default")]
    pub uploads: BTreeMap<String, Upload>,
    /// The commands that run after the container has started. It is not ready until they succeed.
    #[serde(skip_serializing_if = "is_default")]
    pub post_start: Vec<Hook>,
    /// The commands that run before the container gets its stop signal.
    #[serde(skip_serializing_if = "is_default")]
    pub pre_stop: Vec<Hook>,
    /// The namespaces of another service's container that this container joins.
    #[serde(skip_serializing_if = "is_default")]
    pub joins: Option<JoinedNamespaces>,
}

/// The PID and IPC namespaces that a container shares with its [parent](crate::TaskSpec::parent).
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct JoinedNamespaces {
    /// The name of the other service.
    pub service: String,
    /// Whether the PID namespace is shared.
    pub pid: bool,
    /// Whether the IPC namespace and `/dev/shm` are shared.
    pub ipc: bool,
}

/// The options of a mount that only Compose files can set.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct MountOptions {
    /// The relative path inside a volume that is mounted instead of the whole volume.
    #[serde(skip_serializing_if = "is_default")]
    pub subpath: String,
    /// Whether the source of a bind mount is created as a directory if it is missing.
    #[serde(skip_serializing_if = "is_default")]
    pub creates_source: bool,
    /// The options of a tmpfs other than its size and mode; see [`is_tmpfs_option`].
    #[serde(skip_serializing_if = "is_default")]
    pub tmpfs: Vec<String>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Returns whether [`MountOptions::tmpfs`] may contain an option.
#[must_use]
pub fn is_tmpfs_option(option: &str) -> bool {
    match option.split_once('=') {
        Some(("uid" | "gid", id)) => id.parse::<u32>().is_ok(),
        Some(("nr_inodes" | "nr_blocks", count)) => count.strip_suffix(['k', 'm', 'g']).unwrap_or(count).parse::<u64>().is_ok(),
        Some(("size", share)) => share.strip_suffix('%').is_some_and(|percent| percent.parse::<u16>().is_ok()),
        Some(("mpol", policy)) => {
            let (mode, nodes) = policy.split_once(':').unwrap_or((policy, ""));
            let mode = mode.strip_suffix("=static").or_else(|| mode.strip_suffix("=relative")).unwrap_or(mode);
            ["default", "local", "prefer", "bind", "interleave"].contains(&mode) && nodes.chars().all(|c| c.is_ascii_digit() || c == '-')
        }
        Some(_) => false,
        None => option != "ro" && crate::linux::is_tmpfs_flag(option),
    }
}

impl ComposeOptions {
    /// Returns the name that Compose gives the container in a slot, such as `shop-web-2`.
    #[must_use]
    pub fn container_name(&self, slot: u64) -> String {
        format!("{}-{slot}", self.container_prefix)
    }
}

impl TaskSpec {
    /// Returns the PID and IPC namespaces of another service that the container joins, if any.
    #[must_use]
    pub fn joins(&self) -> Option<&JoinedNamespaces> {
        self.container.compose.as_ref()?.joins.as_ref()
    }

    /// Returns the service whose network, PID or IPC namespace the container shares. Each task runs
    /// on the node of that service's task, and is replaced with it.
    #[must_use]
    pub fn parent(&self) -> Option<&str> {
        self.sidecar_of().or(self.joins().map(|joins| joins.service.as_str()))
    }
}

impl ServiceSpec {
    /// Returns the Compose settings, if the service comes from a Compose file.
    #[must_use]
    pub fn compose(&self) -> Option<&ComposeOptions> {
        self.task.container.compose.as_deref()
    }

    /// Returns the name that Swarm gives a service of a stack file, such as `shop_web`.
    #[must_use]
    pub fn swarm_name(&self) -> Option<String> {
        let stack = crate::stack_of(&self.labels)?;
        let key = self.compose()?.container_prefix.strip_prefix(stack)?.strip_prefix('-')?;
        Some(format!("{stack}_{key}").to_ascii_lowercase()).filter(|name| is_resolvable_name(name))
    }

    /// Returns whether a replica that exits with 0 has finished its work, although the service is
    /// not a job. A service that has ports or routes is expected to keep running.
    #[must_use]
    pub fn may_complete(&self) -> bool {
        let is_exposed = !self.ports.is_empty() || !self.routes.is_empty();
        self.compose().is_some() && !self.mode.is_job() && !is_exposed && self.task.restart.condition != RestartCondition::Any
    }

    /// Returns whether a task serves traffic or has finished its work.
    #[must_use]
    pub fn is_satisfied_by(&self, task: &Task) -> bool {
        task.status.is_serving() || task.status.state == TaskState::Complete && self.may_complete()
    }
}

/// Returns the template for the default host name of a Compose service's containers. The result is
/// one DNS label for any slot number, or for the node ID that a global service has in its place.
#[must_use]
pub fn default_hostname(service: &str, is_global: bool) -> String {
    let prefix: String = service.chars().take(if is_global { 37 } else { 56 }).collect();
    format!("{}-{{{{.Task.Slot}}}}", prefix.trim_end_matches('-'))
}

/// Converts a name to a DNS label, as services and networks require: `My_App` becomes `my-app`.
#[must_use]
pub fn dns_label(text: &str) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
    let label: String = text.chars().take(crate::limits::MAX_NAME_LENGTH).map(plain).collect();
    label.trim_matches('-').to_owned()
}

/// Returns whether a container can be found by this name. Like Docker, this accepts more than the
/// rules for host names do, such as underscores at either end.
#[must_use]
pub fn is_resolvable_name(name: &str) -> bool {
    let is_label = |label: &str| (1..=63).contains(&label.len()) && label.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'#');
    name.len() <= 253 && name.strip_suffix('.').unwrap_or(name).split('.').all(is_label)
}

fn discard<'de, D: serde::Deserializer<'de>>(value: D) -> Result<(), D::Error> {
    serde::de::IgnoredAny::deserialize(value).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_tmpfs_options_with_valid_values_are_accepted() {
        assert!(
            ["exec", "noatime", "rshared", "uid=1000", "nr_inodes=4k", "size=10%", "mpol=bind=static:0-1"].into_iter().all(is_tmpfs_option)
        );
        assert!(!["noexec", "ro", "bind", "uid=root", "uid=1,gid=2", "mpol=any", "size=10", ""].into_iter().any(is_tmpfs_option));
    }

    #[test]
    fn the_default_hostname_is_one_label_for_any_service_name() {
        assert_eq!(default_hostname("shop-web", false), "shop-web-{{.Task.Slot}}");
        for (is_global, slot) in [(false, "100000".to_owned()), (true, "n".repeat(25))] {
            assert_eq!(default_hostname(&"a".repeat(63), is_global).replace("{{.Task.Slot}}", &slot).len(), 63);
        }
    }

    #[test]
    fn names_may_contain_any_printable_character_but_no_empty_label() {
        assert!(["order_db", "_x_", "Api.V2", "db.example.com."].into_iter().all(is_resolvable_name));
        assert!(!["", "a..b", "a b", "a\nb", "é", &"a".repeat(64)].into_iter().any(is_resolvable_name));
    }
}
