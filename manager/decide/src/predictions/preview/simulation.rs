//! Simulates a change on a copy of the state, with nodes that follow their assignments immediately,
//! and counts the effects on one service's tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::{Change, Event, EventKind, NodeId, Object, Rejection, ServiceId, Task, TaskId, TaskState, Timestamp, UpdateState};

use crate::Dirty;
use crate::predictions::scratch::{MAX_ROUNDS, Scratch, TICK, report};

/// Wake-ups beyond this horizon, which exceeds any delay in a spec, are ignored.
const HORIZON: Duration = Duration::from_secs(366 * 24 * 60 * 60);

/// The copied state and the counts so far.
pub(super) struct Simulation {
    state: Scratch,
    service: ServiceId,
    /// The service's tasks that changed since the simulated nodes last acted.
    moving: BTreeSet<TaskId>,
    /// The tasks that existed at the start and are still wanted.
    old: BTreeMap<TaskId, NodeId>,
    pub(super) starts: BTreeMap<NodeId, u64>,
    pub(super) stops: BTreeMap<NodeId, u64>,
}

impl Simulation {
    pub(super) fn new(view: &View, now: Timestamp, service: ServiceId) -> Self {
        let live = view.tasks_of_service(service).filter(|task| task.should_run() && task.holds_resources());
        Self {
            state: Scratch::new(view, now, Dirty::default()),
            service,
            moving: view.tasks_of_service(service).map(|task| task.id).collect(),
            old: live.filter_map(|task| Some((task.id, task.node?))).collect(),
            starts: BTreeMap::new(),
            stops: BTreeMap::new(),
        }
    }

    /// Applies the user's change.
    pub(super) fn apply_change(&mut self, change: Change) -> Result<(), Rejection> {
        self.apply(vec![change]).into_iter().collect()
    }

    /// Alternates between running a pass and simulating the nodes until nothing changes. Returns
    /// whether the simulation converged.
    pub(super) fn run_to_convergence(&mut self) -> bool {
        for _ in 0..MAX_ROUNDS {
            let (changes, wake_at) = self.state.pass();
            let decided = !changes.is_empty();
            self.apply(changes);
            if self.simulate_nodes() || decided {
                self.state.now = self.state.now.plus(TICK);
                continue;
            }
            match wake_at.filter(|at| at.since(self.state.now) < HORIZON && self.is_update_progressing()) {
                Some(at) => self.state.now = at.max(self.state.now.plus(TICK)),
                None => return true,
            }
        }
        false
    }

    /// Returns whether advancing the clock would make progress, which requires a running update and
    /// no unschedulable task. An unschedulable task would block the update until it times out.
    fn is_update_progressing(&self) -> bool {
        let view = self.state.view();
        let update = view.service(self.service).and_then(|service| service.update.as_ref());
        let goes_on = update.is_some_and(|update| matches!(update.state, UpdateState::Updating | UpdateState::RollbackStarted));
        let waits = |task: &Arc<Task>| is_waiting(task) && view.with_pending_reason(task).status.error.is_some();
        goes_on && !view.tasks_of_service(self.service).any(waits)
    }

    fn apply(&mut self, changes: Vec<Change>) -> Vec<Result<(), Rejection>> {
        if changes.is_empty() {
            return Vec::new();
        }
        let applied = self.state.apply(changes);
        applied.events.iter().for_each(|event| self.count(event));
        applied.outcomes
    }

    fn count(&mut self, event: &Event) {
        let Some(task) = event.object.task() else { return };
        if task.service != self.service {
            return;
        }
        self.moving.insert(task.id);
        let before = event.before.as_ref().and_then(Object::task).map_or(TaskState::New, |before| before.status.state);
        if let Some(node) = task.node.filter(|_| before < TaskState::Assigned && task.status.state >= TaskState::Assigned) {
            *self.starts.entry(node).or_default() += 1;
        }
        let ends = !task.should_run() || event.kind == EventKind::Removed;
        if let Some(node) = ends.then(|| self.old.remove(&task.id)).flatten() {
            *self.stops.entry(node).or_default() += 1;
        }
    }

    /// Makes every ready node act on the tasks that changed. Returns whether any did.
    fn simulate_nodes(&mut self) -> bool {
        let view = self.state.view();
        let is_job = view.service(self.service).is_some_and(|service| service.spec.mode.is_job());
        let moving = std::mem::take(&mut self.moving);
        let reports: Vec<Change> = moving.iter().filter_map(|id| report(&view, view.task(*id)?, is_job, self.state.now)).collect();
        let acted = !reports.is_empty();
        self.apply(reports);
        acted
    }

    /// Returns the state of the update to the new spec.
    pub(super) fn update(&self) -> Option<UpdateState> {
        let view = self.state.view();
        let service = view.service(self.service)?;
        service.update.as_ref().filter(|update| update.target == service.spec_version).map(|update| update.state)
    }

    /// Returns the number of original tasks that remain.
    pub(super) fn kept(&self) -> u64 {
        self.old.len() as u64
    }

    /// Returns the number of pending tasks, by reason.
    pub(super) fn waits(&self) -> BTreeMap<String, u64> {
        let mut waits = BTreeMap::new();
        let view = self.state.view();
        for task in view.tasks_of_service(self.service).filter(|task| is_waiting(task)) {
            let reason = view.with_pending_reason(task).status.error.clone().unwrap_or_else(|| "waiting to be scheduled".to_owned());
            *waits.entry(reason).or_default() += 1;
        }
        waits
    }
}

fn is_waiting(task: &Task) -> bool {
    task.should_run() && task.status.state < TaskState::Assigned
}
