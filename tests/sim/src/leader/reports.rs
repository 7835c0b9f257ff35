//! Models how the leader writes status reports to the log. It keeps the latest status of each task
//! and batches all sessions together.

use std::collections::{BTreeMap, BTreeSet};

use cluster_state::EntryBatches;
use cluster_types::{Change, Entry, EntryMode, NodeId, TaskId, TaskState, TaskStatus, TaskStep};

use super::WaiterKind;
use crate::context::Context;
use crate::event::{Event, SessionId};
use crate::fault::Class;
use crate::link::ManagerItem;
use crate::manager::Manager;

/// The reports that have not been committed yet.
#[derive(Default)]
pub(super) struct Reports {
    nodes: Vec<Change>,
    tasks: BTreeMap<TaskId, (NodeId, TaskStatus)>,
    /// The number of statuses to acknowledge to each session once they are committed.
    acknowledge: BTreeMap<SessionId, u64>,
    /// The proposal that is in flight or must be retried.
    under_way: Option<PendingProposal>,
    is_scheduled: bool,
    /// The most recent status of a task that had not started yet. See [`Reports::take_stale`].
    delayed: Option<(TaskId, NodeId, TaskStatus)>,
}

/// The proposed changes, and the acknowledgments to send afterwards.
struct PendingProposal {
    changes: Vec<Change>,
    entries: BTreeSet<u64>,
    acknowledge: BTreeMap<SessionId, u64>,
}

/// The delay before retrying a proposal that timed out.
const RETRY_DELAY_MS: u64 = 250;

impl Reports {
    pub(super) fn len(&self) -> usize {
        self.nodes.len() + self.tasks.len() + self.acknowledge.len() + usize::from(self.under_way.is_some())
    }

    /// Models a closed session whose last report is handled after those of the next session. It
    /// returns an earlier status of a task that the queued statuses advance, which the state must
    /// reject.
    fn take_stale(&mut self) -> Option<Change> {
        let overtaken = self
            .delayed
            .take_if(|(task, node, earlier)| self.tasks.get(task).is_some_and(|(from, later)| from == node && later.state > earlier.state));
        if let Some((task, (node, status))) = self.tasks.iter().find(|(_, (_, status))| status.state < TaskState::Running) {
            self.delayed = Some((*task, *node, status.clone()));
        }
        overtaken.map(|(task, node, status)| Change::Task(task, TaskStep::Report(node, status)))
    }
}

impl Manager {
    /// Queues a change to a node.
    pub(super) fn report_node(&mut self, change: Change, context: &mut Context) {
        if let Some(leader) = &mut self.leader {
            leader.reports.nodes.push(change);
        }
        self.schedule_flush(context);
    }

    /// Queues a session's task statuses. `received` is the session's total so far.
    pub(super) fn report_tasks(
        &mut self,
        from: (SessionId, NodeId),
        statuses: Vec<(TaskId, TaskStatus)>,
        received: u64,
        context: &mut Context,
    ) {
        if let Some(leader) = &mut self.leader {
            leader.reports.tasks.extend(statuses.into_iter().map(|(task, status)| (task, (from.1, status))));
            leader.reports.acknowledge.insert(from.0, received);
        }
        self.schedule_flush(context);
    }

    fn schedule_flush(&mut self, context: &mut Context) {
        let Some(leader) = &mut self.leader else { return };
        let reports = &mut leader.reports;
        let waits = !reports.nodes.is_empty() || !reports.acknowledge.is_empty();
        if waits && reports.under_way.is_none() && !reports.is_scheduled {
            reports.is_scheduled = true;
            context.after_random(0..=2, Event::Flush { manager: self.id, life: self.life, lead: leader.number });
        }
    }

    /// Proposes the queued reports, or retries a proposal that timed out.
    pub(crate) fn flush(&mut self, lead: u64, context: &mut Context) {
        let now = self.now(context);
        let Some(leader) = self.leader.as_mut().filter(|leader| leader.number == lead) else { return };
        let reports = &mut leader.reports;
        reports.is_scheduled = false;
        let PendingProposal { changes, acknowledge, .. } = reports.under_way.take().unwrap_or_else(|| {
            let mut changes = std::mem::take(&mut reports.nodes);
            let stale = reports.take_stale().inspect(|_| context.fired(Class::StaleReport));
            let tasks = std::mem::take(&mut reports.tasks);
            changes.extend(tasks.into_iter().map(|(task, (node, status))| Change::Task(task, TaskStep::Report(node, status))));
            changes.extend(stale);
            PendingProposal { changes, entries: BTreeSet::new(), acknowledge: std::mem::take(&mut reports.acknowledge) }
        });
        let mut entries = BTreeSet::new();
        for changes in EntryBatches::split(changes.clone()).entries {
            let entry = Entry { request: context.chance.id(), at: now, mode: EntryMode::Each, changes };
            entries.extend(self.propose(entry, context));
        }
        let waits: Vec<u64> = entries.iter().copied().collect();
        if let Some(leader) = &mut self.leader {
            leader.reports.under_way = Some(PendingProposal { changes, entries, acknowledge });
        }
        if waits.is_empty() {
            self.flushed(0, true, context);
        }
        waits.into_iter().for_each(|index| self.wait_for(index, WaiterKind::Reports, context));
    }

    /// Handles an entry that was applied or timed out. After a timeout, the whole proposal is
    /// retried.
    pub(super) fn flushed(&mut self, index: u64, is_applied: bool, context: &mut Context) {
        let Some(leader) = &mut self.leader else { return };
        let reports = &mut leader.reports;
        let Some(under_way) = &mut reports.under_way else { return };
        if reports.is_scheduled {
            return;
        }
        if !is_applied {
            reports.is_scheduled = true;
            return context.after(RETRY_DELAY_MS, Event::Flush { manager: self.id, life: self.life, lead: leader.number });
        }
        under_way.entries.remove(&index);
        if !under_way.entries.is_empty() {
            return;
        }
        let acknowledge = std::mem::take(&mut under_way.acknowledge);
        reports.under_way = None;
        for (stream, received) in acknowledge {
            let Some(session) = leader.sessions.get_mut(&stream).filter(|session| session.committed < received) else { continue };
            session.committed = received;
            context.send_to_agent(stream, session.stamp, ManagerItem::Committed(received));
        }
        self.schedule_flush(context);
    }
}
