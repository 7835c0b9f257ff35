//! A host with its clock, its disk and its processes.
//!
//! The *daemon* starts containers and connects the host to the leader. The *replicator* runs the protocol and
//! transfers the snapshots. The *fence* enforces the last permit of the replicator, even if both have died.

use std::time::Duration;

use cluster_fencing::{MAX_DRIFT_PERCENT, Moment, Pair, Permit, RENEWAL_INTERVAL, Replica, SNAPSHOT_INTERVAL, Snapshot};
use cluster_seeds::SeededRng;
use cluster_types::NodeId;

use crate::network::{Envelope, Message, Network};
use crate::{TICKS_PER_SECOND, Tick};

/// The longest time that a container needs to stop.
const STOP_TIME: Tick = 8 * TICKS_PER_SECOND;

pub(crate) fn node_id(index: usize) -> NodeId {
    NodeId::from_bits(index as u128)
}

pub(crate) fn index_of(node: NodeId) -> usize {
    usize::try_from(node.bits()).unwrap_or_default()
}

/// The content of a volume, which the time of its last write identifies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Data(pub(crate) Tick);

#[derive(Debug, Clone, Copy)]
pub(crate) struct StandbyCopy {
    pub(crate) snapshot: Snapshot,
    pub(crate) data: Data,
    pub(crate) taken: Tick,
}

/// When each fault of a host ends.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Outages {
    pub(crate) power: Tick,
    pub(crate) pause: Tick,
    pub(crate) clock: Tick,
    pub(crate) daemon: Tick,
    pub(crate) daemon_pause: Tick,
    pub(crate) replicator: Tick,
    pub(crate) replicator_pause: Tick,
    pub(crate) disk: Tick,
}

pub(crate) struct Host {
    index: usize,
    rng: SeededRng,
    pub(crate) until: Outages,
    pub(crate) clock: Moment,
    /// The milliseconds that the clock counts in a step.
    pub(crate) rate: u64,
    /// By how much the fence is late, on this host's clock.
    fence_delay: Duration,
    pub(crate) replica: Replica,
    /// The state as it was when the record last changed.
    saved: Replica,
    permit: Permit,
    pub(crate) data: Option<Data>,
    pub(crate) copy: Option<StandbyCopy>,
    pub(crate) has_container: bool,
    stops_at: Option<Tick>,
    snapshots: u64,
    next_renewal: Duration,
    next_snapshot: Duration,
}

impl Host {
    pub(crate) fn new(index: usize, pair: Pair, mut rng: SeededRng) -> Self {
        let clock = Moment { boot: rng.next_u64().into(), uptime: rng.millis(0..=100_000) };
        let replica = Replica::new(node_id(index), pair, clock);
        let longest_delay = cluster_fencing::MAX_FENCE_DELAY * (100 - MAX_DRIFT_PERCENT) / 100;
        Self {
            index,
            until: Outages::default(),
            clock,
            rate: 100,
            fence_delay: longest_delay * u32::from(rng.percent(50)),
            replica,
            saved: replica,
            permit: Permit::Denied,
            data: replica.is_owner().then_some(Data(0)),
            copy: None,
            has_container: false,
            stops_at: None,
            snapshots: 0,
            next_renewal: Duration::ZERO,
            next_snapshot: Duration::ZERO,
            rng,
        }
    }

    pub(crate) fn runs(&self, now: Tick) -> bool {
        self.until.power.max(self.until.pause) <= now
    }

    pub(crate) fn daemon_runs(&self, now: Tick) -> bool {
        self.runs(now) && self.until.daemon.max(self.until.daemon_pause) <= now
    }

    pub(crate) fn replicator_runs(&self, now: Tick) -> bool {
        self.runs(now) && self.until.replicator.max(self.until.replicator_pause) <= now
    }

    pub(crate) fn cut_power(&mut self, until: Tick) {
        self.clock = Moment { boot: self.rng.next_u64().into(), uptime: Duration::ZERO };
        self.until = Outages { power: until.max(self.until.power), disk: self.until.disk, ..Outages::default() };
        (self.has_container, self.stops_at, self.permit) = (false, None, Permit::Denied);
        self.kill_replicator(self.until.power);
    }

    pub(crate) fn kill_replicator(&mut self, until: Tick) {
        self.until.replicator = self.until.replicator.max(until);
        if self.rng.percent(50) {
            self.replica = self.saved;
        }
        (self.next_renewal, self.next_snapshot) = (Duration::ZERO, Duration::ZERO);
    }

