//! The configuration and timing of a manager's Raft instance.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cluster_types::ClusterId;
use openraft::{Config, SnapshotPolicy};

use super::error::StartError;
use crate::encryption::KeySet;
use crate::network::dial::Dial;

/// The most entries between snapshots. The size of the log usually causes one sooner; see [`super::maintenance`].
const SNAPSHOT_INTERVAL_ENTRIES: u64 = 25_000;
/// The number of entries that stay in the log although a snapshot already includes them, so that a
/// follower that was briefly unreachable can catch up without a snapshot.
const TRAILING_ENTRIES: u64 = 1_000;
/// The maximum number of entries in one message. The log store limits their total size.
const MAX_ENTRIES_PER_MESSAGE: u64 = 1_024;

/// The configuration of a manager's Raft instance.
#[derive(Clone)]
pub struct RaftConfig {
    /// The Raft directory, which is created with mode 0700. Nothing else may write to it.
    pub dir: PathBuf,
    /// The manager's Raft id, which is 1 for the first manager. Ids are never reused within a
    /// cluster.
    pub raft_id: u64,
    /// The cluster that the manager belongs to.
    pub cluster_id: ClusterId,
    /// The address at which other managers reach this manager.
    pub address: SocketAddr,
    /// Opens connections to other managers.
    pub dial: Arc<dyn Dial>,
    /// The heartbeat interval and the timeouts.
    pub timing: Timing,
    /// The keys that encrypt the log and the snapshots.
    pub seals: KeySet,
}

/// The heartbeat interval and the timeouts of the Raft group. All managers in a cluster use the
/// same values.
///
/// A follower considers the leader alive for `election_max` after its last message (the leader
/// lease). It then waits between `election_min` and `election_max` before it starts an election. A
/// failed leader is therefore replaced after `election_max + election_min` at the earliest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// The heartbeat interval. It is also the timeout for a heartbeat response, so it must be well
    /// above the network round-trip time.
    pub heartbeat: Duration,
    /// The minimum election timeout.
    pub election_min: Duration,
    /// The maximum election timeout, which is also the duration of the leader lease.
    pub election_max: Duration,
    /// The total timeout of a proposal or barrier.
    pub propose: Duration,
}

impl Default for Timing {
    /// Returns timeouts for managers with tens of milliseconds of latency between them, on hosts
    /// that are busy running containers. The timeouts determine how quickly a vanished host or a
    /// network partition is detected. A leader whose process dies is replaced sooner; see
    /// [`super::leader_watch`].
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(250),
            election_min: Duration::from_millis(400),
            election_max: Duration::from_millis(800),
            propose: Duration::from_secs(2),
        }
    }
}

impl Timing {
    /// Returns the timeout of an append: long enough for a slow disk, and short enough to detect a
    /// failed peer.
    #[must_use]
    pub fn append_deadline(&self) -> Duration {
        self.election_max * 2
    }

    /// Returns the openraft configuration.
    ///
    /// # Errors
    /// Returns `Timing` if the values are inconsistent.
    pub fn settings(&self, cluster: &ClusterId) -> Result<Config, StartError> {
        let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let settings = Config {
            cluster_name: cluster.to_string(),
            heartbeat_interval: millis(self.heartbeat),
            election_timeout_min: millis(self.election_min),
            election_timeout_max: millis(self.election_max),
            enable_pre_vote: Some(true),
            // A restarted leader must win a new election, because its state may be older than what
            // it acknowledged.
            enable_leader_restore: Some(false),
            max_payload_entries: MAX_ENTRIES_PER_MESSAGE,
            snapshot_policy: SnapshotPolicy::LogsSinceLast(SNAPSHOT_INTERVAL_ENTRIES),
            max_in_snapshot_log_to_keep: TRAILING_ENTRIES,
            purge_batch_size: TRAILING_ENTRIES / 4,
            replication_lag_threshold: 2 * SNAPSHOT_INTERVAL_ENTRIES,
            backoff: Some("50ms 100ms 200ms ...500ms".to_owned()),
            ..Config::default()
        };
        settings.validate().map_err(|error| StartError::Timing(error.to_string()))
    }
}
