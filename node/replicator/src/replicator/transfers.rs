//! The transfer of one snapshot, on the owner and on the standby.

use std::sync::atomic::Ordering;
use std::time::Duration;

use cluster_fencing::Snapshot;
use cluster_snapshots::{SnapshotError, SnapshotName, VolumeSet};
use cluster_types::NodeId;
use tokio::io::AsyncRead;
use tokio::time::{Instant, sleep, timeout};

use super::Replicator;
use crate::ReplicatorError;

/// The standby lists its snapshots only when it has ended an earlier transfer.
const LIST_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the standby may take to store a snapshot after its last byte was sent.
const STORE_TIMEOUT: Duration = Duration::from_secs(300);
/// How long to wait for the reason why the standby has closed the stream.
const REASON_TIMEOUT: Duration = Duration::from_secs(5);
const BUFFER_BYTES: usize = 256 << 10;

impl Replicator {
    /// Sends one snapshot, if this is an owner with a standby.
    ///
    /// # Errors
    /// The standby has not confirmed the snapshot.
    pub async fn replicate(&self) -> Result<(), ReplicatorError> {
        let saved = self.update(|state, _| state.saved).await?;
        let pair = saved.replica.pair();
        match pair.standby.filter(|_| saved.replica.is_owner() && saved.promotion.is_none()) {
            Some(standby) => self.during(pair.pairing, self.send(standby, pair.pairing)).await,
            None => {
                self.is_outdated.send_replace(Some(false));
                Ok(())
            }
        }
    }

    /// Fails if the standby has a snapshot from this owner that is later than all that the owner remembers. The next
    /// transfer would destroy the only copy of those writes.
    fn compare(&self, set: &VolumeSet, theirs: &[SnapshotName]) -> Result<(), ReplicatorError> {
        let sent = theirs.iter().filter(|name| name.pairing > self.environment.inherited_pairing()).max();
        let is_outdated = set.latest()?.is_some_and(|latest| sent > Some(&latest)) && set.common_base(theirs)?.is_none();
        self.is_outdated.send_replace(Some(is_outdated));
        if is_outdated { Err(ReplicatorError::DataOutdated) } else { Ok(()) }
    }

    async fn send(&self, standby: NodeId, pairing: u64) -> Result<(), ReplicatorError> {
        let theirs = timeout(LIST_TIMEOUT, self.environment.list_snapshots(standby)).await.map_err(|_| no_response())??;
        let mut set = self.set.lock().await;
        self.compare(&set, &theirs)?;
        let last = set.snapshots()?.iter().chain(&theirs).filter(|name| name.pairing == pairing).map(|name| name.number).max();
        let snapshot = self.describe(pairing, last.unwrap_or(0).saturating_add(1)).await?;
        let base = set.common_base(&theirs)?.filter(|_| !self.needs_full_transfer.load(Ordering::Relaxed));
        self.record_latest(name_of(&snapshot));
        set.take(name_of(&snapshot)).await?;
        if let Err(error) = self.stream(&mut set, standby, snapshot, base).await {
            self.needs_full_transfer.fetch_or(matches!(error, ReplicatorError::BaseRejected(_)), Ordering::Relaxed);
            return Err(error);
        }
        self.needs_full_transfer.store(false, Ordering::Relaxed);
        self.update(|state, now| state.saved.replica.acknowledge(snapshot, now)).await?;
        Ok(set.confirm(name_of(&snapshot)).await?)
    }

    async fn describe(&self, pairing: u64, number: u64) -> Result<Snapshot, ReplicatorError> {
        let epoch = self.record.borrow().epoch;
        let had_writers = self.environment.has_writers().await;
        let described = self.update(|state, now| {
            // A container may have started between that answer and the start of a handover.
            let has_writers = had_writers || state.saved.replica.pair().epoch != epoch;
            state.saved.replica.describe_snapshot(number, has_writers, now)
        });
        described.await?.filter(|snapshot| snapshot.pairing == pairing).ok_or(ReplicatorError::RoleChanged)
    }

    async fn stream(
        &self,
        set: &mut VolumeSet,
        standby: NodeId,
        snapshot: Snapshot,
        base: Option<SnapshotName>,
    ) -> Result<(), ReplicatorError> {
        let (output, input) = tokio::io::duplex(BUFFER_BYTES);
        let failure = async {
            let (wait, error) = match set.send(name_of(&snapshot), base, output).await {
                Ok(_) => (STORE_TIMEOUT, no_response()),
                Err(error @ SnapshotError::Io(..)) => (REASON_TIMEOUT, error.into()),
                Err(error) => return error.into(),
            };
            sleep(wait).await;
            error
        };
        tokio::select! {
            biased;
            error = failure => Err(error),
            stored = self.environment.transfer(standby, snapshot, base, input) => stored,
        }
    }

    /// Returns the standby's complete snapshots to the node `from`.
    ///
    /// # Errors
    /// That node is not the owner, or the snapshots cannot be listed.
    pub async fn snapshots(&self, from: NodeId) -> Result<Vec<SnapshotName>, ReplicatorError> {
        if self.record.borrow().owner != from {
            return Err(ReplicatorError::RoleChanged);
        }
        // The owner sends one snapshot at a time, so it has given up any earlier one.
        self.abandoned.send_modify(|_| {});
        self.listed.send_replace(Some(Instant::now()));
        Ok(self.set.lock().await.snapshots()?)
    }

    /// Stores a snapshot from the node `from` on the standby. Success is the acknowledgment.
    ///
    /// # Errors
    /// The snapshot is not expected, or was not stored.
    pub async fn receive(
        &self,
        from: NodeId,
        snapshot: Snapshot,
        base: Option<SnapshotName>,
        stream: impl AsyncRead + Unpin,
    ) -> Result<(), ReplicatorError> {
        let accept = async |is_stored: bool| {
            let accepted = self.update(|state, now| {
                // Before the transfer, the question must not change the state.
                let mut replica = state.saved.replica;
                let is_accepted = replica.accept_snapshot(from, &snapshot, state.copy.as_ref(), now);
                if is_accepted && is_stored {
                    (state.saved.replica, state.copy) = (replica, Some(snapshot));
                }
                is_accepted
            });
            accepted.await?.then_some(()).ok_or(ReplicatorError::RoleChanged)
        };
        let transfer = async {
            let listed = *self.listed.borrow();
            let mut set = self.set.lock().await;
            accept(false).await?;
            set.receive(name_of(&snapshot), base, stream).await.map_err(|error| match error {
                SnapshotError::Program { .. } | SnapshotError::NoSnapshot(_) if base.is_some() => {
                    ReplicatorError::BaseRejected(error.to_string())
                }
                _ => error.into(),
            })?;
            self.received.send_replace(listed.map(|at| (snapshot.pairing, at)));
            accept(true).await
        };
        let mut abandoned = self.abandoned.subscribe();
        let is_open = !*abandoned.borrow_and_update();
        tokio::select! {
            stored = self.during(snapshot.pairing, transfer), if is_open => stored.map(|()| self.hurry()),
            _ = abandoned.changed(), if is_open => Err(ReplicatorError::RoleChanged),
            else => Err(ReplicatorError::RoleChanged),
        }
    }
}

fn name_of(snapshot: &Snapshot) -> SnapshotName {
    SnapshotName { pairing: snapshot.pairing, number: snapshot.number }
}

fn no_response() -> ReplicatorError {
    ReplicatorError::Unreachable("it does not respond".to_owned())
}
