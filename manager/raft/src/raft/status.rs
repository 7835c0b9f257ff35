//! Raft statistics for status commands and metrics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::async_runtime::{Instant as _, WatchReceiver};

use super::Raft;

/// The status of this manager's Raft instance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftStatus {
    /// The current term.
    pub term: u64,
    /// Index of the last entry in the log.
    pub last: Option<u64>,
    /// Index of the last entry that is known to be committed.
    pub committed: Option<u64>,
    /// Index of the last applied entry.
    pub applied: Option<u64>,
    /// The last index that the latest snapshot covers.
    pub snapshot: Option<u64>,
    /// Index up to which the log was purged.
    pub purged: Option<u64>,
    /// On the leader, the highest index replicated to each member, or `None` if it has not
    /// responded yet.
    pub members: BTreeMap<u64, Option<u64>>,
    /// On the leader, the time since each other member last responded, or `None` if it has not
    /// responded yet.
    pub heard: BTreeMap<u64, Option<Duration>>,
    /// The number of log syncs since startup.
    pub syncs: u64,
    /// The number of bytes written to the log since startup.
    pub written_bytes: u64,
    /// The approximate size in bytes of the entries that have not been purged.
    pub log_bytes: usize,
    /// The duration of the last log write and sync.
    pub last_sync: Duration,
    /// Whether the disk is too full to accept proposals.
    pub disk_full: bool,
    /// The reason why Raft has stopped, or `None` while it is running. Only restarting the manager
    /// recovers from a stop.
    pub stopped: Option<String>,
}

impl Raft {
    /// Returns the status of this manager's Raft instance.
    #[must_use]
    pub fn progress(&self) -> RaftStatus {
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        let stats = self.inner.log.stats();
        let members = metrics.replication.iter().flatten().map(|(id, matched)| (*id, matched.map(|id| id.index))).collect();
        RaftStatus {
            term: metrics.current_term,
            last: metrics.last_log_index,
            committed: metrics.local_committed.map(|id| id.index),
            applied: metrics.last_applied.map(|id| id.index),
            snapshot: metrics.snapshot.map(|id| id.index),
            purged: metrics.purged.map(|id| id.index),
            members,
            heard: metrics.heartbeat.iter().flatten().map(|(id, at)| (*id, at.map(|at| at.elapsed()))).collect(),
            syncs: stats.syncs.load(Ordering::Relaxed),
            written_bytes: stats.bytes.load(Ordering::Relaxed),
            log_bytes: self.inner.log.bytes(),
            last_sync: Duration::from_micros(stats.last_sync_micros.load(Ordering::Relaxed)),
            disk_full: *self.inner.log.full().borrow(),
            stopped: metrics.running_state.as_ref().err().map(ToString::to_string),
        }
    }

    /// Returns the members that this manager has heard from within the leader lease: its leader, or its followers.
    pub async fn in_contact(&self) -> BTreeSet<u64> {
        let is_recent = |ago: Option<Duration>| ago.is_some_and(|ago| ago < self.inner.config.timing.election_max);
        let heard = self.inner.raft.with_raft_state(|state| state.vote_last_modified()).await.ok().flatten();
        let leader = self.leadership().borrow().leader.filter(|_| is_recent(heard.map(|at| at.elapsed()))).map(|(id, _)| id);
        self.progress().heard.into_iter().filter(|(_, ago)| is_recent(*ago)).map(|(id, _)| id).chain(leader).collect()
    }

    /// Waits until Raft has stopped and returns the reason: a disk failure or a shutdown. After a
    /// failure, the manager restarts and recovers from disk.
    pub async fn stopped(&self) -> String {
        // Wait for the leadership channel to close, which happens when Raft stops. Waiting on the
        // metrics instead would wake this task on every tick.
        let mut leadership = self.leadership();
        while leadership.changed().await.is_ok() {}
        let metrics = self.inner.raft.metrics();
        let state = &metrics.borrow_watched().running_state;
        state.as_ref().err().map_or_else(|| "raft has stopped".to_owned(), ToString::to_string)
    }
}
