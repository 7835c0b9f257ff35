//! Runs one plan: deploys the stack, performs each step, and samples the views all the while.

use std::fs;
use std::time::{Duration, Instant};

use crate::hosts::{Hosts, pause};
use crate::invariant::{Invariant, Violation};
use crate::outages::clients::{Clients, OUTSIDE};
use crate::outages::model::{LONG_OUTAGE, Model};
use crate::outages::plan::{Plan, Setup, Step};
use crate::outages::sample::Sample;
use crate::outages::stack::{Service, Stack};
use crate::scenario::{Outcome, Scenario};
use crate::terminals::Terminals;

/// The pause between two samples.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(4);
/// How long the operator waits for a command before the next step, and how long if that step is a fault.
const PATIENCE: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(2));
const FIRST_DEPLOY_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a failure takes to reach the clients.
const ONSET: Duration = Duration::from_secs(8);
/// The longest wait for an outage to last a minute.
const MAX_NEGLECT: Duration = Duration::from_secs(80);

pub(crate) struct Run {
    setup: Setup,
    pub(super) hosts: Hosts,
    pub(super) stack: Stack,
    pub(super) terminals: Terminals,
    pub(super) model: Model,
    clients: Option<Clients>,
    epoch: Instant,
    /// The newest sample, unless the managers did not respond.
    pub(super) sample: Option<Sample>,
    samples: usize,
    next_sample: Duration,
    /// What the transcript last said about the clients and the problems.
    description: String,
    step: usize,
    violations: Vec<(usize, Violation)>,
}

impl Scenario for Run {
    type Setup = Setup;
    type Step = Step;

    const STEPS: usize = 10;

    fn plan(seed: u64, length: usize) -> Plan {
        Plan::generate(seed, length)
    }

    fn new(setup: Setup) -> Self {
        let hosts = Hosts::new(3);
        Self {
            setup,
            stack: Stack::create(hosts.lab.directory().join("app"), setup),
            hosts,
            terminals: Terminals::default(),
            model: Model::default(),
            clients: None,
            epoch: Instant::now(),
            sample: None,
            samples: 0,
            next_sample: Duration::ZERO,
            description: String::new(),
            step: 0,
            violations: Vec::new(),
        }
    }

    fn perform_all(&mut self, plan: &Plan, sought: Option<Invariant>) {
        self.deploy_stack();
        for (index, (number, step)) in plan.steps.iter().enumerate() {
            if step.may_end_outage() {
                self.neglect_outage();
            }
            self.step = *number;
            self.heading(&format!("Step {number}: {step:?}"));
            let running = self.terminals.running.len();
            self.perform(*step);
            let is_interrupted = matches!(plan.steps.get(index + 1), Some((_, Step::Inject(_) | Step::RestartDaemon(_))));
            self.watch_until(if is_interrupted { PATIENCE.1 } else { PATIENCE.0 }, |run| run.terminals.running.len() <= running);
            if matches!(step, Step::DeployBroken(..)) && self.setup.is_slow_to_repair {
                self.watch_until(ONSET, |run| !run.model.outages().is_empty());
            }
            if self.violations.iter().any(|(_, violation)| Some(violation.invariant) == sought) {
                return;
            }
        }
        self.watch_until(ONSET, |_| false);
        self.neglect_outage();
        self.settle();
        self.repair_everything();
    }

    fn finish(self) -> Outcome {
        let Self { violations, mut hosts, model, .. } = self;
        Outcome { violations, transcript: std::mem::take(&mut hosts.transcript), tally: model.tally }
    }
}

impl Run {
    fn deploy_stack(&mut self) {
        self.hosts.form();
        self.hosts.lab.import_echo(&[self.hosts.manager()]);
        for line in [&format!("cluster notify add {}", self.start_alert_receiver()), "cluster deploy --yes --detach"] {
            assert!(self.hosts.run(self.hosts.manager(), line), "`{line}` failed");
        }
        self.clients = Some(Clients::start(&self.hosts, self.epoch));
        let is_served = |run: &Self| run.model.serves_all_since(Duration::ZERO);
        assert!(self.watch_until(FIRST_DEPLOY_TIMEOUT, is_served), "the stack does not serve its clients");
        self.model.forget_outages();
    }

