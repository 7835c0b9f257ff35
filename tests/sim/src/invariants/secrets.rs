//! Invariant: a node holds a secret or config only while it has a starting task that mounts it, and
//! discards it once the task is running. An unreachable node cannot be told to discard it, but
//! holds it only in memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::{FileContent, FileKey, NodeId, SyncUpdate, Task, TaskState};

use super::CheckResult;
use crate::event::SessionId;

/// The time within which a connected node must discard a secret or config that it no longer needs.
const DISCARD_TIMEOUT_MS: u64 = 3_000;

/// The unneeded secrets and configs on each host, with the time and session in which they were
/// first seen. A copy that was sent again counts as new.
#[derive(Default)]
pub(super) struct UnneededFiles(BTreeMap<(usize, FileKey), (u64, SessionId, Arc<FileContent>)>);

/// Returns whether a node needs a secret or config for a task that has not started yet.
pub(crate) fn needs(view: &View, node: NodeId, key: &FileKey) -> bool {
    let is_to_start = |task: &Task| task.should_run() && task.status.state >= TaskState::Assigned && task.status.state < TaskState::Running;
    let gets = |task: &Task| {
        let mounts = view.spec_of(task).into_iter().flat_map(|spec| &spec.task.container.values);
        mounts.into_iter().any(|mount| (mount.object, mount.number) == (key.object, key.number))
    };
    view.tasks_on_node(node).any(|task| is_to_start(task) && key.task.is_none_or(|own| own == task.id) && gets(task))
}

/// Checks the secrets and configs that a leader sends to a node.
pub(super) fn check_sent(node: NodeId, delivery: &SyncUpdate<FileContent>, view: &View) -> CheckResult {
    match delivery.put.iter().find(|value| !needs(view, node, &value.key)) {
        Some(value) => Err(format!("node {} was sent {}, which none of its tasks needs", node.short(), describe(&value.key))),
        None => Ok(()),
    }
}

impl UnneededFiles {
    /// Checks how long a host has held the items in `idle`, which it does not need according to the
    /// leader of `session`.
    pub(super) fn check_host(&mut self, now: u64, host: usize, session: Option<SessionId>, idle: &[Arc<FileContent>]) -> CheckResult {
        let is_idle = |value: &Arc<FileContent>| idle.iter().any(|other| Arc::ptr_eq(value, other));
        self.0.retain(|(other, _), (_, stream, value)| *other != host || (Some(*stream) == session && is_idle(value)));
        for (value, stream) in idle.iter().filter_map(|value| Some((value, session?))) {
            let (since, ..) = self.0.entry((host, value.key)).or_insert_with(|| (now, stream, Arc::clone(value)));
            if now > *since + DISCARD_TIMEOUT_MS {
                return Err(format!(
                    "host {host} still has {}, which none of its tasks has needed for {} ms",
                    describe(&value.key),
                    now - *since
                ));
            }
        }
        Ok(())
    }
}

fn describe(key: &FileKey) -> String {
    format!("version {} of {}", key.number, key.object.short())
}
