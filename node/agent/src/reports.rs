//! The queue of task statuses to report to the managers. It keeps only the latest status of each
//! task, until that status is committed to the managers' log.
//!
//! The worker adds statuses. The session takes them in batches and records how many were committed.
//! Statuses that a session left unacknowledged are resent in the next session.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cluster_types::{HealthState, TaskHealth, TaskId, TaskState, TaskStatus};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

/// The maximum length of a status's message or error text. It keeps a report of 200 statuses below
/// the maximum gRPC message size.
const MAX_TEXT_BYTES: usize = 1024;
/// The limit on the total text in one batch. Without it, the output of probes and failed containers
/// could make a batch exceed the maximum gRPC message size.
const MAX_BATCH_TEXT_BYTES: usize = 512 * 1024;

/// The minimum time between two messages, so that statuses that change together are batched. When
/// the queue has been idle, a status is sent immediately.
const BATCH_DELAY: Duration = Duration::from_millis(5);
/// How much longer a `Running` status is held back for each other task that is still starting, up
/// to `MAX_BATCH_DELAY`. Batching these statuses matters, because each report makes the managers
/// run a pass over the service and send every node a network view update.
const BATCH_DELAY_PER_STARTING_TASK: Duration = Duration::from_millis(20);
/// How long the report of a transient state is held back. Usually the task has reached its next
/// state by then, which saves an entry in the managers' log.
const TRANSIENT_STATE_DELAY: Duration = Duration::from_millis(250);
/// The maximum delay caused by tasks that are still starting.
const MAX_BATCH_DELAY: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct ReportQueue {
    inner: Mutex<Inner>,
    changed: Notify,
    /// The number of running statuses committed to the managers' log, for benchmarks.
    running_committed: AtomicU64,
}

#[derive(Debug, Default)]
struct Inner {
    waiting: BTreeMap<TaskId, TaskStatus>,
    /// The tasks whose latest state is transient.
    under_way: BTreeSet<TaskId>,
    /// The time at which the waiting statuses must be sent.
    due: Option<Instant>,
    /// The time at which the last batch was taken.
    taken: Option<Instant>,
    /// The statuses sent in this session and not yet acknowledged, oldest first.
    sent: VecDeque<(TaskId, TaskStatus)>,
    /// The number of statuses acknowledged in this session.
    committed: u64,
    /// Whether running tasks are reported as not ready, because the host is shutting down.
    is_withdrawn: bool,
}

impl ReportQueue {
    /// Queues a task's latest status.
    pub(crate) fn put(&self, task: TaskId, status: &TaskStatus) {
        let mut status = status.clone();
        truncate_text(&mut status.message);
        status.error.as_mut().map(truncate_text);
        let mut inner = self.lock();
        if inner.is_withdrawn && status.state == TaskState::Running {
            let state = status.health.as_ref().map_or(HealthState::Healthy, |health| health.state);
            status.health = Some(TaskHealth { state, ready: false, output: "the host is shutting down".to_owned() });
        }
        let due = if is_transient(status.state) {
            inner.under_way.insert(task);
            Instant::now() + inner.startup_delay().max(TRANSIENT_STATE_DELAY)
        } else {
            inner.under_way.remove(&task);
            inner.next_send_time(BATCH_DELAY + if status.state == TaskState::Running { inner.startup_delay() } else { Duration::ZERO })
        };
        inner.schedule_by(due);
        inner.waiting.insert(task, status);
        drop(inner);
        self.changed.notify_one();
    }

    /// Reports every running task as not ready from now on, which removes it from load balancing.
    pub(crate) fn withdraw(&self) {
        self.lock().is_withdrawn = true;
    }

    /// Drops the queued status of an unassigned task.
    pub(crate) fn forget(&self, task: TaskId) {
        let mut inner = self.lock();
        inner.waiting.remove(&task);
        inner.under_way.remove(&task);
    }

