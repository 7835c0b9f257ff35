//! The settings specific to standalone containers, which belong to no task. The agent does not
//! manage these containers, and they can be restarted with their writable layer intact.

use std::collections::BTreeMap;

use cluster_types::{CgroupOptions, JoinedNamespaces};
use serde::{Deserialize, Serialize};

/// The empty file that programs check to detect that they run in Docker.
pub(crate) const DOCKERENV_PATH: &str = "/.dockerenv";

/// The additional settings of a standalone container. Zero and empty values select the defaults.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StandaloneOptions {
    /// Whether the writable layer must survive a power loss.
    pub is_lasting: bool,
    /// The size of `/dev/shm` in bytes.
    pub shm_size: u64,
    /// The targets of the tmpfs mounts that allow executing files.
    pub executable: Vec<String>,
    /// The relative CPU weight. The default is 1024.
    pub cpu_shares: u64,
    /// The CPUs that the container may use, such as `0-2,5`.
    pub cpus: String,
    /// The memory+swap limit in bytes, or -1 for unlimited.
    pub memory_and_swap: i64,
    /// The soft memory limit in bytes, which applies under memory pressure.
    pub memory_reservation: u64,
    /// The `oom_score_adj`, from -1000 to 1000.
    pub oom_score: i32,
    /// The options of each tmpfs other than its size and mode, by target.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub tmpfs: BTreeMap<String, Vec<String>>,
    /// Further settings of the container's cgroup.
    #[serde(skip_serializing_if = "CgroupOptions::is_default")]
    pub cgroup: CgroupOptions,
    /// The namespaces of another container that this one joins. `service` is the ID of that container.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub joins: Option<JoinedNamespaces>,
}

/// Returns the 64-digit ID under which Docker clients see a container, whether it is a task's or
/// standalone.
#[must_use]
pub fn container_id(task: cluster_types::TaskId) -> String {
    hex_id(task.bits())
}

/// Returns an ID in Docker's format.
#[must_use]
pub fn hex_id(bits: u128) -> String {
    format!("{:x}", <sha2::Sha256 as sha2::Digest>::digest(bits.to_be_bytes()))
}
