//! Classifies the slots of a job's run by their current state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_types::{JobStatus, Node, ONE_OFF_LABEL, Service, Task, TaskState};

use crate::base::draft::Draft;
use crate::base::slots::{Slot, SlotKey};
use crate::base::{constraint, stop_timeout};
use crate::services::restart;

/// The states of the slots that are not yet recorded in the job status.
#[derive(Debug, Default)]
pub(super) struct JobSlotStates {
    /// Slots whose task completed.
    pub(super) completed: BTreeSet<SlotKey>,
    /// Slots whose task failed permanently.
    pub(super) failed: BTreeSet<SlotKey>,
    /// Slots with a task that has yet to complete.
    pub(super) busy: BTreeSet<SlotKey>,
    /// Whether a task of the run has executed its command.
    pub(super) has_started: bool,
    /// Slots with a stopping task that may still be running.
    lingering: BTreeSet<SlotKey>,
    /// The failure count of each slot's latest task.
    failures: BTreeMap<SlotKey, u32>,
}

impl JobSlotStates {
    /// Classifies the slots. Call this after the `restart` step, so that a failed task without a
    /// replacement has failed permanently.
    pub(super) fn of(draft: &mut Draft<'_>, service: &Service, status: &JobStatus) -> Self {
        let mut survey = Self::default();
        let slots = draft.slots(service.id);
        for slot in slots.iter() {
            survey.add(draft, service, status, slot);
        }
        survey
    }

    /// Returns the number of slots with a task that is running or about to run.
    pub(super) fn active_count(&self) -> u64 {
        count(self.busy.union(&self.lingering))
    }

    /// Returns whether any slot has finished.
    pub(super) fn has_ended(&self) -> bool {
        !self.completed.is_empty() || !self.failed.is_empty()
    }

    /// Returns whether a slot needs no new task, because it has one or has finished.
    pub(super) fn is_occupied(&self, place: SlotKey) -> bool {
        [&self.completed, &self.failed, &self.busy, &self.lingering].iter().any(|places| places.contains(&place))
    }

    /// Returns the number of consecutive failures that a new task in this slot inherits.
    pub(super) fn failures(&self, place: SlotKey) -> u32 {
        self.failures.get(&place).copied().unwrap_or(0)
    }

    fn add(&mut self, draft: &mut Draft<'_>, service: &Service, status: &JobStatus, slot: Slot<'_>) {
        let place = slot.key();
        let told = slot.0.iter().filter(|task| !task.should_run());
        if let Some(limit) = told.filter_map(|task| stop_timeout::stop_deadline(draft, task)).min() {
            draft.wake(limit, service.id);
            self.lingering.insert(place);
        }
        let of_run = |task: &&Arc<Task>| task.iteration == status.iteration;
        self.has_started |= slot.0.iter().filter(of_run).any(|task| task.has_started());
        if let Some(newest) = slot.0.iter().rfind(of_run) {
            self.failures.insert(place, newest.failures);
        }
        if status.settled.contains(place.slot) {
            return;
        }
        let Some(last) = slot.wanted().rfind(of_run) else {
            // A one-off command runs at most once, whatever has stopped it.
            let may_have_run = |task: &Arc<Task>| task.life.ran.is_some() || task.status.state == TaskState::Starting;
            if service.spec.labels.contains_key(ONE_OFF_LABEL) && slot.0.iter().filter(of_run).any(may_have_run) {
                self.failed.insert(place);
            }
            return;
        };
        if slot.wanted().filter(of_run).any(|task| task.status.state == TaskState::Complete) {
            self.completed.insert(place);
        } else if !last.status.state.is_terminal() || restart::waits_until(service, last, draft.now).is_some() {
            self.busy.insert(place);
        } else if can_run_task(draft, service, place) {
            self.failed.insert(place);
        }
    }
}

/// Returns whether a slot could get another task now. If the slot's node is unavailable, its
/// failure does not count as permanent, because the task may be retried when the node returns.
fn can_run_task(draft: &Draft<'_>, service: &Service, place: SlotKey) -> bool {
    let takes = |node: &Arc<Node>| node.is_schedulable() && constraint::is_eligible(node, &service.spec.task.placement);
    place.node.is_none_or(|node| draft.node(node).is_some_and(takes))
}

pub(super) fn count<T>(places: impl Iterator<Item = T>) -> u64 {
    u64::try_from(places.count()).unwrap_or(u64::MAX)
}
