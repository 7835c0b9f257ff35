//! What a replicator needs from its host, the leader and the other node.

use std::io;

use async_trait::async_trait;
use cluster_fencing::{Grant, LeaseRequest, Moment, Permit, Snapshot, StandbyReport};
use cluster_snapshots::{SnapshotName, VolumeSet};
use cluster_types::NodeId;
use tokio::io::DuplexStream;

use crate::ReplicatorError;

/// The surroundings of the replicator of one set. The replicator limits the time of each request itself.
#[async_trait]
pub trait Environment: Send + Sync {
    /// Reads the host's clock.
    fn now(&self) -> Moment;

    /// Returns when the containers obey `permit`, and will do so even if this process dies.
    async fn enforce(&self, permit: Permit) -> io::Result<()>;

    /// Returns whether a container that can write to the volumes exists or is being started.
    async fn has_writers(&self) -> bool;

    /// Returns the last pairing in which another node was the owner, or 0.
    fn inherited_pairing(&self) -> u64;

    /// Ends the containers of a former owner, and sets its live data aside or deletes it.
    async fn vacate(&self, set: &mut VolumeSet) -> Result<(), ReplicatorError>;

    /// Asks the leader for a lease.
    async fn ask_leader(&self, request: LeaseRequest) -> Option<Grant>;

    /// Sends a standby's report to the leader.
    async fn report(&self, report: StandbyReport);

    /// Calls [`Replicator::grant_lease`](crate::Replicator::grant_lease) on the standby.
    async fn ask_standby(&self, standby: NodeId, request: LeaseRequest) -> Option<Grant>;

    /// Calls [`Replicator::snapshots`](crate::Replicator::snapshots) on the standby.
    async fn list_snapshots(&self, standby: NodeId) -> Result<Vec<SnapshotName>, ReplicatorError>;

    /// Calls [`Replicator::receive`](crate::Replicator::receive) on the standby.
    async fn transfer(
        &self,
        standby: NodeId,
        snapshot: Snapshot,
        base: Option<SnapshotName>,
        stream: DuplexStream,
    ) -> Result<(), ReplicatorError>;
}
