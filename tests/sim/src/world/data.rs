//! Checks data safety from the user's side. An operator runs two databases from Compose files and
//! types random commands, while hosts and disks fail and the databases write numbered records. After
//! the faults, the operator follows the advice of `status`. The [model](crate::invariants::records)
//! judges the outcome.

mod advice;
mod disks;
mod observe;
mod operator;
mod project;
mod statistics;
mod storage;

use std::collections::{BTreeMap, BTreeSet};

use cluster_seeds::{Config, Report, Row, SeededRng};
use cluster_state::View;
use cluster_types::{NodeState, RequestId, TaskId};

use self::operator::Operator;
use self::statistics::{Class, Fired};
use super::World;
use crate::client::{Client, Operation};
use crate::event::Event;
use crate::invariants::convergence;
use crate::invariants::records::{Model, check_recovered};

const MANAGERS: usize = 3;
const CLIENTS: usize = 2;
/// The interval between the writes of a database, and between two looks at `status`.
const ROUND_MS: u64 = 2_000;
/// The time within which the advice must bring the cluster back.
const RECOVERY_TIMEOUT_MS: u64 = 600_000;
/// The number of rounds that the operator waits after the last host has returned.
const MAX_CALM_ROUNDS: u64 = 4;

/// What the data simulator adds to a world.
#[derive(Default)]
pub(super) struct Scenario {
    pub(super) operator: Operator,
    model: Model,
    /// The last committed state. For a moment after a power cut, no manager may have applied it.
    view: View,
    /// The restores whose last entry has been proposed.
    restores: BTreeMap<RequestId, observe::Restore>,
    /// The names of the volumes that were removed.
    removed: BTreeSet<String>,
    /// The term of the current leader, and the time at which it was first seen.
    leader: (u64, u64),
    counts: statistics::Counts,
}

/// Runs one seed.
pub(crate) fn run(seed: u64, config: Config) -> Report {
    let mut chance = SeededRng::new(seed, 4);
    let (hosts, operator) = (MANAGERS + chance.index(2), Operator::new(&mut chance));
    let mut world = World::with_size(seed, config, (MANAGERS, hosts), chance);
    world.context.log(&format!("{:?}", operator.projects));
    world.context.watch.facts = Some(Vec::new());
    world.scenario = Some(Box::new(Scenario { operator, ..Scenario::default() }));
    for client in 0..CLIENTS {
        world.clients.push(Client::new(client, MANAGERS));
        world.context.after_random(1_000..=3_000, Event::Client { client, attempt: 0 });
    }
    world.context.after_random(10_000..=20_000, Event::Fault);
    while world.context.now < config.seconds * 1_000 && world.play_round() {}
    if world.context.watch.violation.is_none() {
        world.follow_advice();
    }
    let fired: Fired = world.scenario.take().map(|scenario| scenario.counts).unwrap_or_default().0;
    let (faults, rare) = statistics::rows(&fired);
    let records = Row::sum("records", world.context.records);
    let mut report = Report { simulator: crate::DATA_SIMULATOR.name, faults, ..world.report() };
    report.rows.extend([records].into_iter().chain(rare));
    report
}

impl World {
    /// Lets time pass and the databases write, and looks at `status`. Returns whether the run can continue.
    fn play_round(&mut self) -> bool {
        self.pass_time(ROUND_MS);
        for host in &mut self.hosts {
            let running: Vec<TaskId> = host.runtime.running().map(|(task, _)| task).collect();
            running.into_iter().for_each(|task| host.write(task, &mut self.context));
        }
        self.observe();
        self.inspect();
        self.context.watch.violation.is_none()
    }

    /// Repairs all faults, and lets the operator work until the cluster is back.
    fn follow_advice(&mut self) {
        self.end_all_faults();
        self.context.is_bucket_down = false;
        (0..self.hosts.len()).for_each(|host| self.mount_disk(host));
        let (begun, mut calm_rounds) = (self.context.now, 0);
        while self.play_round() {
            self.retry_joins();
            self.rejoin();
            let view = self.newest().state.view();
            let is_whole = !self.awaits_hosts() && view.nodes().all(|node| node.status.state == NodeState::Ready);
            calm_rounds = if is_whole && self.hosts.iter().all(|host| host.agent.is_some()) { calm_rounds + 1 } else { 0 };
            let recovered = check_recovered(&self.stopped_services(), &storage::status(&view));
            let verdict = recovered.and_then(|()| convergence::check(self).map_err(|text| ("convergence", text)));
            match verdict {
                Ok(()) if calm_rounds > MAX_CALM_ROUNDS => {
                    self.healed_in = self.context.now - begun;
                    self.check_all_records();
                    return self.check_all(true);
                }
                Err((invariant, text)) if self.context.now > begun + RECOVERY_TIMEOUT_MS => self.context.watch.fail(invariant, text),
                Err(_) if calm_rounds > MAX_CALM_ROUNDS && !self.clients.iter().any(Client::is_waiting) => self.repair_once(),
                Ok(()) | Err(_) => {}
            }
        }
    }

    fn repair_once(&mut self) {
        let view = self.newest().state.view();
        let Some(scenario) = &mut self.scenario else { return };
        let Some((operation, reason)) = scenario.operator.next_repair(&view, &mut self.context.chance) else { return };
        reason.into_iter().for_each(|class| scenario.counts.add(class));
        self.context.log(&format!("the operator wants {operation}"));
        self.clients[0].submit(operation, &mut self.context);
    }

    /// Returns the services that have fewer running containers than replicas, or none at all.
    fn stopped_services(&self) -> Vec<String> {
        let view = self.newest().state.view();
        let runs = |name: &String| {
            let containers = self.hosts.iter().flat_map(|host| host.runtime.running());
            let count = containers.filter(|(_, container)| container.assignment.service_name == *name).count() as u64;
            count > 0 && view.service_by_name(name).is_some_and(|service| service.spec.mode.tasks() == Some(count))
        };
        let projects = self.scenario.iter().flat_map(|scenario| &scenario.operator.projects);
        projects.map(project::Project::service).filter(|name| !runs(name)).collect()
    }

    fn committed_view(&self) -> View {
        self.scenario.as_ref().map(|scenario| scenario.view.clone()).unwrap_or_default()
    }

    fn count(&mut self, class: Class) {
        self.context.log(class.word());
        self.scenario.iter_mut().for_each(|scenario| scenario.counts.add(class));
    }

    /// Has the operator type a command next.
    fn prompt(&mut self, operation: Operation) {
        if let Some(scenario) = &mut self.scenario {
            scenario.operator.queue.push_back(operation);
        }
    }
}
