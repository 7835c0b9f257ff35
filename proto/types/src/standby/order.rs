//! What the leader and a node tell each other about a set.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Pair, SnapshotId, StandbySet};
use crate::{NamedId, NodeId};

/// What a node must know about a set. It stores the last one, so that it can continue without the managers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// The set's ID.
    pub id: NamedId,
    /// The node that gets the order.
    pub node: NodeId,
    /// The set's record.
    pub set: StandbySet,
    /// The address at which the standby accepts other nodes.
    pub standby_address: Option<SocketAddr>,
    /// Whether the stage must wait, because tasks are still stopping or a directory is being renamed.
    pub must_wait: bool,
    /// The images that the standby needs for a takeover.
    pub images: BTreeSet<String>,
    /// Whether the node has ended the set itself, because no leader gives it orders for it. It may have missed a takeover.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_abandoned: bool,
}

/// How far a node has come with an [`Order`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
    /// The set's ID.
    pub id: NamedId,
    /// The record that the node obeys.
    pub pair: Pair,
    /// The [`StandbySet::round`] of the order.
    pub round: u64,
    /// Whether the node has completed the stage. A former member has then deleted its snapshots.
    pub is_done: bool,
    /// Whether the owner has tried to send its changes since [`StandbySet::is_leaving`] was set.
    #[serde(default)]
    pub has_caught_up: bool,
    /// Whether a volume that should have been converted is not in this set on the node. That is normal on a standby.
    #[serde(default)]
    pub lacks_volumes: bool,
    /// Whether the node's disk is too full to start a container.
    #[serde(default)]
    pub is_full: bool,
    /// Why the stage or the replication fails.
    pub error: Option<String>,
    /// A standalone container that runs on the volumes. The managers cannot stop it.
    pub container: Option<String>,
    /// Whether the standby has granted the owner a lease in the last few seconds.
    #[serde(default)]
    pub hears_owner: bool,
    /// On the standby, the lag in the owner's last request for a lease.
    pub lag: Option<Duration>,
    /// On the standby, the age of its copy, unless the daemon has restarted since it got that.
    #[serde(default)]
    pub copy_age: Option<Duration>,
    /// On the owner, the latest snapshot that it has taken.
    #[serde(default)]
    pub latest: Option<SnapshotId>,
}
