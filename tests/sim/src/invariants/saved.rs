//! Invariant: an agent acts only on state that it has saved. Every started container is recorded on
//! disk as started, so a host never starts it again after a power loss.

use cluster_types::{TaskId, TaskState};

use super::CheckResult;
use crate::host::StoredTask;

pub(super) fn check(host: usize, task: TaskId, known: Option<&StoredTask>) -> CheckResult {
    match known.map(|known| known.memory.status.state) {
        Some(state) if state >= TaskState::Starting => Ok(()),
        Some(state) => Err(format!("host {host} started task {}, which is saved as {state}", task.short())),
        None => Err(format!("host {host} started task {}, which is not saved", task.short())),
    }
}
