//! Checks notifications from the user's side. A cluster first does routine work, which must send
//! nothing. One lasting fault must then send one message in time, and its repair another. Leaders are
//! killed throughout, also just after they have sent a message.

use std::time::Duration;

use cluster_seeds::{Config, Report, Row, SeededRng};
use cluster_types::alert::Rule;
use cluster_types::{Availability, FailureAction, NodeId, RestartCondition, ServiceMode, ServiceSpec, UpdateOrder};

use super::World;
use crate::client::{Client, NodeEdit, Operation, SpecEdit};
use crate::event::Event;
use crate::fault::Class;

const MINUTE_MS: u64 = 60_000;
const MANAGERS: usize = 3;
const HOSTS: usize = 5;
/// The host that the service `db` is constrained to.
const DB_HOST: usize = 4;
/// The rules that the incidents must exercise.
const EXPECTED_RULES: [Rule; 5] = [Rule::NodeDown, Rule::UpdateFailed, Rule::ServiceDegraded, Rule::JobFailed, Rule::DiskFull];

/// A fault that lasts until it is repaired.
#[derive(Debug, Clone, Copy)]
enum Incident {
    LostHost(usize),
    BadDeploy(&'static str),
    NoRoom,
    FailedJob,
    FullDisk(usize),
}

/// Runs one seed.
pub(crate) fn run(seed: u64, config: Config) -> Report {
    let mut world = World::with_size(seed, config, (MANAGERS, HOSTS), SeededRng::new(seed, 1));
    world.clients.push_mut(Client::new(0, MANAGERS)).is_idle = true;
    if let Err(violation) = world.play_incident() {
        world.context.watch.fail("alerts", violation);
    }
    let inbox = &world.context.inbox;
    let rows = [Row::sum("messages", inbox.received.len() as u64), Row::sum("repeated with the same ID", inbox.repeats)];
    let opened = |rule| inbox.received.iter().filter(|(_, _, alert)| alert.problem.rule == rule && alert.resolved.is_none()).count() as u64;
    let faults = EXPECTED_RULES.map(|rule| Row::sum(rule.word(), opened(rule))).into_iter();
    let faults = faults.chain([Row::sum("no fault", inbox.received.is_empty().into())]).collect();
    let mut report = Report { simulator: crate::ALERT_SIMULATOR.name, faults, ..world.report() };
    report.rows.extend(rows);
    report
}

impl World {
    fn play_incident(&mut self) -> Result<(), String> {
        self.deploy_services();
        while self.context.now < self.seconds * 1_000 && self.context.watch.violation.is_none() {
            self.do_routine_work();
        }
        let Some(incident) = self.choose_incident() else { return self.expect_quiet(0, 6 * MINUTE_MS) };
        self.expect_quiet(0, MINUTE_MS / 2)?;
        let (name, delay) = self.begin(incident);
        let excused = self.disturb(delay)?;
        self.expect_message(&name, 0, delay + excused + MINUTE_MS)?;
        self.expect_quiet(1, 5 * MINUTE_MS)?;
        self.repair(incident);
        self.expect_message(&name, 1, 4 * MINUTE_MS)?;
        self.expect_quiet(2, MINUTE_MS)
    }

    fn deploy_services(&mut self) {
        self.pass_time(5_000);
        let chance = &mut self.context.chance;
        let mut web = spec("web", "good:1", ServiceMode::Replicated { replicas: chance.within(1..=4) });
        web.update.order = if chance.percent(50) { UpdateOrder::StartFirst } else { UpdateOrder::StopFirst };
        web.update.failure_action = if chance.percent(50) { FailureAction::Rollback } else { FailureAction::Pause };
        web.update.monitor = Duration::from_secs(8);
        let mut db = spec("db", "good:1", ServiceMode::Replicated { replicas: 1 });
        db.task.placement.constraints.extend(format!("node.hostname==host-{DB_HOST}").parse());
        let mut job = spec("job", "done:1", ServiceMode::ReplicatedJob { max_concurrent: 1, total: 1 });
        job.task.restart.condition = RestartCondition::None;
        self.request(Operation::AddChannel);
        [web, db, job, spec("agent", "good:1", ServiceMode::Global)]
            .into_iter()
            .for_each(|spec| self.request(Operation::Create(Box::new(spec))));
    }

    /// Rolls out, scales, runs a job, drains a host, or restarts its processes as an upgrade does.
    fn do_routine_work(&mut self) {
        let (host, number) = (self.context.chance.index(DB_HOST), self.context.chance.within(1..=4));
        match self.context.chance.below(5) {
            0 => self.update("web", SpecEdit::Image(format!("good:{number}"))),
            1 => self.update("web", SpecEdit::Replicas(number)),
            2 => self.update("job", SpecEdit::Force),
            3 => {
                for availability in [Availability::Drain, Availability::Active] {
                    self.request(Operation::Node(self.node(host), NodeEdit::Availability(availability)));
                    self.pass_time(10_000);
                }
            }
            _ => {
                self.kill_agent(host, number * 1_000);
                self.kill_manager(host % MANAGERS, number * 1_000);
            }
        }
        self.pass_time(12_000);
    }

    fn choose_incident(&mut self) -> Option<Incident> {
        let chance = &mut self.context.chance;
        match chance.below(10) {
            0..=2 => Some(Incident::LostHost(chance.index(HOSTS))),
            3 | 4 => chance.pick(&["crash:1", "bad:1", "lost:1"]).map(Incident::BadDeploy),
            5 => Some(Incident::NoRoom),
            6 => Some(Incident::FailedJob),
            7 => Some(Incident::FullDisk(chance.index(HOSTS))),
            _ => None,
        }
    }

