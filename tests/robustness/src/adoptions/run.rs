//! Runs one plan. At its end, the database returns to Docker, is adopted again, and the adoption is finished.

use std::time::{Duration, Instant};

use crate::adoptions::docker::Docker;
use crate::adoptions::model::Model;
use crate::adoptions::plan::{self, Plan, Setup, Step};
use crate::data::Client;
use crate::faults::{Fault, Role};
use crate::hosts::{Host, Hosts, pause};
use crate::invariant::{Invariant, Violation};
use crate::scenario::{Outcome, Scenario};
use crate::tally::Tally;
use crate::terminals::Terminals;

/// How long the commands, and then the adoption, may take after the last fault.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(150);
const ADOPT: &str = "adopt app --yes --timeout 40s";
const BACK: &str = "adopt app --back --timeout 40s";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Side {
    Docker,
    Cluster,
}

pub(crate) struct Run {
    setup: Setup,
    client: Client,
    terminals: Terminals,
    docker: Docker,
    hosts: Hosts,
    model: Model,
    /// Whether the cluster has a record of an adoption. Before that, it cannot know that Docker has the database.
    was_adopted: bool,
    step: usize,
    violations: Vec<(usize, Violation)>,
    tally: Tally,
}

impl Scenario for Run {
    type Setup = Setup;
    type Step = Step;
    const STEPS: usize = 25;

    fn plan(seed: u64, length: usize) -> Plan {
        plan::generate(seed, length)
    }

    fn new(setup: Setup) -> Self {
        let (hosts, client) = (Hosts::new(setup.managers), Client::start());
        let (docker, (terminals, model, violations, tally)) = (Docker::new(setup, &hosts), Default::default());
        Self { setup, client, terminals, docker, hosts, model, was_adopted: false, step: 0, violations, tally }
    }

    /// Every violation ends the run, because the later steps would only repeat it.
    fn perform_all(&mut self, plan: &Plan, _: Option<Invariant>) {
        self.hosts.form();
        self.docker.install(&mut self.hosts);
        self.client.keep_writing(self.hosts.entries());
        self.settle();
        for (number, step) in &plan.steps {
            if self.violations.is_empty() {
                self.step = *number;
                self.hosts.transcript.push(format!("## Step {number} at {} s: {step:?}", self.client.now().as_secs()));
                self.perform(*step);
                self.collect();
            }
        }
        if self.violations.is_empty() && self.settle() == Some(Side::Cluster) {
            self.expect(BACK, Side::Docker);
        }
        self.expect(ADOPT, Side::Cluster);
        self.expect("adopt app --finish --yes", Side::Cluster);
    }

    fn finish(self) -> Outcome {
        let Self { violations, mut hosts, tally, .. } = self;
        Outcome { violations, transcript: std::mem::take(&mut hosts.transcript), tally }
    }
}

impl Run {
    fn perform(&mut self, step: Step) {
        let (manager, has_docker) =
            (self.hosts.manager(), !matches!(self.hosts.fault, Some((Fault::PowerCut(_), host)) if host == self.setup.host));
        let has_manager = !self.hosts.is_faulty(manager);
        match step {
            Step::Adopt if has_manager => self.terminals.start(&mut self.hosts, "switch", ADOPT),
            Step::Back if has_manager => self.terminals.start(&mut self.hosts, "return", BACK),
            Step::Wait(milliseconds) => pause(Duration::from_millis(milliseconds)),
            Step::Settle => drop(self.settle()),
            // On a full disk, Docker's own deploy removes the container and cannot create the next.
            Step::DeployToDocker if has_docker && !matches!(self.hosts.fault, Some((Fault::FullDisk(_), _))) => {
                let result = if self.docker.deploy(&mut self.hosts) { "accepted" } else { "refused" };
                self.tally.add(format!("deploy to Docker {result}"));
            }
            Step::DeployToCluster if has_manager && (self.was_adopted || self.state().contains(" adoption ")) => {
                let result = if self.docker.deploy_to_cluster(&mut self.hosts) { "accepted" } else { "refused" };
                self.tally.add(format!("deploy to the cluster {result}"));
            }
            Step::Forget if self.settle() == Some(Side::Cluster) => {
                if self.hosts.run(self.hosts.manager(), "cluster adopt app --forget") {
                    self.report(Invariant::OneSideServes, "an adoption that can still return was forgotten".to_owned());
                }
                self.tally.add("forgetting refused");
            }
            // While Docker has the database, it would delete the volume of a container that is restarting.
            Step::PruneDocker if self.settle() == Some(Side::Cluster) => {
                self.docker.run(&mut self.hosts, "docker system prune --all --volumes --force");
                self.tally.add("Docker pruned");
            }
            Step::RestartDocker if !self.hosts.is_faulty(self.setup.host) => {
                self.docker.run(&mut self.hosts, "kill -KILL $(cat /run/docker.pid); sleep 0.2");
                self.docker.start(&self.hosts);
            }
            Step::RestartService if has_manager => drop(self.hosts.run(manager, "cluster service update --detach --force app-db")),
            Step::PruneVolumes if has_manager => drop(self.hosts.run(manager, "cluster volume prune --all --force")),
            Step::RestartDaemon(role) => drop(self.hosts.restart_daemon(self.host_with(role))),
            Step::Inject(fault) => {
                self.repair();
                self.hosts.begin_fault(fault, self.host_with(fault.role().unwrap_or(Role::Database)));
                self.tally.add(if self.terminals.running.is_empty() { "fault at rest" } else { "fault during a command" });
            }
            Step::Repair => self.repair(),
            _ => {}
        }
    }

