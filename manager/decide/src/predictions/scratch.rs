//! A copy of the state on which real passes run, for previews and predictions.

use std::time::Duration;

use cluster_state::{Applied, State, View};
use cluster_types::{Change, DesiredState, Entry, EntryMode, NodeState, RequestId, Task, TaskState, TaskStep, Timestamp};

use crate::nodes::liveness::Presence;
use crate::{Dirty, pass};

/// The number of passes after which a simulation that has not converged is abandoned.
pub(crate) const MAX_ROUNDS: usize = 1_000;
/// The simulated duration of one round.
pub(crate) const TICK: Duration = Duration::from_millis(1);
/// The node timeout. It is longer than any simulation, so no node is marked down.
const GRACE: Duration = Duration::from_secs(2 * 366 * 24 * 60 * 60);
/// The seed, which affects only jitter.
const SEED: u64 = 0;

/// The copied state and its clock.
pub(crate) struct Scratch {
    state: State,
    pub(crate) now: Timestamp,
    dirty: Dirty,
}

impl Scratch {
    pub(crate) fn new(view: &View, now: Timestamp, dirty: Dirty) -> Self {
        Self { state: view.fork(), now, dirty }
    }

    pub(crate) fn view(&self) -> View {
        self.state.view()
    }

    /// Runs a pass. Returns the changes, which the caller must apply, and the time of the next timer.
    pub(crate) fn pass(&mut self) -> (Vec<Change>, Option<Timestamp>) {
        let view = self.view();
        let sessions = view.nodes().filter(|node| node.status.state == NodeState::Ready).map(|node| (node.id, self.now)).collect();
        let plan =
            pass(&view, self.now, SEED, &self.dirty, &Presence { leader_since: self.now, sessions, grace: GRACE, ..Presence::default() });
        self.dirty = plan.carry;
        (plan.changes, plan.wake_at)
    }

    pub(crate) fn apply(&mut self, changes: Vec<Change>) -> Applied {
        let index = self.state.index().0 + 1;
        let entry = Entry { request: RequestId::from_bits(u128::from(index)), at: self.now, mode: EntryMode::Each, changes };
        let applied = self.state.apply(index, &entry);
        applied.events.iter().for_each(|event| self.dirty.note(event));
        applied
    }
}

/// Returns the next status report for a task, from a node on which nothing fails.
pub(crate) fn report(view: &View, task: &Task, is_job: bool, now: Timestamp) -> Option<Change> {
    let node = view.node(task.node?).filter(|node| node.status.state == NodeState::Ready)?;
    let state = task.status.state;
    if state < TaskState::Assigned || state.is_terminal() {
        return None;
    }
    let next = match task.desired {
        DesiredState::Shutdown | DesiredState::Remove => TaskState::Shutdown,
        DesiredState::Running if state < TaskState::Running => TaskState::Running,
        DesiredState::Running if is_job => TaskState::Complete,
        DesiredState::Ready if state < TaskState::Ready => TaskState::Ready,
        DesiredState::Running | DesiredState::Ready => return None,
    };
    Some(Change::Task(task.id, TaskStep::report(node.id, next, now, "", None)))
}
