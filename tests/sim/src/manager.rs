//! A simulated manager: its disk, its Raft state, its copy of the replicated state, and its leader
//! role.
//!
//! Raft is implemented as in the paper, with terms, votes, snapshots, and a replicated log whose
//! entries are committed once a majority has them on disk. The process can crash between any two
//! steps, and may then lose unsynced writes.

mod apply;
mod election;
mod log;
mod replicate;

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_seeds::SeededRng;
use cluster_state::State;
use cluster_types::{Entry, Timestamp};

use self::log::Log;
pub(crate) use self::log::LogEntry;
use crate::clock::{SlewedClock, WallClock};
use crate::context::Context;
use crate::event::Event;
use crate::leader::Leader;

/// The interval between timer checks.
const TICK_INTERVAL_MS: u64 = 75;
/// The leader's heartbeat interval, as in the real implementation.
const HEARTBEAT_INTERVAL_MS: u64 = 150;
/// The election timeout, as in the real implementation.
const ELECTION_TIMEOUT_MS: std::ops::RangeInclusive<u64> = 400..=800;
/// The timeout of a proposal, as in the real implementation.
pub(crate) const PROPOSAL_TIMEOUT_MS: u64 = 2_000;

/// A message between managers.
#[derive(Debug, Clone)]
pub(crate) enum RaftMessage {
    /// Requests a vote.
    RequestVote {
        term: u64,
        last: u64,
        last_term: u64,
    },
    Vote {
        term: u64,
        is_granted: bool,
    },
    /// Appends entries after `previous`. Without entries, it is a heartbeat.
    Append {
        term: u64,
        previous: u64,
        previous_term: u64,
        entries: Vec<Arc<LogEntry>>,
        commit: u64,
    },
    /// The response to an append. If `is_match` is set, the follower's disk matches the leader's
    /// log up to `matched`.
    Appended {
        term: u64,
        is_match: bool,
        matched: u64,
    },
    /// An encoded snapshot, sent instead of entries that the leader has compacted.
    Install {
        term: u64,
        index: u64,
        index_term: u64,
        snapshot: Arc<Vec<u8>>,
    },
}

impl RaftMessage {
    fn term(&self) -> u64 {
        match self {
            Self::RequestVote { term, .. }
            | Self::Vote { term, .. }
            | Self::Append { term, .. }
            | Self::Appended { term, .. }
            | Self::Install { term, .. } => *term,
        }
    }
}

/// The state that survives a crash.
#[derive(Default)]
pub(crate) struct Disk {
    pub(crate) term: u64,
    pub(crate) vote: Option<usize>,
    pub(crate) log: Log,
    snapshot: State,
    /// The encoded snapshot, computed on first use.
    encoded: Option<Arc<Vec<u8>>>,
}

/// A manager's role in the current term.
pub(crate) enum Role {
    Follower,
    Candidate { votes: u64 },
    Leader { followers: BTreeMap<usize, Follower>, mark: u64 },
}

/// The leader's record of a follower's replication progress.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Follower {
    /// The index of the next entry to send.
    next: u64,
    /// The highest index that the follower has on disk.
    matched: u64,
    /// The value of `matched` at the last heartbeat. If it has not advanced, all later entries are
    /// resent.
    seen: u64,
    /// The time of the follower's last message.
    heard: u64,
}

/// A simulated manager.
pub(crate) struct Manager {
    pub(crate) id: usize,
    /// The number of managers in the cluster.
    pub(crate) count: usize,
    pub(crate) is_up: bool,
    /// The generation of the process.
    pub(crate) life: u64,
    pub(crate) wall: WallClock,
    pub(crate) clock: SlewedClock,
    pub(crate) disk: Disk,
    pub(crate) role: Role,
    /// The current leader, if known.
    pub(crate) leads: Option<usize>,
    pub(crate) commit: u64,
    /// The index of the last applied entry, including leaders' no-op entries.
    pub(crate) applied: u64,
    pub(crate) state: State,
    /// The number of nodes in the state.
    pub(crate) nodes: usize,
    pub(crate) leader: Option<Leader>,
    /// The index up to which the log matches that of the current leader.
    verified: u64,
    stand_at: u64,
    beat_at: u64,
    /// The maximum duration of a sync.
    pub(crate) sync_millis: u64,
    /// The time until which the disk completes no syncs.
    pub(crate) stalls_until: u64,
    /// The number of times that this manager has become the leader.
    leads_count: u64,
}

impl Manager {
    /// Creates a manager that has not been started yet.
    pub(crate) fn new(id: usize, count: usize, state: State) -> Self {
        let disk = Disk { snapshot: state.clone(), ..Disk::default() };
        let mut manager = Self {
            id,
            count,
            is_up: false,
            life: 0,
            wall: WallClock::default(),
            clock: SlewedClock::new(0, WallClock::default()),
            disk,
            role: Role::Follower,
            leads: None,
            commit: 0,
            applied: 0,
            nodes: state.view().node_count(),
            state,
            leader: None,
            verified: 0,
            stand_at: 0,
            beat_at: 0,
            sync_millis: 1,
            stalls_until: 0,
            leads_count: 0,
        };
        let index = manager.state.index().0;
        manager.disk.log.reset(index, 0);
        manager
    }

