//! Tracks the progress of a node drain from successive polls, without I/O. A task counts as moved
//! once it holds no resources on the node.

use std::collections::BTreeMap;
use std::time::Duration;

use cluster_types::{Cause, NamedId, NodeId, Task, TaskState};

use super::progress::{ProgressUpdate, WaitOutcome};
use crate::format_elapsed;
use crate::{Exit, Failure, TaskView};

/// How long a drain may be blocked before the wait for it fails.
const SCHEDULING_TIMEOUT: Duration = Duration::from_secs(10);

/// The progress of a drain so far.
#[derive(Debug, Clone)]
pub struct DrainProgress {
    node: NodeId,
    hostname: String,
    /// The last reported status of each slot that had a task on the node, or `None` once it has
    /// moved.
    places: BTreeMap<String, Option<String>>,
    /// The elapsed time since which no node has been able to take any of the remaining replicas.
    blocked_since: Option<Duration>,
    /// A task that a volume keeps on the node.
    pinned: Option<Task>,
    /// A service whose task stays because its replacement waits for a dependency.
    waiting: Option<String>,
    /// Whether the caller moves the volumes of such tasks.
    moves_volumes: bool,
    /// The volumes that the cluster will hand over to their standbys.
    handovers: Vec<NamedId>,
}

impl DrainProgress {
    /// Starts tracking the drain of a node.
    pub fn new(node: NodeId, hostname: &str, moves_volumes: bool) -> Self {
        Self {
            node,
            hostname: hostname.to_owned(),
            places: BTreeMap::new(),
            blocked_since: None,
            pinned: None,
            waiting: None,
            moves_volumes,
            handovers: Vec::new(),
        }
    }

    /// Sets the volumes that the cluster will hand over to their standbys, so that their tasks can move.
    pub fn expect_handovers(&mut self, volumes: Vec<NamedId>) {
        self.handovers = volumes;
    }

    /// Records a poll of the tasks of the affected services. `stuck` maps task names to the reason
    /// why they cannot move.
    pub fn observe(&mut self, tasks: &[TaskView], stuck: &BTreeMap<String, String>, elapsed: Duration) -> ProgressUpdate {
        let here = |view: &&TaskView| view.task.node == Some(self.node) && view.task.holds_resources();
        let left: BTreeMap<String, String> =
            tasks.iter().filter(here).map(|view| (view.name(), self.move_status(view, tasks, stuck))).collect();
        let replicas = || tasks.iter().filter(here).filter(|view| view.task.slot > 0);
        // A replica without a replacement waits for its turn, which does not come while another one is blocked.
        let is_queued = |view: &TaskView| tasks.iter().filter(|other| same_slot(other, view) && other.task.should_run()).eq([view]);
        let has_blocked =
            |view: &TaskView| replicas().any(|other| other.task.service == view.task.service && obstacle(other, tasks).is_some());
        let is_stuck = |view: &TaskView| obstacle(view, tasks).is_some() || is_queued(view) && has_blocked(view);
        let is_blocked = replicas().next().is_some() && replicas().all(is_stuck);
        self.blocked_since = is_blocked.then(|| self.blocked_since.unwrap_or(elapsed));
        self.pinned = replicas().find(|view| matches!(obstacle(view, tasks), Some(Cause::Volume(_)))).map(|view| view.task.clone());
        let waits = |other: &TaskView| other.task.should_run() && matches!(other.task.status.cause(), Some(Cause::Dependency(_)));
        let waiting = replicas().find(|view| tasks.iter().any(|other| same_slot(other, view) && waits(other)));
        self.waiting = waiting.map(|view| view.service_name.clone());
        let mut lines = Vec::new();
        for (place, how) in &left {
            let before = self.places.insert(place.clone(), Some(how.clone()));
            if before.as_ref() != Some(&Some(how.clone())) {
                lines.push(format!("{place}: {how}"));
            }
        }
        for (place, how) in self.places.iter_mut().filter(|(place, _)| !left.contains_key(*place)) {
            if how.take().is_some() {
                lines.push(format!("{place}: {}", final_status(place, tasks)));
            }
        }
        let (goal, left) = (self.places.len() as u64, left.len() as u64);
        let now = self.remaining().into_iter().next().unwrap_or_default();
        let verdict = if left == 0 {
            WaitOutcome::Finished(self.success_message(goal, elapsed), Some(self.undo_hint()))
        } else {
            WaitOutcome::InProgress
        };
        ProgressUpdate { running: goal - left, goal, unit: "moved", lines, now, verdict, ..ProgressUpdate::default() }
    }

    /// Returns whether waiting is useless, because only tasks that cannot move remain.
    pub fn is_blocked(&self, elapsed: Duration) -> bool {
        self.blocked_since.is_some_and(|since| elapsed.saturating_sub(since) >= SCHEDULING_TIMEOUT)
    }

