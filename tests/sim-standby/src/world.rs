//! One run: the hosts and managers under faults, followed by the time to converge.

use std::time::Duration;

use cluster_fencing::{DEFAULT_MAX_LOSS, Freshness, MIN_MAX_LOSS, Pair, Phase, Step};
use cluster_seeds::{Config, Report, Row, SeededRng, Trace, Violation};

use crate::availability::Availability;
use crate::faults::{Class, Fired, MAX_DURATION, choose_classes};
use crate::host::{Data, Host, node_id};
use crate::managers::Managers;
use crate::network::{Envelope, MAX_HOSTS, Message, Network};
use crate::{SIMULATOR, TICKS_PER_SECOND, Tick, safety};

/// The time after the last fault has ended in which the volume must be served with a current standby.
const CONVERGENCE_TIME: Tick = 120 * TICKS_PER_SECOND;

#[derive(Default)]
struct Statistics {
    handovers: u64,
    automatic: u64,
    forced: u64,
    canceled: u64,
    largest_loss: Tick,
    writing: Tick,
}

pub(crate) struct World {
    seed: u64,
    faults_end: Tick,
    next_fault: Tick,
    pub(crate) classes: Vec<Class>,
    pub(crate) now: Tick,
    pub(crate) rng: SeededRng,
    pub(crate) hosts: Vec<Host>,
    pub(crate) managers: Managers,
    pub(crate) network: Network,
    pub(crate) availability: Availability,
    pub(crate) fired: Fired,
    /// The data that the clients expect.
    written: Data,
    statistics: Statistics,
    trace: Trace,
}

impl World {
    pub(crate) fn new(seed: u64, config: Config) -> Self {
        let mut rng = SeededRng::new(seed, 0);
        let (host_count, manager_count) = rng.pick(&[(2, 1), (3, 1), (3, 3), (4, 3), (5, 3), (5, 5)]).unwrap_or((3, 3));
        let max_loss = if rng.percent(50) { MIN_MAX_LOSS } else { DEFAULT_MAX_LOSS };
        let pair = Pair { max_loss, ..Pair::new(node_id(rng.index(host_count))) };
        Self {
            seed,
            faults_end: config.seconds * TICKS_PER_SECOND,
            next_fault: 20 * TICKS_PER_SECOND,
            classes: choose_classes(&mut rng),
            now: 0,
            rng,
            hosts: (0..host_count).map(|index| Host::new(index, pair, SeededRng::new(seed, 3 + index as u128))).collect(),
            managers: Managers::new(manager_count, pair, SeededRng::new(seed, 1)),
            network: Network::new(SeededRng::new(seed, 2)),
            availability: Availability::default(),
            fired: Fired::default(),
            written: Data(0),
            statistics: Statistics::default(),
            trace: Trace::new(config.aloud),
        }
    }

    pub(crate) fn run(mut self) -> Report {
        let violation = self.run_until_converged().err();
        let Statistics { handovers, automatic, forced, canceled, largest_loss, writing } = self.statistics;
        let rows = vec![
            Row::sum("virtual seconds", self.now).per(TICKS_PER_SECOND),
            Row::sum("  with writes", writing).per(TICKS_PER_SECOND),
            Row::maximum("largest automatic loss", largest_loss).per(TICKS_PER_SECOND),
        ];
        let outcomes =
            [("handovers", handovers), ("automatic takeovers", automatic), ("forced takeovers", forced), ("cancellations", canceled)];
        // Like the faults, each outcome must occur in a run of many seeds.
        let faults =
            Row::faults(Class::WORDS, &self.fired).into_iter().chain(outcomes.map(|(name, count)| Row::sum(name, count))).collect();
        let end = format!("virtual second {}", self.now / TICKS_PER_SECOND);
        Report { simulator: SIMULATOR.name, seed: self.seed, end, rows, faults, violation, trace: self.trace }
    }