    /// Returns the URL of a webhook. Without a channel, no alert would open.
    fn start_alert_receiver(&self) -> String {
        let (lab, directory) = (&self.hosts.lab, self.hosts.lab.disk(OUTSIDE));
        fs::create_dir_all(directory.join("cgi-bin"))
            .and_then(|()| fs::write(directory.join("cgi-bin/alerts"), "#!/bin/sh\ncat >/dev/null\necho\n"))
            .expect("the receiver's script");
        let output =
            lab.shell(OUTSIDE, &format!("cd {} && chmod +x cgi-bin/alerts && busybox httpd -p 9100 >/dev/null 2>&1", directory.display()));
        assert_eq!(output.code, 0, "the receiver of alerts does not start");
        format!("http://{}:9100/cgi-bin/alerts", lab.ip(OUTSIDE))
    }

    /// Lets an outage go on until one has lasted a minute. Most would otherwise be too short to need a problem.
    fn neglect_outage(&mut self) {
        if self.setup.is_slow_to_repair {
            self.watch_until(MAX_NEGLECT, |run| run.model.outages().is_empty() || run.model.tally.count(LONG_OUTAGE) > 0);
        }
    }

    pub(super) fn now(&self) -> Duration {
        self.epoch.elapsed()
    }

    pub(super) fn heading(&mut self, text: &str) {
        self.hosts.transcript.push(format!("## At {} s: {text}", self.now().as_secs()));
    }

    /// Follows the clients, the commands and the views until a condition holds, and returns whether it does.
    pub(super) fn watch_until(&mut self, timeout: Duration, mut holds: impl FnMut(&Self) -> bool) -> bool {
        let deadline = self.now() + timeout;
        loop {
            self.collect();
            if self.now() >= self.next_sample {
                self.take_sample();
            }
            if holds(self) {
                return true;
            }
            if self.now() >= deadline {
                return false;
            }
            pause(Duration::from_millis(500));
        }
    }

    /// Passes the clients' requests to the model, and counts the commands that have ended.
    pub(super) fn collect(&mut self) {
        self.clients.iter().flat_map(Clients::take_requests).for_each(|request| self.model.note(request));
        for (label, code) in self.terminals.reap(&mut self.hosts) {
            // From 6 to 9, the change was accepted, but its tasks failed or took too long.
            self.count_step(&label, matches!(code, 0 | 6..=9));
            self.model.tally.add(format!("invariant CommandsEnd: a command ended with exit code {code}"));
        }
    }

    pub(super) fn count_step(&mut self, label: &str, took_effect: bool) {
        self.model.tally.add(format!("step {label}: {}", if took_effect { "took effect" } else { "was skipped, refused or cut off" }));
    }

    fn take_sample(&mut self) {
        // Each service is explained in turn, which leaves the frozen one alone for most of the time.
        let explained = [self.model.disputed(), vec![Service::ALL[self.samples % Service::ALL.len()]]].concat();
        self.sample = Sample::take(&self.hosts, self.now(), &explained);
        (self.samples, self.next_sample) = (self.samples + 1, self.now() + SAMPLE_INTERVAL);
        let problems = self.sample.as_ref().map_or("the managers do not respond".to_owned(), Sample::describe);
        let description = format!("failing: {:?}, {problems}", self.model.outages().keys());
        if description != self.description {
            self.hosts.transcript.push(format!("   {} s: {description}", self.now().as_secs()));
            self.description = description;
        }
        let Some(sample) = &self.sample else { return self.model.tally.add("sample: the managers did not respond") };
        self.model.tally.add("sample: all views responded");
        for (service, _) in sample.services.iter().filter(|(_, views)| views.health == "sleeping") {
            self.model.tally.add(format!("sample: {} was asleep", service.name()));
        }
        self.model.check(sample).into_iter().for_each(|violation| self.report(violation));
    }

    /// Notes a violation, with what the commands tell a user at that moment.
    pub(super) fn report(&mut self, violation: Violation) {
        self.hosts.transcript.push(format!("!! {:?} at {} s: {}", violation.invariant, self.now().as_secs(), violation.details));
        let named = Service::ALL.into_iter().filter(|service| violation.details.contains(&service.name()));
        for words in ["service ls", "ps"].map(String::from).into_iter().chain(named.map(|service| format!("why {}", service.name()))) {
            let output = self.hosts.query(self.hosts.manager(), 10, &format!("cluster {words} 2>&1"));
            self.hosts.transcript.push(format!("{}$ cluster {words}", self.hosts.manager()));
            self.hosts.transcript.extend(output.out.lines().map(|line| format!("    {line}")));
        }
        self.violations.push((self.step, violation));
    }
}
