//! Background maintenance. Takes a snapshot when the log grows large, and transfers leadership
//! while this manager's disk is full.

use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::{Instant as _, WatchReceiver};
use openraft::metrics::RaftDataMetrics;

use super::Raft;
use super::error::MembershipError;
use crate::log::store::LogStore;
use crate::machine::StateMachine;
use crate::machine::snapshot_store::SnapshotStore;
use crate::platform::{Platform as _, Tokio};
use crate::types::TypeConfig;

/// The interval between maintenance checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The lower and upper bounds of the snapshot threshold. Because all entries are kept in memory, a
/// snapshot is taken when the log exceeds the threshold, regardless of the entry count. The
/// threshold is twice the size of the last snapshot, clamped to these bounds.
const SNAPSHOT_THRESHOLD_BYTES: RangeInclusive<usize> = (4 << 20)..=(32 << 20);
/// The number of checks to wait before repeating a snapshot or a leadership transfer. Neither is
/// certain to help at once: a purge waits for followers, and the next leader's disk may be full as
/// well.
const COOLDOWN_CHECKS: u32 = 10;
/// A voter that has not responded for this long is not chosen as the next leader while other voters
/// respond.
const MAX_HEARTBEAT_AGE: Duration = Duration::from_secs(2);

impl Raft {
    /// Takes a snapshot now and purges the entries that it covers. Raft does this automatically,
    /// but an operator may want it before a backup.
    ///
    /// # Errors
    /// Returns `Stopped` if Raft has stopped.
    pub async fn snapshot_and_purge(&self) -> Result<(), MembershipError> {
        let raft = &self.inner.raft;
        let stopped = |error: &dyn std::fmt::Display| MembershipError::Stopped(error.to_string());
        let applied = raft.data_metrics().borrow_watched().last_applied;
        raft.trigger().snapshot().await.map_err(|fatal| stopped(&fatal))?;
        let covered = |data: &RaftDataMetrics<TypeConfig>| data.snapshot >= applied;
        let mut data = raft.data_metrics();
        while !covered(&data.borrow_and_update()) {
            data.changed().await.map_err(|error| stopped(&error))?;
        }
        let upto = data.borrow_watched().snapshot.map_or(0, |id| id.index);
        raft.trigger().purge_log(upto).await.map_err(|fatal| stopped(&fatal))
    }

    /// Rewrites the log and the snapshot with the manager's newest key. On return, no data on disk
    /// is plaintext or needs an older key.
    ///
    /// # Errors
    /// Fails on a disk error, or if Raft has stopped.
    pub async fn reencrypt(&self) -> io::Result<()> {
        let snapshots = self.inner.snapshots.clone();
        Tokio::run_blocking(move || snapshots.reencrypt()).await?;
        self.inner.log.reencrypt().await
    }

    /// Transfers leadership to another voter. Does nothing if there is none, or if this manager is
    /// not the leader.
    ///
    /// # Errors
    /// Returns `Stopped` if Raft has stopped.
    pub async fn hand_over_leadership(&self) -> Result<(), MembershipError> {
        match transfer_target(&self.inner.raft, self.inner.config.raft_id) {
            Some(successor) => self.transfer_leader(successor).await,
            None => Ok(()),
        }
    }
}

/// Runs a maintenance check every second until Raft stops.
pub(super) async fn run(raft: openraft::Raft<TypeConfig, StateMachine>, log: LogStore, snapshots: Arc<SnapshotStore>, id: u64) {
    let full = log.full();
    let (mut snapshot, mut handing) = (Cooldown::default(), Cooldown::default());
    loop {
        cluster_async::tick(CHECK_INTERVAL).await;
        let large = snapshot.allows(log.bytes() > snapshot_threshold(snapshots.current().map_or(0, |(_, file)| file.length())));
        let successor = if *full.borrow() { transfer_target(&raft, id) } else { None };
        let is_turn = handing.allows(successor.is_some());
        let successor = successor.filter(|_| is_turn);
        if let Some(successor) = successor {
            tracing::warn!(successor, "the disk is full; transferring leadership to another manager");
        }
        if act(&raft, large, successor).await.is_err() {
            return;
        }
    }
}

/// The number of checks left before an action may be repeated.
#[derive(Default)]
struct Cooldown(u32);

impl Cooldown {
    /// Counts one check. Returns true, and restarts the cooldown, if the action is needed and the
    /// cooldown has expired.
    fn allows(&mut self, is_wanted: bool) -> bool {
        self.0 = self.0.saturating_sub(1);
        let is_tried = is_wanted && self.0 == 0;
        if is_tried {
            self.0 = COOLDOWN_CHECKS;
        }
        is_tried
    }
}

fn snapshot_threshold(snapshot: u64) -> usize {
    usize::try_from(snapshot.saturating_mul(2))
        .unwrap_or(usize::MAX)
        .clamp(*SNAPSHOT_THRESHOLD_BYTES.start(), *SNAPSHOT_THRESHOLD_BYTES.end())
}

async fn act(
    raft: &openraft::Raft<TypeConfig, StateMachine>,
    large: bool,
    successor: Option<u64>,
) -> Result<(), openraft::errors::Fatal<TypeConfig>> {
    if large {
        raft.trigger().snapshot().await?;
        let upto = raft.data_metrics().borrow_watched().snapshot.map(|id| id.index);
        if let Some(upto) = upto {
            raft.trigger().purge_log(upto).await?;
        }
    }
    if let Some(successor) = successor {
        raft.trigger().transfer_leader(successor).await?;
    }
    Ok(())
}

/// Returns the voter to transfer leadership to, or `None` if this manager is not the leader or is
/// the only voter.
fn transfer_target(raft: &openraft::Raft<TypeConfig, StateMachine>, id: u64) -> Option<u64> {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    if !metrics.state.is_leader() {
        return None;
    }
    let heard = |voter: u64| metrics.heartbeat.as_ref()?.get(&voter)?.map(|at| at.elapsed());
    let matched = |voter: u64| metrics.replication.as_ref()?.get(&voter)?.map(|log| log.index);
    let others = metrics.membership_config.voter_ids().filter(|voter| *voter != id);
    best_candidate(others.map(|voter| (voter, heard(voter), matched(voter))))
}

/// Returns the responsive voter with the longest log. A voter that is down may have an equally long
/// log, but choosing it would leave the group without a leader until the next election.
fn best_candidate(others: impl IntoIterator<Item = (u64, Option<Duration>, Option<u64>)>) -> Option<u64> {
    let best = others.into_iter().max_by_key(|(_, heard, matched)| (heard.is_some_and(|ago| ago <= MAX_HEARTBEAT_AGE), *matched));
    best.map(|(voter, ..)| voter)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unresponsive_voter_is_not_chosen_however_long_its_log_is() {
        let (now, long_ago) = (Some(Duration::from_millis(100)), Some(MAX_HEARTBEAT_AGE * 2));
        assert_eq!(best_candidate([(2, now, Some(7)), (3, now, Some(9)), (4, long_ago, Some(9)), (5, None, None)]), Some(3));
        assert_eq!(
            best_candidate([(2, long_ago, Some(7)), (4, None, Some(9))]),
            Some(4),
            "no voter is responsive, so the longest log wins"
        );
        assert_eq!(best_candidate([]), None);
    }
}