    fn run_until_converged(&mut self) -> Result<(), Violation> {
        let healed = self.faults_end + MAX_DURATION;
        while self.now < healed + CONVERGENCE_TIME {
            let (writes, pair) = (self.step()?, self.managers.committed);
            if self.now > healed && writes && (pair.phase, pair.freshness) == (Phase::Serving, Freshness::Current) {
                return Ok(());
            }
            if self.now >= self.next_fault && self.now < self.faults_end {
                self.next_fault = self.now + self.inject();
                self.check_commits()?;
            }
        }
        Err(Violation { invariant: "convergence", text: format!("all faults have ended, and the record is {:?}", self.managers.committed) })
    }

    /// Returns whether the database has written in this step.
    fn step(&mut self) -> Result<bool, Violation> {
        self.now += 1;
        let (now, mut boots) = (self.now, [0; MAX_HOSTS]);
        for (host, boot) in self.hosts.iter_mut().zip(&mut boots) {
            host.begin_step(now);
            *boot = host.clock.boot;
        }
        while let Some(envelope) = self.network.next_due(now) {
            self.deliver(envelope);
        }
        if let Some(leader) = self.managers.step(&self.hosts, &mut self.network, now) {
            self.log(&format!("host {leader} is elected"));
        }
        self.check_commits()?;
        let mut writes = false;
        for (index, host) in self.hosts.iter_mut().enumerate() {
            if host.replicator_runs(now) {
                host.run_replicator(self.managers.count, &boots, &mut self.network, now);
            }
            if host.daemon_runs(now) {
                host.run_daemon(now);
            }
            if host.write(now) {
                safety::check_writer(&self.managers.committed, index)?;
                (writes, self.written) = (true, Data(now));
            }
        }
        self.statistics.writing += u64::from(writes);
        self.check_availability(writes).map(|()| writes)
    }

    /// A dead process loses a message, and a paused one finds it when it continues.
    fn deliver(&mut self, envelope: Envelope) {
        let host = &mut self.hosts[envelope.to];
        let is_for_manager = matches!(envelope.message, Message::LeaderRequest(_) | Message::Report(_));
        let needs_daemon = is_for_manager || matches!(envelope.message, Message::Record(_) | Message::LeaderGrant(_));
        let (until, mut dead, mut paused) = (host.until, host.until.power, host.until.pause);
        if needs_daemon {
            (dead, paused) = (dead.max(until.daemon), paused.max(until.daemon_pause));
        }
        if !is_for_manager {
            (dead, paused) = (dead.max(until.replicator), paused.max(until.replicator_pause));
        }
        if dead > self.now {
            return;
        }
        if paused > self.now {
            self.network.deliver_at(paused, envelope);
        } else if is_for_manager {
            self.managers.receive(envelope, host);
        } else {
            host.receive(envelope, &mut self.network, self.now);
        }
    }

    fn check_commits(&mut self) -> Result<(), Violation> {
        for (before, step) in std::mem::take(&mut self.managers.commits) {
            self.log(&format!("epoch {}, owner {}: {step:?}", before.epoch + 1, before.owner.bits()));
            if self.rng.percent(30) {
                // The nodes are about to learn of the step, which is when a fault is the most dangerous.
                self.next_fault = self.now + self.rng.below(4);
            }
            self.statistics.canceled += u64::from(step == Step::Enter(Phase::Serving));
            if step != Step::Promote {
                continue;
            }
            let lost;
            (self.written, lost) = safety::check_promotion(&before, &self.hosts, self.written)?;
            match before.phase {
                Phase::Revoked { is_forced: true } => self.statistics.forced += 1,
                Phase::Revoked { is_forced: false } => {
                    self.statistics.automatic += 1;
                    self.statistics.largest_loss = self.statistics.largest_loss.max(lost);
                }
                Phase::Serving | Phase::HandingOver | Phase::Suspended => self.statistics.handovers += 1,
            }
        }
        Ok(())
    }

    pub(crate) fn log(&mut self, text: &str) {
        self.trace.log(Duration::from_millis(self.now * 1_000 / TICKS_PER_SECOND), text);
    }
}
