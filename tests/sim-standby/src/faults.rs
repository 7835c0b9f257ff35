//! The faults and the operator's commands. They come in bursts, and mostly concern the owner, the standby or the
//! leader, so that they overlap with takeovers and with each other.

use std::time::Duration;

use cluster_fencing::{Freshness, MAX_DRIFT_PERCENT, MIN_MAX_LOSS, Phase, Step};
use cluster_seeds::SeededRng;

use crate::host::{index_of, node_id};
use crate::world::World;
use crate::{TICKS_PER_SECOND, Tick};

cluster_seeds::classes! {
    PowerCut => "power cuts",
    HostPause => "paused hosts",
    DaemonCrash => "killed daemons",
    DaemonPause => "paused daemons",
    ReplicatorCrash => "killed replicators",
    ReplicatorPause => "paused replicators",
    ManagersDown => "outages of all managers",
    Partition => "partitions",
    OneWay => "one-way partitions",
    LinkCut => "cut links",
    BadLinks => "slow and lossy links",
    Drift => "drifting clocks",
    FullDisk => "full disks",
    LostCopy => "lost copies",
    SlowLog => "slow commits",
    Election => "spurious elections",
    Handover => "handover commands",
    Force => "takeover commands",
    Cancel => "cancel commands",
    Replace => "replaced standbys",
    Limit => "changes of max-loss",
    Suspend => "suspensions",
}

/// The longest fault.
pub(crate) const MAX_DURATION: Tick = 120 * TICKS_PER_SECOND;

const WEIGHTS: [(Class, usize); 22] = [
    (Class::PowerCut, 4),
    (Class::HostPause, 2),
    (Class::DaemonCrash, 1),
    (Class::DaemonPause, 1),
    (Class::ReplicatorCrash, 3),
    (Class::ReplicatorPause, 1),
    (Class::ManagersDown, 1),
    (Class::Partition, 6),
    (Class::OneWay, 2),
    (Class::LinkCut, 4),
    (Class::BadLinks, 3),
    (Class::Drift, 3),
    (Class::FullDisk, 2),
    (Class::LostCopy, 1),
    (Class::SlowLog, 2),
    (Class::Election, 3),
    (Class::Handover, 4),
    (Class::Force, 4),
    (Class::Cancel, 3),
    (Class::Replace, 3),
    (Class::Limit, 1),
    (Class::Suspend, 2),
];

/// Returns the classes of one run, each as often as its weight. Most runs have only a few, which makes the
/// rare combinations of those much more likely.
pub(crate) fn choose_classes(rng: &mut SeededRng) -> Vec<Class> {
    let share = rng.pick(&[25, 25, 50, 100]).unwrap_or(100);
    WEIGHTS.iter().filter(|_| rng.percent(share)).flat_map(|(class, weight)| std::iter::repeat_n(*class, *weight)).collect()
}

impl World {
    /// Injects a fault, and returns the time until the next one.
    pub(crate) fn inject(&mut self) -> Tick {
        let (class, host, other) = (self.rng.pick(&self.classes).unwrap_or(Class::PowerCut), self.pick_host(), self.pick_host());
        let longest = self.rng.pick(&[3 * TICKS_PER_SECOND, 25 * TICKS_PER_SECOND, MAX_DURATION]).unwrap_or_default();
        // The invariants would not see a fault that ends in the next step.
        let duration = self.rng.within(2..=longest);
        let until = self.now + duration;
        if self.break_host(class, host, until) || self.break_network(class, (host, other), until) || self.command(class, other) {
            self.fired[class as usize] += 1;
            self.log(&format!("{}: hosts {host} and {other}, for {duration} steps", class.word()));
        }
        let longest_gap = if self.rng.percent(80) { 8 } else { 90 };
        self.rng.within(1..=longest_gap * TICKS_PER_SECOND)
    }

