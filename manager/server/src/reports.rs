//! Queues node reports for the log. Statuses are coalesced per task, where the newest wins, and
//! batched across all sessions.
//!
//! Everything that arrived during one proposal goes into the next. A burst
//! of thousands of statuses costs only a few entries, and a single status is not delayed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use cluster_raft::ProposeError;
use cluster_state::EntryBatches;
use cluster_types::{Change, NodeId, TaskId, TaskStatus, TaskStep};
use futures::future::try_join_all;
use tokio::sync::Notify;

use crate::sessions::SessionHandle;

/// The delay before a failed proposal is retried.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// While this many nodes report at once, proposals keep a minimum interval, because each entry makes the
/// leader visit every session.
const BURST_SESSIONS: usize = 4;
const BURST_INTERVAL: Duration = Duration::from_millis(20);

/// The reports that are waiting for the next proposal.
#[derive(Default)]
pub(crate) struct ReportQueue {
    pending: Mutex<PendingReports>,
    filled: Notify,
}

#[derive(Default)]
struct PendingReports {
    /// Node changes, in order.
    nodes: Vec<Change>,
    /// The newest status of each task.
    tasks: BTreeMap<TaskId, (NodeId, TaskStatus)>,
    /// The sessions to acknowledge after the commit, each with its total status count.
    acknowledge: BTreeMap<u64, (Arc<SessionHandle>, u64)>,
}

impl ReportQueue {
    /// Queues a change to a node, or to the scale of a service.
    pub(crate) fn push_change(&self, change: Change) {
        self.lock().nodes.push(change);
        self.filled.notify_one();
    }

    /// Queues task statuses from a session. `received` is the total number that the session has
    /// received.
    pub(crate) fn push_task_statuses(&self, session: &Arc<SessionHandle>, statuses: Vec<(TaskId, TaskStatus)>, received: u64) {
        let mut pending = self.lock();
        for (task, status) in statuses {
            pending.tasks.insert(task, (session.node, status));
        }
        pending.acknowledge.insert(session.number, (Arc::clone(session), received));
        drop(pending);
        self.filled.notify_one();
    }

    /// Proposes queued reports until the future is dropped. Runs only on the leader.
    pub(crate) async fn run<T, F>(&self, propose: impl Fn(Vec<Change>) -> F)
    where
        F: Future<Output = Result<T, ProposeError>>,
    {
        loop {
            self.filled.notified().await;
            let pending = std::mem::take(&mut *self.lock());
            let (start, is_burst) = (tokio::time::Instant::now(), pending.acknowledge.len() >= BURST_SESSIONS);
            flush(&propose, pending).await;
            if is_burst {
                tokio::time::sleep_until(start + BURST_INTERVAL).await;
            }
        }
    }

    /// Discards the queued reports after leadership is lost. The agents send them again to the new
    /// leader.
    pub(crate) fn clear(&self) {
        *self.lock() = PendingReports::default();
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, PendingReports> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Proposes a batch, then acknowledges it to the sessions.
async fn flush<T, F>(propose: impl Fn(Vec<Change>) -> F, pending: PendingReports)
where
    F: Future<Output = Result<T, ProposeError>>,
{
    let mut changes = pending.nodes;
    changes.extend(pending.tasks.into_iter().map(|(task, (node, status))| Change::Task(task, TaskStep::Report(node, status))));
    let cut = EntryBatches::split(changes);
    let losers = nodes_with_dropped_reports(&cut.too_large);
    retry_until_committed(|| try_join_all(cut.entries.iter().map(|entry| propose(entry.clone())))).await;
    for (session, received) in pending.acknowledge.into_values() {
        if losers.contains(&session.node) {
            session.mark_report_dropped();
        }
        session.set_committed(received);
    }
}

/// Logs the changes that are too large for a log entry, and returns the nodes whose task statuses
/// are among them. This should never happen, because reports are truncated on arrival.
fn nodes_with_dropped_reports(too_large: &[Change]) -> BTreeSet<NodeId> {
    let node = |change: &Change| {
        tracing::error!(about = %change.key(), "dropping a node report that is too large for the log");
        if let Change::Task(_, TaskStep::Report(node, _)) = change { Some(*node) } else { None }
    };
    too_large.iter().filter_map(node).collect()
}

/// Retries a proposal until it is committed. A proposal that timed out may be applied twice, which
/// is harmless because a status never moves backward. If leadership is lost, this future is
/// dropped, the sessions end, and the agents report to the new leader.
async fn retry_until_committed<T, F>(propose: impl Fn() -> F) -> T
where
    F: Future<Output = Result<T, ProposeError>>,
{
    let mut is_told = false;
    loop {
        match propose().await {
            Ok(logged) => return logged,
            Err(error) if !is_told => tracing::warn!(%error, "failed to commit node reports; retrying"),
            Err(_) => {}
        }
        is_told = true;
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    #[tokio::test]
    async fn a_report_is_retried_until_it_is_committed() {
        let left = RefCell::new(vec![Ok(2), Ok(1), Err(ProposeError::Timeout), Err(ProposeError::Timeout)]);
        let logged = retry_until_committed(|| std::future::ready(left.borrow_mut().pop().unwrap())).await;
        assert_eq!((logged, left.into_inner().len()), (1, 1));
    }
}
