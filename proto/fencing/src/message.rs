//! The messages between the owner, the standby and the leader. Each may be lost, delayed or repeated. The
//! connection tells the receiver which node has sent a message.

use std::time::Duration;

use cluster_types::NamedId;
use cluster_types::standby::{NodeReport, Order};
use serde::{Deserialize, Serialize};

use crate::Moment;

/// The owner's request for a lease, which it sends to the leader and to the standby.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseRequest {
    /// The [`Pair::epoch`](crate::Pair::epoch) that the owner obeys.
    pub epoch: u64,
    /// The [`Pair::pairing`](crate::Pair::pairing) of that epoch.
    pub pairing: u64,
    /// When the request was sent, by the owner's clock.
    pub sent: Moment,
    /// The age of the newest snapshot that the standby has acknowledged, if the owner knows of one.
    pub lag: Option<Duration>,
}

/// A granted lease. It starts when its request was sent, so a delay only shortens it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The [`LeaseRequest::sent`] of the request.
    pub requested: Moment,
}

/// The description of a snapshot. The standby stores it with the data, and returns it as its
/// acknowledgment once both are durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Snapshot {
    /// The [`Pair::pairing`](crate::Pair::pairing) for which it was taken.
    pub pairing: u64,
    /// A number that increases with each snapshot of the owner, also across reboots.
    pub number: u64,
    /// A time before which the snapshot has all writes, by the owner's clock.
    pub taken: Moment,
    /// The epoch of a handover, if the owner had stopped writing for it.
    pub final_for: Option<u64>,
}

/// What the standby tells the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyReport {
    /// The [`Pair::epoch`](crate::Pair::epoch) that the standby obeys.
    pub epoch: u64,
    /// Whether all leases that the standby has granted have ended.
    pub has_no_lease: bool,
    /// The newest complete snapshot of the current pairing.
    pub copy: Option<Snapshot>,
}

/// A node's request to the leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ToLeader {
    /// Reports on all sets of the node, and asks for their orders.
    Sync(Vec<NodeReport>),
    /// Asks for a lease on a set.
    Lease(NamedId, LeaseRequest),
    /// Reports on the standby's copy of a set.
    Report(NamedId, StandbyReport),
    /// Asks to suspend the node's sets, because its daemon is about to stop, and asks for the resulting orders.
    Suspend,
}

/// The leader's response to a [`ToLeader`].
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct FromLeader {
    /// The orders for all sets in which the node has a part, if it has asked for them.
    pub orders: Vec<Order>,
    /// The lease, if one was granted.
    pub grant: Option<Grant>,
}
