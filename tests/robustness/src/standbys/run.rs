//! Runs one plan. At its end, the standby is removed, which must leave nothing behind.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::faults::{Fault, Role};
use crate::hosts::{Host, Hosts, pause, text};
use crate::invariant::{Invariant, Violation};
use crate::scenario::{Outcome, Scenario};
use crate::standbys::model::{DATABASE, Model};
use crate::standbys::plan::{self, Plan, Setup, Step};
use crate::tally::Tally;
use crate::terminals::Terminals;

/// How long the commands, and then the database, may take after the last fault. A conversion that has failed is repeated
/// after five minutes.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(400);
/// The volume's `max_loss`, and the time that its container has to freeze.
const MAX_LOSS_SECONDS: f64 = 20.0 + 2.0;

pub(crate) struct Run {
    terminals: Terminals,
    hosts: Hosts,
    model: Model,
    /// How much of the ledger the model has read.
    offset: usize,
    has_standby: bool,
    version: usize,
    began: Instant,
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
        let (hosts, (terminals, model, violations, tally)) = (Hosts::new(setup.managers), Default::default());
        Self { terminals, hosts, model, offset: 0, has_standby: true, version: 0, began: Instant::now(), step: 0, violations, tally }
    }

    /// Every violation ends the run, because the later steps would only repeat it.
    fn perform_all(&mut self, plan: &Plan, _: Option<Invariant>) {
        fs::create_dir_all(self.ledger()).and_then(|()| fs::write(self.ledger().join("database"), DATABASE)).expect("the project");
        self.hosts.form();
        self.hosts.lab.create_hosts_target(self.hosts.manager(), "--schedule never --verify never");
        self.settle();
        let ending = [Step::Settle, Step::Convert(false), Step::Settle].map(|step| (plan.steps.last().map_or(0, |it| it.0), step));
        for (number, step) in plan.steps.iter().chain(&ending) {
            if self.violations.is_empty() {
                self.step = *number;
                self.hosts.transcript.push(format!("## Step {number} at {} s: {step:?}", self.began.elapsed().as_secs()));
                self.perform(*step);
                self.collect();
            }
        }
        let has_pool = |run: &Self, host: &Host| run.hosts.lab.disk(host).join("volumes/.standby/pool.img").exists();
        let is_clean = |run: &mut Self| run.remove_old_copies() && !run.hosts.members.iter().any(|host| has_pool(run, host));
        if self.violations.is_empty() && !self.wait_for(is_clean) {
            self.report(Invariant::RepairEndsProblems, "a pool remains without any standby");
        }
    }

    fn finish(mut self) -> Outcome {
        self.model.moves.iter().for_each(|has_lost| self.tally.add(if *has_lost { "move with a loss" } else { "move without a loss" }));
        Outcome { violations: self.violations, transcript: std::mem::take(&mut self.hosts.transcript), tally: self.tally }
    }
}

impl Run {
    fn perform(&mut self, step: Step) {
        let has_manager = !self.hosts.is_faulty(self.hosts.manager());
        match step {
            Step::Wait(milliseconds) => pause(Duration::from_millis(milliseconds)),
            Step::Settle => self.settle(),
            Step::Failover(fault) => self.fail_over(fault),
            Step::Inject(fault) => self.inject(fault),
            Step::Repair => self.hosts.end_fault(),
            Step::Reboot(role) | Step::RestartDaemon(role) | Step::PauseDaemon(role, _) => self.interrupt(step, self.host_with(role)),
            _ if !has_manager => {}
            Step::Drain(role) => {
                let words = format!("node drain {}", self.host_with(role));
                self.hosts.activate_nodes();
                self.terminals.start(&mut self.hosts, "drain", &words);
            }
            Step::Move(index) => {
                let words = format!("volume move --to {} app_data app_extra", self.hosts.members[index]);
                self.terminals.start(&mut self.hosts, "move", &words);
            }
            Step::Takeover => {
                self.model.allowance = f64::MAX;
                self.terminals.start(&mut self.hosts, "takeover", "volume takeover --yes app_data");
            }
            Step::Backup => self.terminals.start(&mut self.hosts, "backup", "volume backup app_data"),
            Step::Deploy => {
                self.version += 1;
                self.deploy();
            }
            Step::Convert(has_standby) => {
                self.has_standby = has_standby;
                self.deploy();
            }
        }
    }

    fn ledger(&self) -> PathBuf {
        self.hosts.lab.directory().join("app/ledger")
    }

    fn deploy(&mut self) -> bool {
        let (ledger, standby) = (self.ledger(), if self.has_standby { "{max_loss: 20s}" } else { "false" });
        let environment = format!("NODE: '{{{{.Node.Hostname}}}}', TASK: '{{{{.Task.ID}}}}', VERSION: {}", self.version);
        let volumes = format!("['data:/data', 'extra:/extra', '{}:/ledger']", ledger.display());
        let service = format!("image: web, command: [sh, /ledger/database], environment: {{{environment}}}, volumes: {volumes}");
        let file = format!("services:\n  db: {{{service}}}\nvolumes:\n  data: {{x-standby: {standby}}}\n  extra:\n");
        fs::write(ledger.with_file_name("compose.yaml"), file).expect("the Compose file");
        self.hosts.run(self.hosts.manager(), "cluster deploy --detach")
    }

