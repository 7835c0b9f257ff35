//! Containers of one host that belong to no service.

use cluster_types::TaskId;
use sha2::{Digest as _, Sha256};

/// The 64 digits by which docker's clients know a container, be it a task's or a plain one.
#[must_use]
pub fn container_id(task: TaskId) -> String {
    format!("{:x}", Sha256::digest(task.bits().to_be_bytes()))
}
