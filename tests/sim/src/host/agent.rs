//! The in-memory state of a simulated agent, which is lost when it is killed.

use std::collections::{BTreeMap, BTreeSet};

use cluster_task::{Action, Fence, HeldTask, Sequence};
use cluster_types::{Check, Delivery, ImageAhead, Items, NodeValue, TaskAssignment, TaskId, TaskStatus, ValueKey, Version, ViewItem};

use super::errands::Job;
use super::ledger::{Contents, Known, Record};
use super::reports::Reports;
use crate::clock::SlewedClock;
use crate::errand::Errand;
use crate::event::Stream;

/// A simulated agent process.
pub(crate) struct Agent {
    /// Distinguishes this process from earlier ones.
    pub(super) nonce: u64,
    pub(super) clock: SlewedClock,
    pub(super) fence: Fence,
    pub(super) link: Link,
    /// The manager to try next.
    pub(super) named: Option<usize>,
    pub(super) failures: u32,
    /// The number of consecutive responses that reported the node as removed.
    pub(super) removals: u32,
    pub(super) reports: Reports,
    pub(super) held: BTreeMap<TaskId, HeldTask>,
    /// The secrets and configs of tasks that have not started yet.
    pub(super) values: Items<NodeValue>,
    /// The images to prefetch for upcoming tasks.
    pub(super) ahead: Items<ImageAhead>,
    /// The containers that have no record in the task store.
    pub(super) strays: BTreeSet<TaskId>,
    pub(super) ready: BTreeSet<TaskId>,
    pub(super) unsaved: Vec<Record>,
    pub(super) unsaved_matters: bool,
    /// The round that is being saved, with the actions that follow it.
    pub(super) round: Option<Round>,
    pub(super) is_woken: bool,
    pub(super) incarnation: u64,
    /// The network views that have not been applied yet.
    pub(super) views: Vec<(Version, Delivery<ViewItem>)>,
    /// The version of the applied network view, which the session acknowledges.
    pub(super) viewed: Option<Version>,
    /// The time of the next inspection of all containers.
    pub(super) survey_at: u64,
    pub(super) report_at: Option<u64>,
    /// The relay requests in progress.
    pub(super) jobs: BTreeMap<Errand, Job>,
}

/// The state of the agent's connection to the managers.
pub(crate) enum Link {
    /// Waiting until this time before the next attempt.
    Searches(u64),
    /// Waiting for the response to a hello, until a deadline.
    Opens {
        stream: Stream,
        until: u64,
    },
    Open(Open),
}

/// An open session.
pub(crate) struct Open {
    pub(crate) stream: Stream,
    pub(crate) sequence: Sequence,
    pub(crate) period: u64,
    pub(crate) silent_at: u64,
    pub(crate) beat_at: u64,
}

/// The result of stepping the tasks that were ready.
#[derive(Default)]
pub(super) struct Round {
    pub(super) records: Vec<Record>,
    pub(super) statuses: Vec<(TaskId, TaskStatus)>,
    pub(super) actions: Vec<(TaskId, Action)>,
    pub(super) probes: Vec<(TaskId, Check)>,
    pub(super) is_durable: bool,
}

impl Agent {
    pub(super) fn new(nonce: u64, clock: SlewedClock, fence: Fence) -> Self {
        Self {
            nonce,
            clock,
            fence,
            link: Link::Searches(0),
            named: None,
            failures: 0,
            removals: 0,
            reports: Reports::default(),
            held: BTreeMap::new(),
            values: Items::new(),
            ahead: Items::new(),
            strays: BTreeSet::new(),
            ready: BTreeSet::new(),
            unsaved: Vec::new(),
            unsaved_matters: false,
            round: None,
            is_woken: false,
            incarnation: fence.incarnation,
            views: Vec::new(),
            viewed: None,
            survey_at: 0,
            report_at: None,
            jobs: BTreeMap::new(),
        }
    }

    /// Adopts the tasks of the previous agent process.
    pub(super) fn adopt(&mut self, contents: Contents, mut present: BTreeSet<TaskId>, boot: u64) {
        let rebooted = contents.boot != 0 && contents.boot != boot;
        for (task, Known { assignment, memory }) in contents.tasks {
            let mut held = HeldTask::adopted(assignment, memory, present.remove(&task));
            if rebooted && held.mark_rebooted() {
                self.unsaved.push(Record::Remembered(task, Box::new(held.memory.clone())));
            }
            if held.assignment.is_some() {
                self.reports.put(task, &held.memory.status);
            }
            self.held.insert(task, held);
            self.ready.insert(task);
        }
        self.strays = present;
        if contents.boot != boot {
            self.unsaved.push(Record::Boot(boot));
            self.unsaved_matters = true;
        }
    }

    pub(crate) fn stream(&self) -> Option<Stream> {
        match &self.link {
            Link::Searches(_) => None,
            Link::Opens { stream, .. } => Some(*stream),
            Link::Open(open) => Some(open.stream),
        }
    }

    /// Returns the open session, if any.
    pub(super) fn open(&mut self) -> Option<&mut Open> {
        if let Link::Open(open) = &mut self.link { Some(open) } else { None }
    }

    pub(crate) fn is_in_session(&self) -> bool {
        matches!(self.link, Link::Open(_))
    }

    /// Returns the secrets and configs in memory.
    pub(crate) fn values(&self) -> &Items<NodeValue> {
        &self.values
    }

    /// Returns the images that are being prefetched.
    pub(crate) fn ahead(&self) -> &Items<ImageAhead> {
        &self.ahead
    }

    /// Returns whether all secrets and configs of a task have arrived.
    pub(super) fn has_values(&self, assignment: &TaskAssignment) -> bool {
        assignment.spec.container.values.iter().all(|mount| {
            let key = |task| ValueKey { object: mount.object, number: mount.number, task };
            self.values.contains_key(&key(None)) || self.values.contains_key(&key(Some(assignment.task)))
        })
    }

    /// Returns the number of queued items, for the check on queue sizes.
    pub(crate) fn waiting(&self) -> usize {
        self.reports.len() + self.views.len() + self.unsaved.len()
    }

    /// Describes the work in progress, or returns `None` if the agent is idle and connected.
    pub(crate) fn does(&self) -> Option<String> {
        let busy = self.held.values().filter(|held| held.busy.is_some()).count();
        let (reports, views) = (self.reports.len(), self.views.len());
        let saves = self.round.is_some();
        let rests = (busy, reports, views, saves) == (0, 0, 0, false) && self.is_in_session();
        (!rests).then(|| {
            let session = if self.is_in_session() { "a" } else { "no" };
            format!("has {session} session, {busy} busy tasks, {reports} pending reports and {views} pending views (saving: {saves})")
        })
    }
}
