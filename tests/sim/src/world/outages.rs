//! Checks the diagnosis against what clients experience. An application is updated, drained and broken at
//! random while hosts fail. Three invariants must hold:
//!
//! 1. `reporting`: if the clients of a service fail for a minute, a problem names it. If all is well, there is none.
//! 2. `agreement`: all views name the same cause.
//! 3. `convergence`: once the faults stop, each service converges or has a problem, and no wait for it goes on in silence.

mod application;
mod clients;
mod views;

use cluster_seeds::{Config, Report, Row, SeededRng};
use cluster_types::{Availability, ServiceMode};

use self::application::{HOSTS, MANAGERS, PROGRESS_DEADLINE};
use self::clients::Clients;
use super::World;
use crate::client::{Client, NodeEdit, Operation, SpecEdit};
use crate::fault::Class;

/// The seconds after which a repaired failure is no longer reported, with the time that the repair takes.
const MEMORY: u64 = 13 * 60;
/// The causes that the runs must exercise.
const EXPECTED_CAUSES: [&str; 11] = [
    "node-unavailable",
    "dependency",
    "update-paused",
    "job-failed",
    "job-stuck",
    "rejected",
    "crashing",
    "unschedulable",
    "requests-failing",
    "rolled-back",
    "maintenance",
];

/// The result of a check. The error has the name of the invariant, and what was observed.
type Verdict = Result<(), (&'static str, String)>;

struct Run {
    world: World,
    clients: Clients,
    lost_host: Option<usize>,
    drained_host: Option<usize>,
    has_page: bool,
    releases: u64,
}

/// Runs one seed.
pub(crate) fn run(seed: u64, config: Config) -> Report {
    let mut world = World::with_size(seed, config, (MANAGERS, HOSTS), SeededRng::new(seed, 1));
    world.clients.push_mut(Client::new(0, MANAGERS)).is_idle = true;
    let mut run = Run { world, clients: Clients::default(), lost_host: None, drained_host: None, has_page: false, releases: 1 };
    if let Err((invariant, text)) = run.play() {
        run.world.context.watch.fail(invariant, text);
    }
    let faults = EXPECTED_CAUSES.map(|cause| Row::sum(cause, run.clients.causes.contains(cause).into())).into();
    Report { simulator: crate::OUTAGE_SIMULATOR.name, faults, ..run.world.report() }
}

impl Run {
    fn play(&mut self) -> Verdict {
        self.world.pass_time(5_000);
        let specs = application::specs(&mut self.world.context.chance);
        specs.iter().for_each(|spec| self.world.request(Operation::Create(Box::new(spec.clone()))));
        self.watch(40)?;
        while self.world.context.now < self.world.seconds * 1_000 {
            self.act();
            let seconds = self.world.context.chance.within(1..=50);
            self.watch(seconds)?;
        }
        self.end_faults();
        // An update and its rollback can each take until the deadline.
        self.watch(3 * PROGRESS_DEADLINE.as_secs())?;
        self.eventually(60, views::check_settled)?;
        for spec in &specs {
            self.release(&spec.name, if spec.mode.is_job() { "done" } else { "good" });
            self.world.update(&spec.name, SpecEdit::Force);
            if let ServiceMode::Replicated { replicas } = spec.mode {
                self.world.update(&spec.name, SpecEdit::Replicas(replicas));
            }
        }
        self.watch(60)?;
        self.eventually(MEMORY, views::check_healthy)
    }

    fn act(&mut self) {
        let chance = &mut self.world.context.chance;
        let (host, service) = (chance.index(HOSTS), ["web", "web", "db", "api", "shop", "syslog", "agent"][chance.index(7)]);
        let (image, job) = (["crash", "bad", "lost", "errors"][chance.index(4)], ["migrate", "invoices"][chance.index(2)]);
        let count = chance.within(0..=5);
        match chance.below(14) {
            0..=2 => self.release(service, "good"),
            3 | 4 => self.release(service, image),
            // A job with a server's image never ends.
            5 => self.release(job, "good"),
            6 => self.release(job, if count < 3 { image } else { "done" }),
            7 | 8 => self.switch_power(host),
            9 => self.switch_drain(host),
            10 => self.world.update(service, SpecEdit::Replicas(count)),
            11 => self.world.restart_leader(),
            13 if count < 3 => self.switch_page(),
            _ => self.world.crash_containers(host),
        }
    }

    fn release(&mut self, service: &str, image: &str) {
        self.releases += 1;
        self.world.update(service, SpecEdit::Image(format!("{image}:{}", self.releases)));
    }

    fn switch_page(&mut self) {
        self.has_page = !self.has_page;
        self.world.request(Operation::Maintenance("shop.test".to_owned(), self.has_page));
    }

    fn switch_power(&mut self, host: usize) {
        match self.lost_host.take() {
            Some(lost) => self.world.restore_power(lost),
            None => self.world.lose_power(*self.lost_host.insert(host), 24 * 3_600_000, Class::NodeLoss),
        }
    }

    fn switch_drain(&mut self, host: usize) {
        let (host, availability) = match self.drained_host.take() {
            Some(drained) => (drained, Availability::Active),
            None => (*self.drained_host.insert(host), Availability::Drain),
        };
        // Like the CLI, try again if the node was changed meanwhile.
        let node = self.world.node(host);
        for _ in 0..3 {
            self.world.request(Operation::Node(node, NodeEdit::Availability(availability)));
            if self.world.newest().state.view().node(node).is_some_and(|node| node.spec.availability == availability) {
                break;
            }
        }
    }

    /// Brings the hosts back, and ends the maintenance. The broken releases stay.
    fn end_faults(&mut self) {
        self.lost_host.into_iter().for_each(|host| self.switch_power(host));
        self.drained_host.into_iter().for_each(|host| self.switch_drain(host));
        if self.has_page {
            self.switch_page();
        }
    }

    /// Lets the clients work for some time, and checks the first two invariants.
    fn watch(&mut self, seconds: u64) -> Verdict {
        (0..seconds).try_for_each(|_| {
            self.world.pass_time(1_000);
            self.world.context.watch.violation.is_none().then_some(()).ok_or(("other", String::new()))?;
            self.clients.send_requests(&mut self.world, self.lost_host);
            self.clients.check(&self.world)
        })
    }

    /// Fails unless a check passes within some time. Schedules and the autoscaler never let the cluster rest.
    fn eventually(&mut self, seconds: u64, check: fn(&views::Views<'_>) -> Verdict) -> Verdict {
        let mut outcome = Err(("convergence", "there is no leader".to_owned()));
        for _ in 0..seconds / 5 {
            self.watch(5)?;
            outcome = self.clients.views(&self.world).map_or(outcome, |views| check(&views));
            if outcome.is_ok() {
                break;
            }
        }
        outcome
    }
}