    fn host_with(&self, role: Role) -> Host {
        self.hosts.leader().filter(|_| role == Role::Leader).unwrap_or(self.setup.host)
    }

    fn repair(&mut self) {
        self.hosts.end_fault();
        self.docker.start(&self.hosts);
    }

    fn report(&mut self, invariant: Invariant, details: String) {
        self.hosts.transcript.push(format!("!! {invariant:?}: {details}"));
        self.violations.push((self.step, Violation { invariant, details }));
    }

    fn collect(&mut self) {
        for (label, code) in self.terminals.reap(&mut self.hosts) {
            self.was_adopted |= [0, 8].contains(&code);
            self.tally.add(format!("{label} exited with {code}"));
        }
        let found = Vec::from_iter(self.client.take_responses().iter().filter_map(|response| self.model.acknowledge(response)));
        found.into_iter().take(1).for_each(|violation| self.report(violation.invariant, violation.details));
    }

    fn wait_for<T>(&mut self, mut check: impl FnMut(&mut Self) -> Option<T>) -> Option<T> {
        let began = Instant::now();
        loop {
            let found = check(self);
            self.collect();
            if found.is_some() || began.elapsed() > SETTLE_TIMEOUT {
                return found;
            }
            pause(Duration::from_millis(500));
        }
    }

    fn state(&self) -> String {
        self.hosts.query(self.hosts.manager(), 30, "cluster adopt").out
    }

    /// Returns the side that serves, if the adoption rests and says the same.
    fn serving_side(&self) -> Option<Side> {
        let state = self.state();
        let is_open = state.contains(" adoption ");
        let is_serving = self.hosts.are_ready() && !self.client.write_through(&self.hosts.entries()).is_empty();
        match self.docker.runs_database(&self.hosts) {
            true => (state.contains("can be adopted") && !is_open).then_some(Side::Docker),
            false => (state.contains("can still return") || !is_open && !state.contains("app")).then_some(Side::Cluster),
        }
        .filter(|_| is_serving)
    }

    fn settle(&mut self) -> Option<Side> {
        self.repair();
        if self.wait_for(|run| run.terminals.running.is_empty().then_some(())).is_none() {
            self.report(Invariant::CommandsEnd, format!("{} has not ended: {}", self.terminals.running[0].line, self.state()));
            return None;
        }
        let side = self.wait_for(|run| run.serving_side());
        match side {
            Some(side) => self.tally.add(format!("settled in {side:?}")),
            None => self.report(Invariant::OneSideServes, self.state()),
        }
        side
    }

    /// Without faults, a command must succeed, and its side must serve.
    fn expect(&mut self, words: &str, side: Side) {
        if self.violations.is_empty() {
            let has_succeeded = self.hosts.run(self.hosts.manager(), &format!("cluster {words}"));
            if self.settle().is_some_and(|found| found != side || !has_succeeded) {
                self.report(Invariant::OneSideServes, format!("`cluster {words}` has not left the database with {side:?}"));
            }
        }
    }
}
