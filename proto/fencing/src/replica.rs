//! The part of the protocol that runs on the owner and on the standby.
//!
//! The caller must save a new record durably and enforce the resulting [`Permit`] before it sends any
//! further message. The rest of the state may be lost at any time.

use std::time::Duration;

use cluster_types::{NodeId, bug};
use serde::{Deserialize, Serialize};

use crate::{Freshness, Grant, LEASE, LeaseRequest, Moment, Pair, Phase, Snapshot, StandbyReport};

/// For how long a node's containers may write to the volumes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Permit {
    /// They may not write.
    Denied,
    /// They may write until the host's clock shows this [`Moment::uptime`].
    Until(Duration),
    /// They may write without a lease.
    Unlimited,
}

impl Permit {
    /// Returns whether the containers may write at this time.
    #[must_use]
    pub fn allows(self, uptime: Duration) -> bool {
        match self {
            Self::Denied => false,
            Self::Until(deadline) => uptime < deadline,
            Self::Unlimited => true,
        }
    }
}

/// One node's state for a [`Pair`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Replica {
    node: NodeId,
    pair: Pair,
    /// On the owner, the start of its newest lease.
    leased: Option<Moment>,
    /// On the owner, the newest snapshot that the standby has acknowledged.
    acknowledged: Option<Snapshot>,
    /// On the standby, the latest time at which it may have granted a lease.
    last_grant: Moment,
}

impl Replica {
    /// Returns the state of a node that knows only its saved record. An owner has no lease.
    #[must_use]
    pub fn new(node: NodeId, pair: Pair, now: Moment) -> Self {
        let mut replica = Self { node, pair, leased: None, acknowledged: None, last_grant: now };
        replica.restart(now);
        replica
    }

    /// Continues in a new process with a state that may be outdated. A lease from this boot stays valid.
    pub fn restart(&mut self, now: Moment) {
        self.last_grant = if bug!(StandbyForgetsGrants) { Moment { uptime: Duration::ZERO, ..now } } else { now };
    }

    /// Returns the record that the node obeys.
    #[must_use]
    pub fn pair(&self) -> &Pair {
        &self.pair
    }

    /// Returns whether this node is the owner, as far as it knows.
    #[must_use]
    pub fn is_owner(&self) -> bool {
        self.pair.owner == self.node
    }

    /// Obeys a record from the leader, unless the node has a newer one.
    pub fn follow(&mut self, pair: Pair, now: Moment) {
        if pair.epoch <= self.pair.epoch {
            return;
        }
        if pair.pairing != self.pair.pairing {
            // A new standby can take over only with a snapshot, and counts the first one as a lease.
            (self.leased, self.acknowledged) = (Some(now), None);
        }
        self.pair = pair;
    }

    /// Returns for how long this node's containers may write.
    #[must_use]
    pub fn permit(&self, now: Moment) -> Permit {
        if !self.is_owner() {
            return Permit::Denied;
        }
        if !self.pair.needs_lease() {
            return Permit::Unlimited;
        }
        let end = |start: Option<Moment>, length| Some(start.filter(|start| now.since(*start).is_some())?.uptime + length);
        let mut deadline = end(self.leased, LEASE);
        if self.pair.freshness != Freshness::Behind && !bug!(LagUnlimited) {
            deadline = deadline.min(end(self.acknowledged.map(|snapshot| snapshot.taken), self.pair.max_loss));
        }
        deadline.map_or(Permit::Denied, Permit::Until)
    }

    /// Returns whether the containers that write to the volumes must be stopped, and not only paused.
    #[must_use]
    pub fn must_stop(&self) -> bool {
        !self.is_owner() || self.pair.phase == Phase::HandingOver
    }

    /// Returns the request that an owner with a standby must send.
    #[must_use]
    pub fn lease_request(&self, now: Moment) -> Option<LeaseRequest> {
        let lag = self.acknowledged.and_then(|snapshot| now.since(snapshot.taken));
        self.has_standby().then_some(LeaseRequest { epoch: self.pair.epoch, pairing: self.pair.pairing, sent: now, lag })
    }

    /// Accepts a lease from the leader or from the standby.
    pub fn accept_lease(&mut self, grant: Grant, now: Moment) {
        let start = if bug!(LeaseStartsOnArrival) { now } else { grant.requested };
        if is_newer(start, self.leased, now) {
            self.leased = Some(start);
        }
    }

    /// Describes the snapshot that an owner with a standby is about to take. `has_writers` says whether any
    /// container that can write to the volumes exists, even a paused one.
    #[must_use]
    pub fn describe_snapshot(&self, number: u64, has_writers: bool, now: Moment) -> Option<Snapshot> {
        let is_final = self.must_stop() && (!has_writers || bug!(FinalSnapshotTooEarly));
        self.has_standby().then_some(Snapshot {
            pairing: self.pair.pairing,
            number,
            taken: now,
            final_for: is_final.then_some(self.pair.epoch),
        })
    }

    /// Records that the standby has stored a snapshot.
    pub fn acknowledge(&mut self, snapshot: Snapshot, now: Moment) {
        if snapshot.pairing == self.pair.pairing && is_newer(snapshot.taken, self.acknowledged.map(|it| it.taken), now) {
            self.acknowledged = Some(snapshot);
        }
    }

    /// Handles the request of the node `from` on the standby.
    pub fn grant_lease(&mut self, from: NodeId, request: &LeaseRequest, now: Moment) -> Option<Grant> {
        if !self.is_standby_of(from, request.pairing) || (self.pair.is_revoked() && !bug!(StandbyGrantsWhenRevoked)) {
            return None;
        }
        if !bug!(StandbyGrantUncounted) {
            self.last_grant = now;
        }
        Some(Grant { requested: request.sent })
    }

    /// Returns whether a complete snapshot from the node `from` may replace the copy `held`. If so, the caller
    /// must replace it before it makes another report.
    pub fn accept_snapshot(&mut self, from: NodeId, snapshot: &Snapshot, held: Option<&Snapshot>, now: Moment) -> bool {
        let held = held.filter(|held| held.pairing == snapshot.pairing);
        if !self.is_standby_of(from, snapshot.pairing) || held.is_some_and(|held| held.number >= snapshot.number) {
            return false;
        }
        if held.is_none() && !bug!(FirstSnapshotUncounted) {
            // Until it sent this snapshot, the owner may have had no standby, or a lease from another one.
            self.last_grant = now;
        }
        true
    }

    /// Returns the report that a standby with the copy `held` must send.
    #[must_use]
    pub fn report(&self, held: Option<&Snapshot>, now: Moment) -> Option<StandbyReport> {
        let copy = held.copied().filter(|held| held.pairing == self.pair.pairing || bug!(FormerCopyCounts));
        let report = StandbyReport { epoch: self.pair.epoch, has_no_lease: now.outlasts_leases(self.last_grant), copy };
        (self.pair.standby == Some(self.node)).then_some(report)
    }

    fn has_standby(&self) -> bool {
        self.is_owner() && self.pair.standby.is_some()
    }

    fn is_standby_of(&self, owner: NodeId, pairing: u64) -> bool {
        (self.pair.standby, self.pair.owner, self.pair.pairing) == (Some(self.node), owner, pairing)
    }
}

/// Returns whether `candidate` is a past reading of this boot, and later than `known` if that is one too.
fn is_newer(candidate: Moment, known: Option<Moment>, now: Moment) -> bool {
    now.since(candidate).is_some_and(|age| known.and_then(|known| now.since(known)).is_none_or(|known| age < known))
}