    /// Starts the process from the state on disk.
    pub(crate) fn start(&mut self, context: &mut Context) {
        self.is_up = true;
        self.life += 1;
        self.clock = SlewedClock::new(context.now, self.wall);
        self.role = Role::Follower;
        self.leads = None;
        self.leader = None;
        self.state = self.disk.snapshot.clone();
        self.nodes = self.state.view().node_count();
        self.applied = self.disk.log.base();
        self.commit = self.applied;
        self.verified = self.applied;
        self.reset_election_timer(context);
        context.after(self.id as u64 * 7 % TICK_INTERVAL_MS, Event::ManagerTick { manager: self.id, life: self.life });
        context.log(&format!("manager {} starts: term {}, log {}..{}", self.id, self.disk.term, self.applied, self.disk.log.last()));
    }

    /// Simulates a power loss. Returns whether unsynced entries were lost.
    pub(crate) fn crash(&mut self, chance: &mut SeededRng) -> bool {
        self.is_up = false;
        self.life += 1;
        self.leader = None;
        self.role = Role::Follower;
        self.disk.log.crash(chance)
    }

    /// Reads the manager's clock.
    pub(crate) fn now(&mut self, context: &Context) -> Timestamp {
        self.clock.read(context.now, self.wall)
    }

    /// Reads the manager's clock without changing it.
    pub(crate) fn clock_reading(&self, now: u64) -> Timestamp {
        SlewedClock::read(&mut self.clock.clone(), now, self.wall)
    }

    pub(crate) fn tick(&mut self, context: &mut Context) {
        context.after(TICK_INTERVAL_MS, Event::ManagerTick { manager: self.id, life: self.life });
        self.now(context);
        match &self.role {
            Role::Leader { .. } => {
                if context.now >= self.beat_at {
                    self.beat_at = context.now + HEARTBEAT_INTERVAL_MS;
                    self.send_heartbeats(context);
                }
                self.lead_tick(context);
            }
            Role::Follower | Role::Candidate { .. } if context.now >= self.stand_at => self.start_election(context),
            Role::Follower | Role::Candidate { .. } => {}
        }
    }

    /// Handles a message from another manager.
    pub(crate) fn on_raft_message(&mut self, from: usize, message: RaftMessage, context: &mut Context) {
        let term = message.term();
        context.trace.mix(term << 8 | from as u64);
        if term > self.disk.term {
            self.advance_term(term, context);
        }
        match message {
            RaftMessage::RequestVote { term, last, last_term } => self.on_vote_request(from, term, (last_term, last), context),
            RaftMessage::Vote { term, is_granted } => {
                if term == self.disk.term && is_granted {
                    self.elected_by(from, context);
                }
            }
            RaftMessage::Append { term, previous, previous_term, entries, commit } => {
                if self.accept_leader(from, term, context) {
                    self.append_after((previous, previous_term), &entries, commit, from, context);
                }
            }
            RaftMessage::Appended { term, is_match, matched } => {
                if term == self.disk.term {
                    self.on_append_response(from, is_match, matched, context);
                }
            }
            RaftMessage::Install { term, index, index_term, snapshot } => {
                if self.accept_leader(from, term, context) {
                    self.install(from, (index, index_term), &snapshot, context);
                }
            }
        }
    }

    /// Appends an entry and returns its index, or returns `None` if this manager is not the leader.
    pub(crate) fn propose(&mut self, entry: Entry, context: &mut Context) -> Option<u64> {
        let Role::Leader { .. } = self.role else { return None };
        let index = self.disk.log.append(Arc::new(LogEntry { term: self.disk.term, entry: Some(entry) }));
        self.sync(context);
        self.replicate(context);
        Some(index)
    }

    /// Schedules a sync of the current log.
    fn sync(&mut self, context: &mut Context) {
        let (epoch, upto) = (self.disk.log.epoch(), self.disk.log.last());
        let at = self.stalls_until.max(context.now + context.chance.within(0..=self.sync_millis));
        context.queue.push(at, Event::Synced { manager: self.id, life: self.life, epoch, upto });
    }

    /// Handles a completed sync.
    pub(crate) fn synced(&mut self, epoch: u64, upto: u64, context: &mut Context) {
        self.disk.log.note_synced(epoch, upto);
        match (&self.role, self.leads) {
            (Role::Leader { .. }, _) => self.advance_commit(context),
            (Role::Follower, Some(leader)) => self.acknowledge(leader, context),
            (Role::Follower | Role::Candidate { .. }, _) => {}
        }
    }

    /// Steps down without notifying the other managers.
    pub(crate) fn step_down(&mut self, context: &mut Context) {
        if let Role::Leader { .. } = self.role {
            context.log(&format!("manager {} steps down in term {}", self.id, self.disk.term));
            self.become_follower(context);
            // Let the other managers start an election first.
            self.stand_at += ELECTION_TIMEOUT_MS.end();
        }
    }

    pub(crate) fn is_leader(&self) -> bool {
        matches!(self.role, Role::Leader { .. })
    }

    /// Returns the size of a quorum.
    fn majority(&self) -> usize {
        if cluster_types::bug!(FalseQuorum) { self.count / 2 } else { self.count / 2 + 1 }
    }
}