    /// Waits until a batch is due.
    pub(crate) async fn ready(&self) {
        loop {
            let due = self.lock().due;
            let Some(due) = due else {
                self.changed.notified().await;
                continue;
            };
            tokio::select! {
                () = sleep_until(due) => return,
                () = self.changed.notified() => {}
            }
        }
    }

    /// Takes up to `most` statuses to send now.
    pub(crate) fn take(&self, most: usize) -> Vec<(TaskId, TaskStatus)> {
        let mut inner = self.lock();
        let (mut batch, mut text) = (Vec::new(), 0);
        while batch.len() < most
            && text < MAX_BATCH_TEXT_BYTES
            && let Some(next) = inner.waiting.pop_first()
        {
            text += text_len(&next.1);
            batch.push(next);
        }
        inner.taken = Some(Instant::now());
        inner.sent.extend(batch.iter().cloned());
        if inner.waiting.is_empty() {
            inner.due = None;
        }
        batch
    }

    /// Records that the first `count` statuses of this session are committed to the managers' log.
    pub(crate) fn committed(&self, count: u64) {
        let mut inner = self.lock();
        while inner.committed < count
            && let Some((_, status)) = inner.sent.pop_front()
        {
            inner.committed += 1;
            if status.state == TaskState::Running {
                self.running_committed.fetch_add(1, Ordering::Relaxed);
            }
        }
    }

    /// Starts a new session. Unacknowledged statuses of the previous session are queued again,
    /// unless a newer status is waiting.
    pub(crate) fn restart(&self) {
        let mut inner = self.lock();
        inner.committed = 0;
        // Iterate from newest to oldest, so that the newer status wins if a task has two
        // unacknowledged ones.
        while let Some((task, status)) = inner.sent.pop_back() {
            inner.waiting.entry(task).or_insert(status);
            let due = inner.next_send_time(BATCH_DELAY);
            inner.schedule_by(due);
        }
        drop(inner);
        self.changed.notify_one();
    }

    /// Returns the total number of running statuses that the managers have committed.
    pub(crate) fn running_committed(&self) -> u64 {
        self.running_committed.load(Ordering::Relaxed)
    }

