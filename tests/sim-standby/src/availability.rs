//! The invariants that keep the protocol from being safe by doing nothing. Each has a condition, and must hold in
//! every step once that has been true for a while, whatever else fails.
//!
//! - `leader lease`: an owner that reaches the leader writes.
//! - `standby lease`: a container whose host reaches its standby keeps writing, even without any daemon.
//! - `takeover`: a current standby that reaches the leader replaces an owner without power.

use cluster_fencing::{Freshness, Phase};
use cluster_seeds::Violation;

use crate::host::index_of;
use crate::world::World;
use crate::{TICKS_PER_SECOND, Tick};

/// The time for a container to stop and start again, and for one snapshot.
const SETTLING_TIME: Tick = 15 * TICKS_PER_SECOND;
/// The takeover delay on a slow clock, and the messages and commits that follow it.
const TAKEOVER_TIME: Tick = 21 * TICKS_PER_SECOND;

/// For how long each condition has been true.
#[derive(Default)]
pub(crate) struct Availability {
    term: u64,
    pairing: u64,
    leader_lease: Tick,
    standby_lease: Tick,
    takeover: Tick,
}

impl World {
    pub(crate) fn check_availability(&mut self, writes: bool) -> Result<(), Violation> {
        let (term, pairing) = (self.managers.term, self.managers.committed.pairing);
        let known = &self.availability;
        let count = |since: Tick, holds: bool| if holds && pairing == known.pairing { since + 1 } else { 0 };
        let next = Availability {
            term,
            pairing,
            leader_lease: count(known.leader_lease, term == known.term && self.owner_reaches_leader()),
            standby_lease: count(known.standby_lease, self.owner_reaches_standby()),
            takeover: count(known.takeover, term == known.term && self.takeover_is_due()),
        };
        let violated = [
            ("leader lease", !writes && next.leader_lease > SETTLING_TIME, "the owner reaches the leader, and does not write"),
            ("standby lease", !writes && next.standby_lease > SETTLING_TIME, "the owner reaches its standby, and does not write"),
            ("takeover", next.takeover > TAKEOVER_TIME, "the owner has no power, and its standby does not take over"),
        ];
        self.availability = next;
        violated.into_iter().find(|it| it.1).map_or(Ok(()), |(invariant, _, text)| Err(Violation { invariant, text: text.to_owned() }))
    }

    fn reaches_leader(&self, index: usize) -> bool {
        let (now, host) = (self.now, &self.hosts[index]);
        let leader = self.managers.leader(&self.hosts, &self.network, now).filter(|_| self.managers.slow_disk_until + SETTLING_TIME <= now);
        leader.is_some_and(|leader| self.network.is_sound(leader.host, index, now))
            && (host.daemon_runs(now) && host.replicator_runs(now) && host.until.disk <= now)
    }

    fn owner_reaches_leader(&self) -> bool {
        self.managers.committed.phase == Phase::Serving && self.reaches_leader(index_of(self.managers.committed.owner))
    }

    fn owner_reaches_standby(&self) -> bool {
        let (now, pair) = (self.now, self.managers.committed);
        let (owner, standby) = (index_of(pair.owner), index_of(pair.standby.unwrap_or(pair.owner)));
        let is_ready = |index: usize| {
            let (host, known) = (&self.hosts[index], self.hosts[index].replica.pair());
            host.replicator_runs(now) && host.until.disk <= now && (known.pairing, known.phase) == (pair.pairing, Phase::Serving)
        };
        self.hosts[owner].has_container && is_ready(owner) && is_ready(standby) && self.network.is_sound(owner, standby, now)
    }

    fn takeover_is_due(&self) -> bool {
        let pair = self.managers.committed;
        let (owner, Some(standby)) = (index_of(pair.owner), pair.standby.map(index_of)) else { return false };
        let is_silent = self.hosts[owner].until.power > self.now && self.network.last_arrival[owner] < self.now;
        is_silent && pair.freshness == Freshness::Current && self.hosts[standby].copy.is_some() && self.reaches_leader(standby)
    }
}