    /// Returns a task whose volumes the caller must move now.
    pub fn pinned_task(&self) -> Option<&Task> {
        self.pinned.as_ref().filter(|_| self.moves_volumes)
    }

    /// Returns the timeout error, which lists the remaining tasks.
    pub fn timeout_failure(&self, elapsed: Duration) -> Failure {
        let left = self.remaining();
        let tasks = if left.len() == 1 { "1 task".to_owned() } else { format!("{} tasks", left.len()) };
        let failure =
            Failure::new("E0307", format!("{} still has {tasks} after {}", self.hostname, format_elapsed(elapsed))).exit(Exit::Timeout);
        let next = match (&self.pinned, self.blocked_since) {
            (Some(_), _) => "move the volumes, with a short stop: cluster node drain --move-volumes",
            (None, Some(_)) => "make room on another node, then keep waiting: cluster node drain",
            (None, None) => "keep waiting: cluster node drain",
        };
        let flag = if self.moves_volumes && self.pinned.is_none() { " --move-volumes" } else { "" };
        let advice =
            self.waiting.iter().map(|name| format!("find out whether the wait of {name} will end, and what to do: cluster why {name}"));
        left.into_iter()
            .fold(advice.fold(failure, Failure::fix), Failure::cause)
            .fix(format!("{next}{flag} {0}     or cancel the drain: cluster node update --availability active {0}", self.hostname))
            .note("The drain continues in the background, and no new tasks are scheduled on the node.")
    }

    fn remaining(&self) -> Vec<String> {
        self.places.iter().filter_map(|(place, how)| Some(format!("{place}: {}", how.as_ref()?))).collect()
    }

    fn success_message(&self, moved: u64, elapsed: Duration) -> String {
        let tasks = if moved == 1 { "1 task has".to_owned() } else { format!("{moved} tasks have") };
        format!("{} is drained after {}: {tasks} left it", self.hostname, format_elapsed(elapsed))
    }

    fn undo_hint(&self) -> String {
        format!("to schedule tasks on it again: cluster node update --availability active {}", self.hostname)
    }

    /// Describes the progress of moving one task off the node.
    fn move_status(&self, view: &TaskView, tasks: &[TaskView], stuck: &BTreeMap<String, String>) -> String {
        let other = |other: &&TaskView| other.task.should_run() && other.task.node != Some(self.node) && same_slot(other, view);
        let successor = tasks.iter().filter(other).max_by_key(|other| other.task.id);
        if view.task.volumes.iter().any(|id| self.handovers.contains(id)) {
            return "waiting for the handover to the standby of its volumes".to_owned();
        }
        if self.moves_volumes && matches!(obstacle(view, tasks), Some(Cause::Volume(_))) {
            return "waiting for its volumes to move".to_owned();
        }
        if let Some(reason) = stuck.get(&view.name()) {
            return format!("cannot move: {}", reason.lines().collect::<Vec<_>>().join("; "));
        }
        match successor {
            _ if view.task.slot == 0 && view.task.should_run() => "stops after the other tasks have left".to_owned(),
            _ if view.task.slot == 0 => "stopping (global services are not moved)".to_owned(),
            None if view.task.should_run() => "waiting for its turn".to_owned(),
            None => "stopping".to_owned(),
            Some(next) if next.task.status.state <= TaskState::Pending => match next.error() {
                error if error.is_empty() => "its replacement is waiting for a node".to_owned(),
                error => format!("cannot move: {}", error.lines().collect::<Vec<_>>().join("; ")),
            },
            Some(next) if next.task.status.is_serving() && view.task.should_run() => {
                format!("-> {}: running, but not ready for traffic yet", next.node_hostname)
            }
            Some(next) if next.task.status.is_serving() => format!("-> {}: stopping the old task", next.node_hostname),
            Some(next) => format!("-> {}: {}", next.node_hostname, next.task.status.state),
        }
    }
}

/// Returns why no node can take the replacement of a task that still serves.
fn obstacle(view: &TaskView, tasks: &[TaskView]) -> Option<Cause> {
    let replacement = tasks.iter().find(|other| same_slot(other, view) && other.task.unschedulable_reason().is_some())?;
    replacement.task.status.cause().filter(|cause| view.task.should_run() && !cause.is_wait())
}

/// Returns whether two tasks belong to the same slot of the same service.
fn same_slot(one: &TaskView, other: &TaskView) -> bool {
    (one.task.service, one.task.slot) == (other.task.service, other.task.slot)
}

/// Describes where a slot's task runs after it has left the node.
fn final_status(place: &str, tasks: &[TaskView]) -> String {
    let there = tasks.iter().filter(|view| view.name() == place && view.task.holds_resources()).max_by_key(|view| view.task.id);
    there.map_or_else(|| "stopped".to_owned(), |view| format!("moved to {}", view.node_hostname))
}
