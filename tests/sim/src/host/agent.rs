//! The in-memory state of a simulated agent, which is lost when it is killed.

use std::collections::{BTreeMap, BTreeSet};

use cluster_task::{Action, Fence, SessionSequence, TrackedTask};
use cluster_types::{
    CheckKind, FileContent, FileKey, ImagePrefetch, SyncSet, SyncUpdate, TaskAssignment, TaskId, TaskStatus, Version, ViewItem,
};

use super::relay::Transfer;
use super::reports::Reports;
use super::task_store::{Contents, Record, StoredTask};
use crate::clock::SlewedClock;
use crate::event::SessionId;
use crate::relay::RelayId;

/// A simulated agent process.
pub(crate) struct Agent {
    /// Distinguishes this process from earlier ones.
    pub(super) nonce: u64,
    pub(super) clock: SlewedClock,
    pub(super) fence: Fence,
    pub(super) link: Connection,
    /// The manager to try next.
    pub(super) named: Option<usize>,
    pub(super) failures: u32,
    /// The number of consecutive responses that reported the node as removed.
    pub(super) removals: u32,
    pub(super) reports: Reports,
    pub(super) held: BTreeMap<TaskId, TrackedTask>,
    /// The secrets and configs of tasks that have not started yet.
    pub(super) values: SyncSet<FileContent>,
    /// The images to prefetch for upcoming tasks.
    pub(super) ahead: SyncSet<ImagePrefetch>,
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
    pub(super) views: Vec<(Version, SyncUpdate<ViewItem>)>,
    /// The version of the applied network view, which the session acknowledges.
    pub(super) viewed: Option<Version>,
    /// The time of the next inspection of all containers.
    pub(super) survey_at: u64,
    pub(super) report_at: Option<u64>,
    /// The relay requests in progress.
    pub(super) jobs: BTreeMap<RelayId, Transfer>,
}

/// The state of the agent's connection to the managers.
pub(crate) enum Connection {
    /// Waiting until this time before the next attempt.
    Backoff(u64),
    /// Waiting for the response to a hello, until a deadline.
    Connecting {
        stream: SessionId,
        until: u64,
    },
    Open(OpenSession),
}

/// An open session.
pub(crate) struct OpenSession {
    pub(crate) stream: SessionId,
    pub(crate) sequence: SessionSequence,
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
    pub(super) probes: Vec<(TaskId, CheckKind)>,
    pub(super) is_durable: bool,
}

impl Agent {
    pub(super) fn new(nonce: u64, clock: SlewedClock, fence: Fence) -> Self {
        Self {
            nonce,
            clock,
            fence,
            link: Connection::Backoff(0),
            named: None,
            failures: 0,
            removals: 0,
            reports: Reports::default(),
            held: BTreeMap::new(),
            values: SyncSet::new(),
            ahead: SyncSet::new(),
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
        for (task, StoredTask { assignment, memory }) in contents.tasks {
            let mut held = TrackedTask::adopted(assignment, memory, present.remove(&task));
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

    pub(crate) fn stream(&self) -> Option<SessionId> {
        match &self.link {
            Connection::Backoff(_) => None,
            Connection::Connecting { stream, .. } => Some(*stream),
            Connection::Open(open) => Some(open.stream),
        }
    }

    /// Returns the open session, if any.
    pub(super) fn open(&mut self) -> Option<&mut OpenSession> {
        if let Connection::Open(open) = &mut self.link { Some(open) } else { None }
    }

    pub(crate) fn is_in_session(&self) -> bool {
        matches!(self.link, Connection::Open(_))
    }

    /// Returns the secrets and configs in memory.
    pub(crate) fn files(&self) -> &SyncSet<FileContent> {
        &self.values
    }

    /// Returns the images that are being prefetched.
    pub(crate) fn prefetches(&self) -> &SyncSet<ImagePrefetch> {
        &self.ahead
    }

    /// Returns whether all secrets and configs of a task have arrived.
    pub(super) fn has_files(&self, assignment: &TaskAssignment) -> bool {
        assignment.spec.container.values.iter().all(|mount| {
            let key = |task| FileKey { object: mount.object, number: mount.number, task };
            self.values.contains_key(&key(None)) || self.values.contains_key(&key(Some(assignment.task)))
        })
    }

    /// Returns the number of queued items, for the check on queue sizes.
    pub(crate) fn queue_len(&self) -> usize {
        self.reports.len() + self.views.len() + self.unsaved.len()
    }

    /// Describes the work in progress, or returns `None` if the agent is idle and connected.
    pub(crate) fn pending_work(&self) -> Option<String> {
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