    fn volume(&self) -> Value {
        let mut volumes = self.hosts.list(self.hosts.manager(), "volume ls --filter name=app_data").unwrap_or_default().into_iter();
        volumes.find(|volume| volume["Name"] == "app_data").unwrap_or_default()
    }

    fn host_with(&self, role: Role) -> Host {
        let host = match role {
            Role::Database => self.hosts.member(self.model.host()),
            Role::Leader => self.hosts.leader(),
            Role::Other => self.hosts.member(&text(&self.volume()["Standby"], "Node")),
        };
        host.unwrap_or(self.hosts.members[2])
    }

    fn allow_takeover(&mut self) {
        self.collect();
        self.model.allowance = self.model.allowance.max(MAX_LOSS_SECONDS);
    }

    fn inject(&mut self, fault: Fault) {
        self.hosts.end_fault();
        self.allow_takeover();
        self.hosts.begin_fault(fault, self.host_with(fault.role().unwrap_or(Role::Database)));
    }

    /// Takes a host or its daemon away for a moment.
    fn interrupt(&mut self, step: Step, host: Host) {
        if self.hosts.is_faulty(host) {
            return;
        }
        self.hosts.transcript.push(format!("# {step:?} on {host}"));
        self.tally.add(if self.hosts.fault.is_some() { "second fault" } else { "short fault" });
        if let Step::PauseDaemon(_, milliseconds) = step {
            self.hosts.lab.kill_daemon(host, "TERM");
            pause(Duration::from_millis(milliseconds));
            return self.hosts.lab.start(host);
        }
        self.allow_takeover();
        if matches!(step, Step::Reboot(_)) {
            self.hosts.power_off(host);
            self.hosts.power_on(host);
        } else {
            self.hosts.restart_daemon(host);
        }
    }

    fn fail_over(&mut self, fault: Fault) {
        self.settle();
        let host = self.host_with(Role::Database);
        if self.violations.is_empty() && self.has_standby && self.hosts.managers != [host] {
            self.inject(fault);
            if !self.wait_for(|run| run.model.host() != host) {
                self.report(Invariant::ServicesSettle, "the standby does not take over");
            }
            self.tally.add("awaited takeover");
        }
    }

    fn settle(&mut self) {
        self.hosts.end_fault();
        if !self.wait_for(|run| run.terminals.running.is_empty()) {
            return self.report(Invariant::CommandsEnd, &format!("{} has not ended", self.terminals.running[0].line));
        }
        if !self.wait_for(|run| run.hosts.are_ready() && !run.hosts.activate_nodes() && run.deploy()) {
            return self.report(Invariant::ServicesSettle, "the stack cannot be deployed");
        }
        let is_settled = |run: &mut Self| {
            let (writes, volume) = (run.model.writes, run.volume());
            let has_state = if run.has_standby { volume["Standby"]["State"] == "current" } else { volume["Standby"].is_null() };
            pause(Duration::from_millis(500));
            run.collect();
            has_state && volume["Node"] == run.model.host() && run.model.writes > writes && run.remove_old_copies()
        };
        if self.wait_for(is_settled) {
            self.model.allowance = 0.0;
        } else {
            self.report(Invariant::ServicesSettle, "the database does not write, or its standby has not settled");
        }
    }

    /// Removes the data that former owners have kept, and returns whether there was none.
    fn remove_old_copies(&mut self) -> bool {
        let Some(mut volumes) = self.hosts.list(self.hosts.manager(), "volume ls") else { return false };
        volumes.retain(|volume| volume["Name"] != "app_data" && volume["Name"] != "app_extra");
        for volume in &volumes {
            let (name, node) = (text(volume, "Name"), text(volume, "Node"));
            let adoption = if volume["Found"] == true { format!("cluster volume create --node {node} {name} && ") } else { String::new() };
            self.hosts.run(self.hosts.manager(), &format!("{adoption}cluster volume rm --yes {name}"));
        }
        volumes.is_empty()
    }

    fn report(&mut self, invariant: Invariant, details: &str) {
        let state = self.hosts.query(
            self.hosts.manager(),
            10,
            "cluster status; cluster volume ls; cluster service ps app-db; cluster events --since 3m --until 0s",
        );
        self.hosts.transcript.extend([format!("!! {invariant:?}: {details}"), state.out, self.hosts.lab.logs()]);
        self.violations.push((self.step, Violation { invariant, details: details.to_owned() }));
    }

    fn collect(&mut self) {
        for (label, code) in self.terminals.reap(&mut self.hosts) {
            self.tally.add(format!("{label} exited with {code}"));
        }
        let ledger = fs::read_to_string(self.ledger().join("log")).unwrap_or_default();
        let complete = &ledger[self.offset..ledger.rfind('\n').map_or(0, |end| end + 1)];
        self.offset += complete.len();
        let found = Vec::from_iter(complete.lines().filter_map(|line| self.model.read(line)));
        if let Some(Violation { invariant, details }) = found.first().filter(|_| self.violations.is_empty()) {
            self.report(*invariant, details);
        }
    }

    /// Returns whether a condition was met in time. A violation ends the wait too.
    fn wait_for(&mut self, mut check: impl FnMut(&mut Self) -> bool) -> bool {
        let began = Instant::now();
        while began.elapsed() < SETTLE_TIMEOUT {
            self.collect();
            if !self.violations.is_empty() || check(self) {
                return true;
            }
            pause(Duration::from_millis(500));
        }
        false
    }
}
