//! The state of a task that is kept between steps. Part of it is persisted and survives a restart
//! of the agent.

use std::time::Duration;

use cluster_types::{Cause, TaskState, TaskStatus, Timestamp};
use serde::{Deserialize, Serialize};

use crate::probe::ProbeState;
use crate::{Action, Outcome};

/// The delay after the first attempt that made no progress. It doubles up to [`MAX_BACKOFF`].
const INITIAL_BACKOFF: Duration = Duration::from_millis(250);
/// The maximum delay between two attempts.
const MAX_BACKOFF: Duration = Duration::from_secs(60);
/// The interval at which a stop is repeated, because the runtime's grace timer may have been lost
/// when a previous agent exited.
const STOP_RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// The state of a task that is kept between steps.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskMemory {
    /// The most recently reported status.
    pub status: TaskStatus,
    /// Whether the running container was asked to stop. If so, its exit is not a failure.
    pub stop_asked: bool,
    /// Whether the host has rebooted since the container was started, which killed its processes.
    /// The agent sets this when it loads the memory.
    #[serde(default)]
    pub rebooted: bool,
    /// The last action attempted since the task made progress. It is not persisted, so a restarted
    /// agent retries immediately.
    #[serde(skip)]
    pub(crate) attempt: Option<Attempt>,
    /// The state of the container's probes. It is not persisted, so a restarted agent probes
    /// immediately.
    #[serde(skip)]
    pub(crate) probing: ProbeState,
    /// The container's last lines of output, which are added to the status if the task fails. The
    /// agent sets this before the step that observes the exit.
    #[serde(skip)]
    pub last_lines: Option<String>,
    /// Whether the host's disk is full, which then counts as the cause if the task fails. The agent
    /// sets this together with `last_lines`.
    #[serde(skip)]
    pub is_disk_full: bool,
}

/// Consecutive attempts of one action that made no progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Attempt {
    pub(crate) action: Action,
    pub(crate) count: u32,
    /// The earliest time of the next attempt.
    pub(crate) not_before: Timestamp,
}

impl Default for TaskMemory {
    fn default() -> Self {
        let status = TaskStatus { state: TaskState::Assigned, ..TaskStatus::default() };
        Self {
            status,
            stop_asked: false,
            rebooted: false,
            attempt: None,
            probing: ProbeState::default(),
            last_lines: None,
            is_disk_full: false,
        }
    }
}

impl TaskMemory {
    /// Records the outcome of an action. A failed prepare or start ends the task, and the managers
    /// decide whether to replace it. A failed stop or removal is retried with exponential backoff.
    pub fn record(&mut self, action: Action, outcome: Outcome, now: Timestamp) {
        let count = match self.attempt {
            Some(attempt) if attempt.action == action => attempt.count.saturating_add(1),
            Some(_) | None => 1,
        };
        let pause = if action == Action::Stop && outcome == Outcome::Done { STOP_RETRY_INTERVAL } else { backoff(count) };
        if (action, &outcome) == (Action::CreateVolumes, &Outcome::Done) {
            // This status makes the leader ask for the new directories.
            self.advance(TaskState::Starting, "starting", now);
        }
        self.attempt = Some(Attempt { action, count, not_before: now.plus(pause) });
        match outcome {
            _ if matches!(action, Action::Stop | Action::Remove) => {}
            Outcome::Rejected(cause, error) => self.end(TaskState::Rejected, "rejected", Some((Some(cause), error)), now),
            Outcome::Failed(cause, error) => self.end(TaskState::Failed, "failed to start", Some((Some(cause), error)), now),
            Outcome::Done => {}
        }
    }

    /// Advances the status to `state`. Does nothing if the task has already reached or passed that
    /// state.
    pub(crate) fn advance(&mut self, state: TaskState, message: &str, at: Timestamp) {
        if self.status.state < state {
            self.status.state = state;
            self.status.at = at;
            message.clone_into(&mut self.status.message);
            self.attempt = None;
        }
    }

    /// Moves the task to a terminal state, unless it is already in one.
    pub(crate) fn end(&mut self, state: TaskState, message: &str, error: Option<(Option<Cause>, String)>, at: Timestamp) {
        if !self.status.state.is_terminal() {
            self.advance(state, message, at);
            (self.status.cause, self.status.error) = error.map(|(cause, text)| (cause, Some(text))).unwrap_or_default();
            if self.is_disk_full && self.status.error.is_some() && !self.status.cause.as_ref().is_some_and(Cause::is_host_fault) {
                self.status.error = Some(format!("{}; the host's disk is full", self.status.reason_without_output()));
                self.status.cause = Some(Cause::DiskFull);
            }
            let lines = self.last_lines.take().filter(|_| state == TaskState::Failed);
            self.status.output = lines.or_else(|| self.status.output.take());
            if let Some(container) = &mut self.status.container {
                container.pid = None;
            }
        }
    }
}

fn backoff(count: u32) -> Duration {
    INITIAL_BACKOFF.saturating_mul(1 << count.saturating_sub(1).min(16)).min(MAX_BACKOFF)
}