    fn pick_host(&mut self) -> usize {
        let (pair, any) = (self.managers.committed, self.rng.index(self.hosts.len()));
        let leader = self.managers.leader(&self.hosts, &self.network, self.now).map_or(any, |leader| leader.host);
        let owner = index_of(pair.owner);
        self.rng.pick(&[owner, owner, pair.standby.map_or(any, index_of), leader, any]).unwrap_or(any)
    }

    fn break_host(&mut self, class: Class, index: usize, until: Tick) -> bool {
        let (pair, host) = (self.managers.committed, &mut self.hosts[index]);
        let extend = |end: &mut Tick| *end = until.max(*end);
        match class {
            Class::PowerCut => host.cut_power(until),
            Class::HostPause => {
                extend(&mut host.until.pause);
                // No lease can protect against an owner whose clock stands still.
                if !host.replica.is_owner() && self.rng.percent(50) {
                    extend(&mut host.until.clock);
                }
            }
            Class::DaemonCrash => extend(&mut host.until.daemon),
            Class::DaemonPause => extend(&mut host.until.daemon_pause),
            Class::ReplicatorCrash => host.kill_replicator(until),
            Class::ReplicatorPause => extend(&mut host.until.replicator_pause),
            Class::FullDisk => extend(&mut host.until.disk),
            // A disk that is lost after the standby's last report leaves nothing to start on, whatever the protocol does.
            Class::LostCopy if pair.phase == Phase::Serving && pair.standby == Some(node_id(index)) && !host.replica.is_owner() => {
                host.cut_power(until);
                host.copy = None;
            }
            Class::Drift => {
                let drift = u64::from(MAX_DRIFT_PERCENT);
                self.hosts.iter_mut().for_each(|host| host.rate = 100 - drift + drift * self.rng.below(3));
            }
            Class::ManagersDown => self.hosts.iter_mut().take(self.managers.count).for_each(|host| extend(&mut host.until.daemon)),
            Class::SlowLog => extend(&mut self.managers.slow_disk_until),
            Class::Election => return self.managers.elect(&self.hosts, &self.network, self.now).is_some(),
            _ => return false,
        }
        true
    }

    fn break_network(&mut self, class: Class, (host, other): (usize, usize), until: Tick) -> bool {
        let all = 0..self.hosts.len();
        let links: Vec<(usize, usize)> = match class {
            Class::Partition | Class::OneWay => {
                all.filter(|it| ![host, other].contains(it)).flat_map(|outside| [(host, outside), (other, outside)]).collect()
            }
            Class::LinkCut if host != other => vec![(host, other)],
            Class::BadLinks => {
                self.network.bad_until[host] = self.network.bad_until[host].max(until);
                return true;
            }
            _ => return false,
        };
        let is_outgoing = self.rng.percent(50);
        for (inside, outside) in links {
            if class != Class::OneWay || is_outgoing {
                self.network.cut(inside, outside, until);
            }
            if class != Class::OneWay || !is_outgoing {
                self.network.cut(outside, inside, until);
            }
        }
        true
    }

    fn command(&mut self, class: Class, host: usize) -> bool {
        let pair = self.managers.committed;
        let step = match class {
            Class::Handover if (pair.phase, pair.freshness) == (Phase::Serving, Freshness::Current) => Step::Enter(Phase::HandingOver),
            Class::Cancel if pair.phase != Phase::Serving => Step::Enter(Phase::Serving),
            Class::Force => Step::Enter(Phase::Revoked { is_forced: true }),
            Class::Replace if self.rng.percent(20) => Step::Assign(None),
            Class::Replace => Step::Assign(Some(node_id((host + 1) % self.hosts.len()))),
            Class::Suspend => Step::Enter(Phase::Suspended),
            Class::Limit => Step::Limit(MIN_MAX_LOSS + Duration::from_secs(20 * self.rng.below(3))),
            _ => return false,
        };
        if self.managers.leader(&self.hosts, &self.network, self.now).is_some() {
            self.managers.command(step);
        }
        self.managers.committed != pair
    }
}