    /// Advances the clock, and restarts a replicator whose time has come.
    pub(crate) fn begin_step(&mut self, now: Tick) {
        if self.until.power.max(self.until.clock) < now {
            self.clock.uptime += Duration::from_millis(self.rate);
        }
        if self.until.replicator == now {
            self.replica.restart(self.clock);
        }
    }

    /// Handles a message for the replicator.
    pub(crate) fn receive(&mut self, Envelope { from, message, .. }: Envelope, network: &mut Network, now: Tick) {
        let has_space = self.until.disk <= now;
        let mut response = None;
        match message {
            Message::Record(pair) if has_space => self.follow(pair),
            Message::LeaderGrant(grant) | Message::StandbyGrant(grant) => self.replica.accept_lease(grant, self.clock),
            Message::StandbyRequest(request) => {
                response = self.replica.grant_lease(node_id(from), &request, self.clock).map(Message::StandbyGrant);
            }
            Message::Transfer(copy, boot) if has_space && boot == self.clock.boot => {
                if self.replica.accept_snapshot(node_id(from), &copy.snapshot, self.copy.map(|held| held.snapshot).as_ref(), self.clock) {
                    (self.copy, response) = (Some(copy), Some(Message::Stored(copy.snapshot)));
                }
            }
            Message::Stored(snapshot) => self.replica.acknowledge(snapshot, self.clock),
            Message::Record(_) | Message::Transfer(..) | Message::LeaderRequest(_) | Message::Report(_) => {}
        }
        self.permit = self.replica.permit(self.clock);
        response.into_iter().for_each(|response| network.send(self.index, from, response, now));
    }

    fn follow(&mut self, pair: Pair) {
        let (epoch, was_owner) = (self.replica.pair().epoch, self.replica.is_owner());
        self.replica.follow(pair, self.clock);
        if self.replica.pair().epoch == epoch {
            return;
        }
        (self.saved, self.next_renewal) = (self.replica, Duration::ZERO);
        if self.replica.is_owner() != was_owner {
            // A former owner kills its frozen container and sets its data aside.
            self.data = self.copy.take().filter(|_| !was_owner).map(|copy| copy.data);
            (self.has_container, self.stops_at) = (false, None);
        }
    }

    /// Sends the messages that are due. `boots` has the boot ID of each host.
    pub(crate) fn run_replicator(&mut self, managers: usize, boots: &[u128], network: &mut Network, now: Tick) {
        self.permit = self.replica.permit(self.clock);
        let Some(standby) = self.replica.pair().standby.map(index_of) else { return };
        if self.clock.uptime >= self.next_renewal {
            self.next_renewal = self.clock.uptime + RENEWAL_INTERVAL;
            let request = self.replica.lease_request(self.clock);
            request.into_iter().for_each(|request| network.send(self.index, standby, Message::StandbyRequest(request), now));
            let report = self.replica.report(self.copy.map(|held| held.snapshot).as_ref(), self.clock);
            if let Some(message) = request.map(Message::LeaderRequest).or(report.map(Message::Report)).filter(|_| self.daemon_runs(now)) {
                (0..managers).for_each(|manager| network.send(self.index, manager, message, now));
            }
        }
        if self.clock.uptime >= self.next_snapshot
            && self.until.disk <= now
            && let Some((snapshot, data)) = self.replica.describe_snapshot(self.snapshots, self.has_container, self.clock).zip(self.data)
        {
            (self.snapshots, self.next_snapshot) = (self.snapshots + 1, self.clock.uptime + SNAPSHOT_INTERVAL);
            network.send(self.index, standby, Message::Transfer(StandbyCopy { snapshot, data, taken: now }, boots[standby]), now);
        }
    }

    /// Starts or stops the container. The daemon asks the replicator before each start.
    pub(crate) fn run_daemon(&mut self, now: Tick) {
        if self.stops_at.take_if(|at| *at <= now).is_some() {
            (self.has_container, self.next_snapshot) = (false, Duration::ZERO);
        } else if self.has_container && self.replica.must_stop() && self.stops_at.is_none() {
            self.stops_at = Some(now + self.rng.within(1..=STOP_TIME));
        } else if !self.has_container && self.replicator_runs(now) && !self.replica.must_stop() {
            self.has_container = self.data.is_some() && self.permit.allows(self.clock.uptime);
        }
    }

    /// Lets the database write, and returns whether it could.
    pub(crate) fn write(&mut self, now: Tick) -> bool {
        let writes = self.runs(now) && self.has_container && self.permit.allows(self.clock.uptime.saturating_sub(self.fence_delay));
        if writes {
            self.data = Some(Data(now));
        }
        writes
    }
}
