//! What a container that belongs to no task has beyond one that does. No agent hears of it, and it may be started again with the files that it wrote.

use serde::{Deserialize, Serialize};

/// The empty file by which programs know that docker runs them.
pub(crate) const DOCKER_MARK: &str = "/.dockerenv";

/// See the module. Zero and empty are the usual.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Standalone {
    /// What it writes outside its mounts is to outlive a loss of power.
    pub is_lasting: bool,
    /// Bytes of `/dev/shm`.
    pub shm_size: u64,
    /// Those of its file systems in memory from which programs may be run, by their targets.
    pub executable: Vec<String>,
    /// Its weight when processors are short; others have 1024.
    pub cpu_shares: u64,
    /// The processors that it may use: `0-2,5`.
    pub cpus: String,
    /// Bytes of memory and swap together; -1 is no limit.
    pub memory_and_swap: i64,
    /// Bytes that it is left when memory is short.
    pub memory_reservation: u64,
    /// How readily the kernel ends it when memory runs out: -1000 to 1000.
    pub oom_score: i32,
}
