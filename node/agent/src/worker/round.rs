//! One round of the worker: step the ready tasks, save the results, report the statuses and start
//! the actions.

use std::sync::{Arc, PoisonError};

use cluster_task::{Action, blocking_volume_writer};
use cluster_types::{CheckKind, TaskId, TaskStatus, Timestamp};

use super::job::{ActionInput, JobResult};
use super::{RETRY_DELAY, Worker, task_entry};
use crate::task_store::Record;

impl Worker {
    pub(super) async fn round(&mut self) {
        let now = self.clock.now();
        while let Some(&(at, task)) = self.wakes.first()
            && at <= now
        {
            self.wakes.pop_first();
            self.ready.insert(task);
        }
        let mut round = Round::default();
        for task in std::mem::take(&mut self.ready) {
            self.step_task(task, now, &mut round);
        }
        let saved = self.commit(&round).await;
        for (task, status) in &round.statuses {
            self.reports.put(*task, status);
        }
        for (task, action) in round.actions {
            self.start_action(task, action, saved, now);
        }
        for (task, check) in round.probes {
            self.start_probe(task, check);
        }
    }

    /// Steps one task and adds its effects to the round.
    fn step_task(&mut self, task: TaskId, now: Timestamp, round: &mut Round) {
        let Some(held) = self.held.get_mut(&task) else { return };
        if let Some(wake_at) = held.wake_at {
            self.wakes.remove(&(wake_at, task));
        }
        let turn = held.advance(now);
        if turn.look {
            let listen = task_entry::may_fail(held);
            self.jobs.spawn(super::job::inspect(Arc::clone(&self.runtime), self.permits.clone(), task, listen));
        }
        if turn.remember {
            self.unsaved.push(task_entry::memory_record(held, task));
        }
        self.wakes.extend(held.wake_at.map(|at| (at, task)));
        if turn.forgotten {
            self.held.remove(&task);
            self.unsaved.push(Record::Forgotten(task));
        }
        round.statuses.extend(turn.report.map(|status| (task, status)));
        round.probes.extend(turn.probe.map(|check| (task, check)));
        round.actions.extend(turn.action.map(|action| (task, action)));
    }

    fn schedule_wake(&mut self, task: TaskId, at: Timestamp) {
        if let Some(held) = self.held.get_mut(&task) {
            held.wake_at = Some(at);
            self.wakes.insert((at, task));
        }
    }

    /// Writes the pending records and returns whether that succeeded. After an error or a panic,
    /// the records are kept for a later round.
    async fn commit(&mut self, round: &Round) -> bool {
        let records = Arc::new(std::mem::take(&mut self.unsaved));
        let Some(task_store) = self.task_store.clone().filter(|_| !records.is_empty()) else { return true };
        let durable = self.unsaved_matters || round.actions.iter().any(|(_, action)| action.needs_memory_saved());
        let written = Arc::clone(&records);
        let write = cluster_async::spawn_blocking(move || {
            task_store.lock().unwrap_or_else(PoisonError::into_inner).append(&written, durable).map_err(|error| error.to_string())
        });
        let Err(error) = write.await.unwrap_or_else(|panic| Err(panic.to_string())) else {
            self.unsaved_matters = false;
            return true;
        };
        self.unsaved = Arc::unwrap_or_clone(records);
        tracing::error!(%error, "failed to write to the task store; no containers will start until a retry succeeds");
        self.unsaved_matters = true;
        false
    }

    /// Starts an action in the background. If the round could not be written to the task store,
    /// only stops and removals proceed, because they may free space on a full disk.
    fn start_action(&mut self, task: TaskId, action: Action, saved: bool, now: Timestamp) {
        let makes = action == Action::Prepare || action.opens_volumes();
        let is_early = action.opens_volumes() && blocking_volume_writer(&self.held, task).is_some();
        let Some(held) = self.held.get_mut(&task) else { return };
        // Postpone a start in two cases. The task's secrets or configs may be missing, as they are
        // between an agent restart and the next session. Or another task that is stopping may still
        // write to one of this task's volumes.
        let values = if action.opens_volumes() { task_entry::secrets_and_configs(held, &self.values) } else { Some(Vec::new()) };
        let Some(values) = values.filter(|_| (saved || !makes) && !is_early) else {
            held.busy = None;
            return self.schedule_wake(task, now.plus(RETRY_DELAY));
        };
        tracing::debug!(%task, action = action.as_str(), "starting action");
        let assignment = held.assignment.clone();
        let (given, listen) =
            (ActionInput { config: task_entry::container_config(held, self.node), assignment, values }, task_entry::may_fail(held));
        self.jobs.spawn(super::job::run_action(Arc::clone(&self.runtime), self.permits.clone(), task, action, given, listen));
    }

    /// Records the outcome of a finished job and the container state that it observed.
    pub(super) fn handle_job_result(&mut self, finished: Result<JobResult, tokio::task::JoinError>) {
        let finished = match finished {
            Ok(finished) => finished,
            // This is unexpected, because jobs catch their own panics and are aborted only when the
            // worker stops.
            Err(error) => return tracing::error!(%error, "runtime job failed unexpectedly"),
        };
        let (now, wall) = (self.clock.now(), self.clock.wall());
        let task = finished.task;
        let Some(held) = self.held.get_mut(&task) else { return };
        (held.memory.last_lines, held.memory.is_disk_full) = (finished.last_lines, finished.is_disk_full);
        held.finish_operation(finished.acted, now);
        match finished.observed {
            Ok(observed) => {
                held.observe(observed, wall, now);
                self.ready.insert(task);
            }
            Err(error) => {
                tracing::warn!(%task, %error, "failed to inspect the container; retrying");
                held.stale = true;
                self.schedule_wake(task, now.plus(RETRY_DELAY));
            }
        }
    }
}

/// The effects collected from stepping the ready tasks.
#[derive(Default)]
pub(super) struct Round {
    statuses: Vec<(TaskId, TaskStatus)>,
    actions: Vec<(TaskId, Action)>,
    probes: Vec<(TaskId, CheckKind)>,
}