    /// Returns whether all statuses have been acknowledged.
    pub(crate) fn is_settled(&self) -> bool {
        let inner = self.lock();
        inner.waiting.is_empty() && inner.sent.is_empty()
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        // No code panics while holding the lock.
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Inner {
    /// Returns how long to hold back a status, so that it can be batched with the statuses of the
    /// tasks that are still starting.
    fn startup_delay(&self) -> Duration {
        BATCH_DELAY_PER_STARTING_TASK.saturating_mul(u32::try_from(self.under_way.len()).unwrap_or(u32::MAX)).min(MAX_BATCH_DELAY)
    }

    fn schedule_by(&mut self, latest: Instant) {
        self.due = Some(self.due.map_or(latest, |due| due.min(latest)));
    }

    /// Returns the earliest time to send: now, or `gather` after the last batch if that is later.
    fn next_send_time(&self, gather: Duration) -> Instant {
        let now = Instant::now();
        self.taken.map_or(now, |taken| now.max(taken + gather))
    }
}

/// Returns whether a task leaves this state on its own. Reporting such a state is not urgent,
/// because the managers do not wait for it.
fn is_transient(state: TaskState) -> bool {
    matches!(state, TaskState::Assigned | TaskState::Accepted | TaskState::Preparing | TaskState::Starting)
}

/// Returns the total length of a status's text fields in bytes.
fn text_len(status: &TaskStatus) -> usize {
    let health = status.health.as_ref().map_or(0, |health| health.output.len());
    let others = [&status.error, &status.output].into_iter().flatten().map(String::len).sum::<usize>();
    status.message.len() + health + others
}

fn truncate_text(text: &mut String) {
    if text.len() > MAX_TEXT_BYTES {
        text.truncate(text.floor_char_boundary(MAX_TEXT_BYTES));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(state: TaskState) -> TaskStatus {
        TaskStatus { state, ..TaskStatus::default() }
    }

    fn states(batch: &[(TaskId, TaskStatus)]) -> Vec<(u128, TaskState)> {
        batch.iter().map(|(task, status)| (task.bits(), status.state)).collect()
    }

    #[test]
    fn the_newest_status_wins_and_unconfirmed_ones_are_sent_again() {
        let reports = ReportQueue::default();
        let (first, second) = (TaskId::from_bits(1), TaskId::from_bits(2));
        reports.put(first, &status(TaskState::Preparing));
        reports.put(first, &status(TaskState::Starting));
        reports.put(second, &status(TaskState::Running));
        assert_eq!(states(&reports.take(9)), [(1, TaskState::Starting), (2, TaskState::Running)]);
        reports.put(first, &status(TaskState::Running));
        assert_eq!(states(&reports.take(9)), [(1, TaskState::Running)]);
        // The first of three statuses is acknowledged, then the session ends.
        reports.committed(1);
        reports.restart();
        assert_eq!(states(&reports.take(9)), [(1, TaskState::Running), (2, TaskState::Running)]);
        reports.committed(2);
        assert!(reports.is_settled() && reports.running_committed() == 2);
    }

    #[test]
    fn a_session_restart_never_resends_a_superseded_status() {
        let reports = ReportQueue::default();
        let task = TaskId::from_bits(1);
        for state in [TaskState::Starting, TaskState::Running] {
            reports.put(task, &status(state));
            reports.take(1);
        }
        reports.put(task, &status(TaskState::Failed));
        reports.restart();
        assert_eq!(states(&reports.take(9)), [(1, TaskState::Failed)]);
    }

    #[test]
    fn a_status_is_sent_at_once_when_idle_and_batched_after_a_message() {
        let reports = ReportQueue::default();
        reports.put(TaskId::from_bits(1), &status(TaskState::Running));
        assert!(reports.lock().due.unwrap() <= Instant::now(), "nothing was sent before it");
        let before = Instant::now();
        assert_eq!(reports.take(9).len(), 1);
        reports.put(TaskId::from_bits(2), &status(TaskState::Running));
        reports.put(TaskId::from_bits(3), &status(TaskState::Failed));
        assert!(reports.lock().due.unwrap() >= before + BATCH_DELAY, "both statuses are batched");
        assert_eq!(reports.take(9).len(), 2);
        assert_eq!(reports.lock().due, None);
    }

    #[test]
    fn a_running_status_waits_for_starting_tasks_and_a_failure_does_not() {
        let waited = |others: u128, state| {
            let reports = ReportQueue::default();
            (0..=others).for_each(|task| reports.put(TaskId::from_bits(task), &status(TaskState::Starting)));
            reports.take(usize::MAX);
            // The time is far in the future so that the duration of the test does not matter.
            let taken = Instant::now() + Duration::from_secs(3_600);
            reports.lock().taken = Some(taken);
            reports.put(TaskId::from_bits(0), &status(state));
            reports.lock().due.unwrap() - taken
        };
        assert_eq!(
            [0, 10, 1_000].map(|others| waited(others, TaskState::Running) - BATCH_DELAY),
            [Duration::ZERO, BATCH_DELAY_PER_STARTING_TASK * 10, MAX_BATCH_DELAY]
        );
        assert_eq!(waited(1_000, TaskState::Failed), BATCH_DELAY);
    }

    #[test]
    fn a_manager_cannot_acknowledge_reports_that_were_not_sent() {
        let reports = ReportQueue::default();
        reports.committed(u64::MAX);
        reports.put(TaskId::from_bits(1), &status(TaskState::Running));
        assert_eq!(reports.take(9).len(), 1);
        assert!(!reports.is_settled());
    }

    #[test]
    fn long_errors_are_truncated_at_a_character_boundary() {
        let reports = ReportQueue::default();
        reports.put(TaskId::from_bits(1), &TaskStatus { error: Some("ü".repeat(2000)), ..status(TaskState::Failed) });
        assert_eq!(reports.take(1)[0].1.error.as_ref().unwrap().len(), MAX_TEXT_BYTES);
    }
}
