//! The agent's state for one task.
//!
//! [`TrackedTask::advance`] decides whether the container must be inspected first, and otherwise
//! what to save, report and execute. It has no side effects: the agent's worker or the simulation
//! performs the effects that it returns.

use std::sync::Arc;

use cluster_types::{CheckKind, DesiredState, ObservedContainer, TaskAssignment, TaskState, TaskStatus, Timestamp};

use crate::{Action, Outcome, ProbeResult, TaskMemory, step};

/// The state of one task on a node.
#[derive(Debug, Default)]
pub struct TrackedTask {
    /// The task's assignment, or `None` if the task is no longer assigned to this node.
    pub assignment: Option<Arc<TaskAssignment>>,
    /// The state that is kept between steps.
    pub memory: TaskMemory,
    /// The last observed state of the container, with its timestamp converted to the agent's clock.
    pub observed: ObservedContainer,
    /// The original wall-clock timestamp of `observed`, which is used to detect when the observed
    /// state changes.
    began: Timestamp,
    /// Whether the container must be inspected before the next step.
    pub stale: bool,
    /// The runtime operation that is in progress for the task.
    pub busy: Option<RuntimeOperation>,
    /// The time at which to advance the task even if no event occurs.
    pub wake_at: Option<Timestamp>,
    /// Whether `memory` has changed since it was last reported and saved.
    changed: bool,
}

/// An operation that the runtime is performing for a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RuntimeOperation {
    /// The runtime is inspecting the container.
    Inspecting,
    /// The runtime is executing an action.
    Acting(Action),
}

/// The effects that [`TrackedTask::advance`] asks its caller to perform. The default value means
/// that there is nothing to do.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct TaskEffects {
    /// Whether the container must be inspected before anything else is done.
    pub look: bool,
    /// Whether the task's memory must be saved.
    pub remember: bool,
    /// The status to report.
    pub report: Option<TaskStatus>,
    /// Whether the task is unassigned and has no container, so that it can be dropped.
    pub forgotten: bool,
    /// The action to execute. If [`Action::needs_memory_saved`] is true, the memory must be saved
    /// first.
    pub action: Option<Action>,
    /// The probe to run, concurrently with any other work.
    pub probe: Option<CheckKind>,
}

impl TrackedTask {
    /// Creates a task whose container, if it has one, has not been inspected yet.
    #[must_use]
    pub fn unobserved() -> Self {
        Self { stale: true, ..Self::default() }
    }

    /// Restores a task from a previous run of the agent. `present` is true if the task has a
    /// container.
    #[must_use]
    pub fn adopted(assignment: Option<Arc<TaskAssignment>>, memory: TaskMemory, present: bool) -> Self {
        Self { assignment, memory, stale: present, ..Self::default() }
    }

    /// Records that the host rebooted. Returns whether the task is affected because it was starting
    /// or running.
    pub fn mark_rebooted(&mut self) -> bool {
        let ran = (TaskState::Starting..=TaskState::Running).contains(&self.memory.status.state);
        self.memory.rebooted |= ran;
        ran
    }

    /// Steps the task, unless a runtime operation is in progress or the container must be inspected
    /// first.
    pub fn advance(&mut self, now: Timestamp) -> TaskEffects {
        self.wake_at = None;
        match self.busy {
            // The task is advanced again when the operation finishes.
            Some(busy) if !self.is_cancelled_while_preparing(busy) => return TaskEffects::default(),
            None if self.stale => {
                (self.busy, self.stale) = (Some(RuntimeOperation::Inspecting), false);
                return TaskEffects { look: true, ..TaskEffects::default() };
            }
            Some(_) | None => {}
        }
        let asked_before = self.memory.stop_asked;
        let next = loop {
            let next = step(self.assignment.as_deref(), &self.observed, &self.memory, now);
            self.memory = next.memory.clone();
            self.changed |= next.status.is_some();
            if next.action.is_some() || next.probe.is_some() || next.wake_at.is_none_or(|at| at > now) {
                break next;
            }
        };
        let changed = std::mem::take(&mut self.changed);
        let report = (changed && self.assignment.is_some()).then(|| self.memory.status.clone());
        let told = TaskEffects { remember: changed || self.memory.stop_asked != asked_before, report, ..TaskEffects::default() };
        if self.busy.is_some() || next.forgotten {
            return TaskEffects { forgotten: self.busy.is_none(), ..told };
        }
        (self.busy, self.wake_at) = (next.action.map(RuntimeOperation::Acting), next.wake_at);
        TaskEffects { action: next.action, probe: next.probe, ..told }
    }

    /// Records that the runtime operation has finished. `acted` is the action and its outcome, or
    /// `None` after an inspection.
    pub fn finish_operation(&mut self, acted: Option<(Action, Outcome)>, now: Timestamp) {
        self.busy = None;
        if let Some((action, outcome)) = acted {
            let before = self.memory.status.state;
            self.memory.record(action, outcome, now);
            self.changed |= self.memory.status.state != before;
        }
    }

    /// Records the observed state of the container. `now` is the agent's time and `wall` is the
    /// wall-clock time of the same instant.
    ///
    /// The observation's timestamp comes from the wall clock, which an operator can change, so it
    /// is converted to the agent's clock only once, when it first appears.
    pub fn observe(&mut self, observed: ObservedContainer, wall: Timestamp, now: Timestamp) {
        let at = if observed.at == self.began { self.observed.at } else { observed.at.shifted(wall, now) };
        self.began = observed.at;
        self.observed = ObservedContainer { at, ..observed };
    }

    /// Records the result of a probe.
    pub fn record_probe(&mut self, check: CheckKind, verdict: &ProbeResult, now: Timestamp) {
        self.changed |= self.memory.record_probe(check, verdict, now);
    }

    /// Returns whether the task was stopped or unassigned while its image is being pulled. Such a
    /// task ends immediately instead of waiting for the download.
    fn is_cancelled_while_preparing(&self, busy: RuntimeOperation) -> bool {
        let unwanted = self.assignment.as_ref().is_none_or(|assignment| assignment.desired > DesiredState::Running);
        busy == RuntimeOperation::Acting(Action::Prepare) && unwanted
    }
}

#[cfg(test)]
mod tests;
