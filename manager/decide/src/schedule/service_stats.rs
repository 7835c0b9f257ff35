//! A service's statistics for each node: its tasks, recent failures, image presence and affinity
//! score. They are derived from the view's tasks, so every leader ranks nodes the same way.

use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::{Cause, Task, TaskState, Timestamp, Version};

use super::affinity::Affinities;
use super::node_set::NodeSet;
use crate::base::merge_join::MergeJoin;

/// How long a failure counts against a node, as in Swarm.
const FAILURE_WINDOW: Duration = Duration::from_secs(300);
/// The number of recent failures at which a node is ranked last, as in Swarm.
const FAILURE_THRESHOLD: u32 = 5;

/// A service's statistics for each node, in node set order.
#[derive(Debug, Clone)]
pub struct ServiceStats {
    /// The number of the service's tasks.
    pub(super) tasks: Vec<u32>,
    /// The number of those tasks that will soon stop, because their replacement is pending or
    /// starting.
    pub(super) leaving: Vec<u32>,
    pub(super) failures: Vec<u32>,
    /// Whether the node recently rejected a task, for example because it could not pull the image.
    pub(super) rejects: Vec<bool>,
    /// Whether the node's tasks show that it has the image. Empty if no node has it.
    pub(super) images: Vec<bool>,
    pub(super) affinities: Affinities,
}

impl ServiceStats {
    /// Returns the statistics of a service without tasks.
    #[must_use]
    pub fn none(fleet: &NodeSet) -> Self {
        let zeros = vec![0; fleet.rooms.len()];
        let rejects = vec![false; fleet.rooms.len()];
        Self {
            tasks: zeros.clone(),
            leaving: zeros.clone(),
            failures: zeros,
            rejects,
            images: Vec::new(),
            affinities: Affinities::default(),
        }
    }

    /// Computes the statistics from a service's tasks, sorted by slot. Failures of other specs do
    /// not count.
    pub(crate) fn of(fleet: &NodeSet, tasks: &[Arc<Task>], version: Version, now: Timestamp) -> Self {
        let mut stats = Self::none(fleet);
        for slot in tasks.chunk_by(|one, other| one.slot == other.slot) {
            let newest = slot.iter().filter(|task| task.slot > 0 && is_live(task)).max_by_key(|task| (task.meta.created, task.id));
            for task in slot {
                let Some(node) = task.node.and_then(|node| fleet.find(node)) else { continue };
                if task.should_run() && task.holds_resources() {
                    stats.tasks[node] += 1;
                    stats.leaving[node] += u32::from(newest.is_some_and(|newest| newest.id != task.id));
                } else if is_recent_failure(task, version, now) {
                    stats.failures[node] += 1;
                    let is_hosts_fault = task.status.cause().is_some_and(|cause| matches!(cause, Cause::DiskFull | Cause::Fenced));
                    stats.rejects[node] |= task.status.state == TaskState::Rejected || is_hosts_fault || !task.has_started();
                }
            }
        }
        stats
    }

    /// Records which nodes have the image.
    pub(super) fn load_images(&mut self, fleet: &NodeSet, view: &View, image: &str) {
        let mut with_image = view.nodes_with_image(image).map(|node| (node, ())).peekable();
        if with_image.peek().is_some() {
            let mut with_image = MergeJoin::new(with_image);
            self.images = fleet.rooms.iter().map(|room| with_image.get(&room.node.id).is_some()).collect();
        }
    }

    /// Returns whether a node must still pull the image. A node on which a task is being replaced
    /// counts as having the image, because either the image was prefetched ([`crate::services::prefetch`]) or
    /// it has not changed.
    pub(super) fn lacks_image(&self, node: usize) -> bool {
        self.leaving[node] == 0 && !self.images.get(node).is_some_and(|has| *has)
    }

    /// Returns the number of the service's tasks that stay on a node.
    pub(super) fn staying(&self, node: usize) -> u32 {
        self.tasks[node].saturating_sub(self.leaving[node])
    }

    /// Returns a node's affinity score.
    pub(super) fn affinity(&self, node: usize) -> i32 {
        self.affinities.at(node, self.tasks[node])
    }

    /// Returns a node's failure penalty, which is zero below the threshold. A node that rejected a
    /// task is penalized immediately, because it lacks something that other nodes may have.
    pub(super) fn penalty(&self, node: usize) -> u32 {
        match (self.rejects[node], self.failures[node]) {
            (true, failures) => failures.max(FAILURE_THRESHOLD),
            (false, failures) if failures < FAILURE_THRESHOLD => 0,
            (false, failures) => failures,
        }
    }
}

fn is_live(task: &Task) -> bool {
    task.should_run() && !task.status.state.is_terminal()
}

/// Returns whether a task failed recently, by the leader's clock.
fn is_recent_failure(task: &Task, version: Version, now: Timestamp) -> bool {
    matches!(task.status.state, TaskState::Failed | TaskState::Rejected)
        && task.spec_version == version
        && now.since(task.meta.updated.or_long_ago(now)) < FAILURE_WINDOW
}
