//! The simulated network: reachability, latency, and the sessions between agents and managers.
//!
//! Messages between managers can be lost, delayed, duplicated or reordered. A session is a
//! connection, so its messages arrive in order or not at all. A partition breaks it, which the
//! receiver detects by a timeout. Processes on the same machine can always reach each other.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_types::{
    FileContent, ImagePrefetch, NodeDescription, NodeId, SessionStamp, SyncUpdate, TaskAssignment, TaskId, TaskStatus, Version, ViewItem,
};

use crate::context::Context;
use crate::event::{Event, SessionId};
use crate::fault::Class;
use crate::manager::RaftMessage;
use crate::relay::RelayId;

/// A message from a manager to an agent.
#[derive(Debug)]
pub(crate) struct ManagerMessage {
    pub(crate) stamp: SessionStamp,
    pub(crate) item: ManagerItem,
}

/// The payload of a [`ManagerMessage`].
#[derive(Debug)]
pub(crate) enum ManagerItem {
    /// Opens the session, with the heartbeat period.
    Welcome(u64),
    /// The response to a heartbeat, with the heartbeat period.
    Heartbeat(u64),
    /// The secrets and configs for the assignments that follow.
    Files(SyncUpdate<FileContent>),
    Assignments(SyncUpdate<TaskAssignment>),
    /// The images to prefetch for upcoming tasks.
    Prefetch(SyncUpdate<ImagePrefetch>),
    /// An update to the network view, with the resulting version.
    Network(Version, SyncUpdate<ViewItem>),
    /// The number of the session's statuses that have been committed.
    Committed(u64),
    /// The manager is not the leader. It may name the manager that is.
    NotLeading(Option<usize>),
    /// A connect-back request for an action on a volume.
    ConnectBack(RelayId),
    /// The node is not in the cluster's state.
    Removed,
    /// The manager closed the session.
    Closed,
}

/// A message from an agent to a manager.
#[derive(Debug, Clone)]
pub(crate) enum AgentMessage {
    Hello {
        node: NodeId,
        nonce: u64,
        boot: u64,
        description: Box<NodeDescription>,
    },
    Heartbeat,
    Report(Vec<(TaskId, TaskStatus)>),
    Applied(Version),
    /// The number of the overlay stage that the node has applied.
    OverlayStage(u64),
    /// The agent closed the session.
    Closed,
}

/// Both ends of a session.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SessionEnds {
    pub(crate) host: usize,
    pub(crate) manager: usize,
}

/// One direction of a session.
#[derive(Debug, Clone, Copy, Default)]
struct Direction {
    last: u64,
    is_broken: bool,
}

/// The state of all links and sessions.
#[derive(Default)]
pub(crate) struct Links {
    /// The number of active faults that cut the link from one machine to another.
    cuts: BTreeMap<(usize, usize), u32>,
    streams: BTreeMap<SessionId, (SessionEnds, Direction, Direction)>,
    opened: SessionId,
}

impl Links {
    /// Returns whether messages from `from` reach `to`.
    pub(crate) fn is_reachable(&self, from: usize, to: usize) -> bool {
        from == to || !self.cuts.contains_key(&(from, to))
    }

    pub(crate) fn cut(&mut self, from: usize, to: usize) {
        *self.cuts.entry((from, to)).or_default() += 1;
    }

    pub(crate) fn restore(&mut self, from: usize, to: usize) {
        if let Some(cuts) = self.cuts.get_mut(&(from, to)) {
            *cuts -= 1;
            if *cuts == 0 {
                self.cuts.remove(&(from, to));
            }
        }
    }

    pub(crate) fn restore_all(&mut self) {
        self.cuts.clear();
    }

    pub(crate) fn open(&mut self, host: usize, manager: usize) -> SessionId {
        self.opened += 1;
        self.streams.insert(self.opened, (SessionEnds { host, manager }, Direction::default(), Direction::default()));
        self.opened
    }

    /// Discards a session that its agent has left. Messages in flight are dropped.
    pub(crate) fn close(&mut self, stream: SessionId) {
        self.streams.remove(&stream);
    }

    pub(crate) fn ends(&self, stream: SessionId) -> Option<SessionEnds> {
        self.streams.get(&stream).map(|(ends, _, _)| *ends)
    }
}

impl Context {
    /// Sends a Raft message between managers.
    pub(crate) fn send_raft(&mut self, from: usize, to: usize, message: RaftMessage) {
        if !self.links.is_reachable(from, to) {
            return;
        }
        let conditions = self.conditions.clone();
        if conditions.affects(Class::Loss, from, to) && self.chance.percent(30) {
            return self.fired(Class::Loss);
        }
        if conditions.affects(Class::Duplicate, from, to) && self.chance.percent(30) {
            self.fired(Class::Duplicate);
            let millis = self.latency(from, to);
            self.after(millis, Event::Raft { from, to, message: message.clone() });
        }
        let mut millis = self.latency(from, to);
        if conditions.affects(Class::Reorder, from, to) && self.chance.percent(30) {
            self.fired(Class::Reorder);
            millis += self.chance.within(1..=60);
        }
        self.after(millis, Event::Raft { from, to, message });
    }

    /// Sends a message from a manager to an agent.
    pub(crate) fn send_to_agent(&mut self, stream: SessionId, stamp: SessionStamp, item: ManagerItem) {
        let Some(ends) = self.links.ends(stream) else { return };
        if let Some(at) = self.arrival(stream, ends.manager, ends.host, true) {
            self.queue.push(at, Event::Down { stream, message: Arc::new(ManagerMessage { stamp, item }) });
        }
    }

    /// Sends a message from an agent to a manager.
    pub(crate) fn send_to_manager(&mut self, stream: SessionId, message: AgentMessage) {
        let Some(ends) = self.links.ends(stream) else { return };
        if let Some(at) = self.arrival(stream, ends.host, ends.manager, false) {
            self.queue.push(at, Event::Up { stream, message });
        }
    }

    /// Returns the arrival time of a message. Returns `None` if the link is cut, in which case all
    /// later messages in that direction are dropped too.
    fn arrival(&mut self, stream: SessionId, from: usize, to: usize, is_down: bool) -> Option<u64> {
        let hears = self.links.is_reachable(from, to);
        let mut millis = self.latency(from, to);
        if self.conditions.affects(Class::Loss, from, to) && self.chance.percent(30) {
            self.fired(Class::Loss);
            // The kernel retransmits the message.
            millis += self.chance.within(200..=800);
        }
        let (_, down, up) = self.links.streams.get_mut(&stream)?;
        let way = if is_down { down } else { up };
        way.is_broken |= !hears;
        way.last = way.last.max(self.now + millis);
        (!way.is_broken).then_some(way.last)
    }

    pub(crate) fn latency(&mut self, from: usize, to: usize) -> u64 {
        if from == to {
            return 0;
        }
        let usual = self.chance.within(0..=2);
        if self.conditions.affects(Class::Delay, from, to) && self.chance.percent(50) {
            self.fired(Class::Delay);
            return usual + self.chance.within(20..=400);
        }
        usual
    }
}
