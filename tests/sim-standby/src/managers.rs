//! A model of Raft with one record. Only the leader of the newest term can commit or confirm anything, and only
//! with a majority. A former leader keeps acting on its outdated record until it meets its successor.

use cluster_fencing::{Arbiter, LeaseRequest, Pair, Step};
use cluster_seeds::SeededRng;
use cluster_types::bug;

use crate::host::{Host, node_id};
use crate::network::{Envelope, Message, Network};
use crate::{TICKS_PER_SECOND, Tick};

#[derive(Clone, Copy)]
struct Proposal {
    due: Tick,
    epoch: u64,
    step: Step,
}

pub(crate) struct Leader {
    pub(crate) host: usize,
    term: u64,
    pub(crate) applied: Pair,
    pub(crate) arbiter: Arbiter,
    proposal: Option<Proposal>,
    /// The requests that wait for a confirmation of the leadership, and those that have it.
    unconfirmed: Vec<(usize, LeaseRequest)>,
    confirmed: Vec<(usize, LeaseRequest)>,
}

pub(crate) struct Managers {
    /// The managers are the hosts below this index.
    pub(crate) count: usize,
    rng: SeededRng,
    pub(crate) term: u64,
    pub(crate) committed: Pair,
    leaders: Vec<Leader>,
    /// The last proposal of the newest term, which the next leader may find in its log.
    undecided: Option<Proposal>,
    election_at: Option<Tick>,
    pub(crate) slow_disk_until: Tick,
    /// The steps that were committed and not yet checked, each with the record before it.
    pub(crate) commits: Vec<(Pair, Step)>,
}

impl Managers {
    pub(crate) fn new(count: usize, committed: Pair, rng: SeededRng) -> Self {
        Self {
            count,
            rng,
            term: 0,
            committed,
            leaders: Vec::new(),
            undecided: None,
            election_at: None,
            slow_disk_until: 0,
            commits: Vec::new(),
        }
    }

    /// Returns the leader of the newest term, if it is running and has a majority.
    pub(crate) fn leader(&self, hosts: &[Host], network: &Network, now: Tick) -> Option<&Leader> {
        self.leaders.iter().find(|leader| leader.term == self.term && self.has_majority(leader.host, hosts, network, now))
    }

    fn has_majority(&self, host: usize, hosts: &[Host], network: &Network, now: Tick) -> bool {
        let votes = (0..self.count).filter(|voter| hosts[*voter].daemon_runs(now) && network.connects(host, *voter, now)).count();
        hosts[host].daemon_runs(now) && votes * 2 > self.count
    }

    /// Elects any manager that has a majority, and returns it.
    pub(crate) fn elect(&mut self, hosts: &[Host], network: &Network, now: Tick) -> Option<usize> {
        let candidates = Vec::from_iter((0..self.count).filter(|host| self.has_majority(*host, hosts, network, now)));
        let host = self.rng.pick(&candidates)?;
        if let Some(proposal) = self.undecided.take().filter(|_| self.rng.percent(50)) {
            self.commit(proposal);
        }
        (self.term, self.election_at) = (self.term + 1, None);
        self.leaders.retain(|leader| leader.host != host);
        let (term, applied, arbiter) = (self.term, self.committed, Arbiter::new(hosts[host].clock));
        self.leaders.push(Leader { host, term, applied, arbiter, proposal: None, unconfirmed: Vec::new(), confirmed: Vec::new() });
        Some(host)
    }

    fn commit(&mut self, Proposal { epoch, step, .. }: Proposal) {
        if let Ok(next) = self.committed.after(epoch, step) {
            self.commits.push((std::mem::replace(&mut self.committed, next), step));
        }
    }

    /// Commits a user's step at once, so it can overtake a proposal of the leader.
    pub(crate) fn command(&mut self, step: Step) {
        self.commit(Proposal { due: 0, epoch: self.committed.epoch, step });
    }

    /// Handles a message for a manager.
    pub(crate) fn receive(&mut self, Envelope { from, to, message }: Envelope, host: &Host) {
        let Some(leader) = self.leaders.iter_mut().find(|leader| leader.host == to) else { return };
        match message {
            Message::LeaderRequest(request) => leader.unconfirmed.push((from, request)),
            Message::Report(report) => leader.arbiter.record_report(&leader.applied, node_id(from), &report, host.clock),
            _ => {}
        }
    }

    /// Runs one step of each leader, and returns a manager that has won an election.
    pub(crate) fn step(&mut self, hosts: &[Host], network: &mut Network, now: Tick) -> Option<usize> {
        self.leaders.retain(|leader| hosts[leader.host].until.power.max(hosts[leader.host].until.daemon) < now);
        let current = self.leader(hosts, network, now).map(|leader| leader.host);
        for mut leader in std::mem::take(&mut self.leaders) {
            let is_current = current == Some(leader.host);
            if hosts[leader.host].daemon_runs(now) {
                self.lead(&mut leader, is_current, hosts, network, now);
                if !is_current && current.is_some_and(|current| network.connects(current, leader.host, now)) && self.rng.percent(20) {
                    continue;
                }
            }
            self.leaders.push(leader);
        }
        self.election_at =
            if current.is_some() { None } else { self.election_at.or(Some(now + self.rng.within(2..=3 * TICKS_PER_SECOND))) };
        self.election_at.filter(|at| *at <= now).and_then(|_| self.elect(hosts, network, now))
    }

    fn lead(&mut self, leader: &mut Leader, is_current: bool, hosts: &[Host], network: &mut Network, now: Tick) {
        let clock = hosts[leader.host].clock;
        for (from, request) in leader.confirmed.drain(..) {
            let grant = leader.arbiter.grant_lease(&leader.applied, node_id(from), &request, clock);
            grant.into_iter().for_each(|grant| network.send(leader.host, from, Message::LeaderGrant(grant), now));
        }
        let has_changed = is_current && leader.applied != self.committed;
        if has_changed {
            leader.applied = self.committed;
        }
        if has_changed || now.is_multiple_of(TICKS_PER_SECOND) {
            (0..hosts.len()).for_each(|host| network.send(leader.host, host, Message::Record(leader.applied), now));
        }
        if is_current || bug!(LeadershipUnconfirmed) {
            leader.confirmed.append(&mut leader.unconfirmed);
        }
        if let Some(proposal) = leader.proposal.take_if(|proposal| is_current && proposal.due <= now) {
            self.undecided = None;
            self.commit(proposal);
        } else if leader.proposal.is_none()
            && let Some(step) = leader.arbiter.decide(&leader.applied, clock).or_else(|| self.place_standby(leader, hosts, clock))
        {
            let delay = if self.slow_disk_until > now { 8 * TICKS_PER_SECOND } else { 2 };
            leader.proposal = Some(Proposal { due: now + self.rng.within(1..=delay), epoch: leader.applied.epoch, step });
            if leader.term == self.term {
                self.undecided = leader.proposal;
            }
        }
    }

    /// Stands in for the scheduler, which picks any node after a while.
    fn place_standby(&mut self, leader: &Leader, hosts: &[Host], clock: cluster_fencing::Moment) -> Option<Step> {
        let mean_wait = match leader.applied.standby {
            None => 3 * TICKS_PER_SECOND,
            Some(_) if leader.arbiter.may_replace_standby(&leader.applied, clock) => 60 * TICKS_PER_SECOND,
            Some(_) => return None,
        };
        (self.rng.below(mean_wait) == 0).then(|| Step::Assign(Some(node_id(self.rng.index(hosts.len())))))
    }
}