    /// Starts an incident. Returns the name that its alert must have, and the delay of its rule.
    fn begin(&mut self, incident: Incident) -> (String, u64) {
        self.context.log(&format!("{incident:?} begins"));
        match incident {
            Incident::LostHost(host) => self.lose_power(host, 60 * MINUTE_MS, Class::NodeLoss),
            Incident::BadDeploy(image) => self.update("web", SpecEdit::Image(image.to_owned())),
            Incident::FailedJob => self.update("job", SpecEdit::Image("crash:1".to_owned())),
            Incident::FullDisk(host) => self.context.full_disk = Some(self.node(host)),
            Incident::NoRoom => {
                let mut large = spec("large", "good:1", ServiceMode::Replicated { replicas: HOSTS as u64 + 1 });
                large.task.placement.max_per_node = 1;
                self.request(Operation::Create(Box::new(large)));
            }
        }
        match incident {
            Incident::LostHost(host) => (format!("host-{host}"), if host == DB_HOST { MINUTE_MS } else { 2 * MINUTE_MS }),
            Incident::FullDisk(host) => (format!("host-{host}"), 5 * MINUTE_MS),
            Incident::BadDeploy(_) => ("web".to_owned(), 0),
            Incident::FailedJob => ("job".to_owned(), 0),
            Incident::NoRoom => ("large".to_owned(), 5 * MINUTE_MS),
        }
    }

    fn repair(&mut self, incident: Incident) {
        self.context.log(&format!("{incident:?} is repaired"));
        match incident {
            Incident::LostHost(host) => self.restore_power(host),
            Incident::BadDeploy(_) => self.update("web", SpecEdit::Image("good:9".to_owned())),
            Incident::FailedJob => self.update("job", SpecEdit::Image("done:2".to_owned())),
            Incident::FullDisk(_) => self.context.full_disk = None,
            Incident::NoRoom => self.update("large", SpecEdit::Replicas(1)),
        }
    }

    pub(super) fn restore_power(&mut self, host: usize) {
        self.start_agent(host, self.hosts[host].life, true);
        if let Some(manager) = self.managers.get(host) {
            self.context.after(0, Event::ManagerStart { manager: host, life: manager.life });
        }
    }

    /// Sometimes gets in the way of the first message. Returns by how much that may delay it.
    fn disturb(&mut self, delay: u64) -> Result<u64, String> {
        match self.context.chance.below(6) {
            0 => {
                self.context.inbox.down_until = self.context.now + delay + MINUTE_MS;
                return Ok(2 * MINUTE_MS);
            }
            1 => {
                self.request(Operation::Silence(Duration::from_millis(delay + MINUTE_MS)));
                self.expect_quiet(0, delay + MINUTE_MS - 5_000)?;
            }
            2 | 3 => {
                let wait = self.context.chance.within(0..=delay + MINUTE_MS);
                self.pass_time(wait);
                self.restart_leader();
            }
            _ => {}
        }
        Ok(0)
    }

    /// Waits for the message with this index. The first is an opening, and the second its resolution.
    fn expect_message(&mut self, name: &str, index: usize, within: u64) -> Result<(), String> {
        let deadline = self.context.now + within;
        while self.context.inbox.received.len() <= index && self.context.now < deadline && self.step() {}
        let (_, _, alert) = self.context.inbox.received.get(index).ok_or(format!("message {index} about {name} is late"))?;
        if alert.problem.name != name || alert.resolved.is_some() != (index == 1) {
            return Err(format!("message {index} about {name} is {alert:?}"));
        }
        let wait = self.context.chance.within(0..=4_000);
        self.pass_time(wait);
        self.restart_leader();
        Ok(())
    }

    fn expect_quiet(&mut self, count: usize, millis: u64) -> Result<(), String> {
        self.pass_time(millis);
        self.context.inbox.received.get(count).map_or(Ok(()), |(at, _, alert)| Err(format!("unexpected message at {at} ms: {alert:?}")))
    }

    pub(super) fn restart_leader(&mut self) {
        if let Some(leader) = self.managers.iter().position(|manager| manager.leader.is_some()) {
            self.context.inbox.leader_was_killed(self.context.now);
            self.kill_manager(leader, 2_000);
        }
    }

    pub(super) fn update(&mut self, name: &str, edit: SpecEdit) {
        self.request(Operation::Update(name.to_owned(), edit));
    }

    pub(super) fn request(&mut self, operation: Operation) {
        while self.managers.iter().all(|manager| manager.leader.is_none()) && self.step() {}
        self.context.log(&format!("the client wants {operation}"));
        self.clients[0].submit(operation, &mut self.context);
        while self.clients[0].is_waiting() && self.step() {}
    }

    pub(super) fn pass_time(&mut self, millis: u64) {
        let end = self.context.now + millis;
        while self.context.now < end && self.step() {}
    }

    pub(super) fn node(&self, host: usize) -> NodeId {
        self.hosts[host].node
    }
}

pub(super) fn spec(name: &str, image: &str, mode: ServiceMode) -> ServiceSpec {
    let mut spec = ServiceSpec { name: name.to_owned(), mode, ..ServiceSpec::default() };
    image.clone_into(&mut spec.task.container.image);
    spec
}
