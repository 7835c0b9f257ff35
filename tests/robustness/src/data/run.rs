//! Runs one plan: forms a cluster, performs each step, and checks the invariants after it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use crate::data::client::Client;
use crate::data::database::{Checkout, TABLE};
use crate::data::model::{BACKUP_INTERVAL, Model, Records};
use crate::data::plan::{Edit, Plan, Setup, Step, Storage};
use crate::hosts::{Host, Hosts, pause};
use crate::invariant::{Invariant, Violation};
use crate::scenario::{Outcome, Scenario};
use crate::tally::Tally;

/// How long a violation must last. The commands of an observation do not see the same instant.
const PERSISTENCE: Duration = Duration::from_secs(15);
/// How often the operator follows the advice at the end of a run, and how long that may take to work.
const ADVICE_ROUNDS: (usize, Duration) = (6, Duration::from_secs(20));

pub(crate) struct Run {
    pub(crate) setup: Setup,
    pub(crate) client: Client,
    pub(crate) hosts: Hosts,
    pub(crate) checkout: Checkout,
    pub(crate) model: Model,
    /// The hosts that a recovery has replaced, with their data.
    pub(crate) old_cluster: Vec<Host>,
    /// The host of the `docker run` container.
    pub(crate) importer: Option<Host>,
    /// The names of all volumes that the database has had.
    pub(crate) volume_names: BTreeSet<String>,
    pub(crate) backup_contents: BTreeMap<String, Records>,
    /// The content of the newest backup that has been seen.
    pub(crate) newest_backup: Records,
    /// When a check first found that the database does not respond although it should run.
    pub(crate) failing_since: Option<Duration>,
    /// The number of the current step. The checks at the end belong to the last one.
    step: usize,
    pub(crate) violations: Vec<(usize, Violation)>,
}

impl Scenario for Run {
    type Setup = Setup;
    type Step = Step;

    const STEPS: usize = 30;

    fn plan(seed: u64, length: usize) -> Plan {
        Plan::generate(seed, length)
    }

    fn new(setup: Setup) -> Self {
        let hosts = Hosts::new(setup.managers);
        Self {
            setup,
            client: Client::start(),
            checkout: Checkout::create(hosts.lab.directory().join("app"), setup),
            hosts,
            model: Model::default(),
            old_cluster: Vec::new(),
            importer: None,
            volume_names: BTreeSet::new(),
            backup_contents: BTreeMap::new(),
            newest_backup: Records::new(),
            failing_since: None,
            step: 0,
            violations: Vec::new(),
        }
    }

    fn perform_all(&mut self, plan: &Plan, sought: Option<Invariant>) {
        self.form_cluster();
        for (number, step) in &plan.steps {
            self.step = *number;
            self.hosts.transcript.push(format!("## Step {number} at {} s: {step:?}", self.client.now().as_secs()));
            // A write that races with a deletion could be neither promised nor released.
            let is_quiet = matches!(step, Step::Idle | Step::DownWithVolumes | Step::Overwrite);
            self.client.keep_writing(if is_quiet { Vec::new() } else { self.hosts.entries() });
            self.perform(*step);
            self.import_record();
            self.client.keep_writing(Vec::new());
            self.check();
            self.check_views();
            if self.violations.iter().any(|(_, violation)| Some(violation.invariant) == sought) {
                return;
            }
        }
        self.hosts.killed.clear();
        self.bring_back();
        self.check_views();
        for details in std::mem::take(&mut self.hosts.killed) {
            self.report(Violation { invariant: Invariant::CommandsEnd, details });
        }
    }

    fn finish(self) -> Outcome {
        let Self { violations, mut hosts, .. } = self;
        Outcome { violations, transcript: std::mem::take(&mut hosts.transcript), tally: Tally::default() }
    }
}

impl Run {
    fn form_cluster(&mut self) {
        self.hosts.form();
        if self.setup.has_bucket {
            self.hosts.lab.start_s3("garage");
        }
        let (location, passphrase) = (self.location(), self.hosts.lab.passphrase_file());
        let settings = format!("--schedule {}s --retention last=4", BACKUP_INTERVAL.as_secs());
        let target = format!("cluster backup-target create target {location} --passphrase-file {passphrase} {settings}");
        for line in [&target, "cluster deploy --yes"] {
            assert!(self.hosts.run(self.hosts.manager(), line), "`{line}` failed");
        }
        if self.setup.storage == Storage::UploadedDirectory {
            self.model.promise(TABLE.1, self.client.now());
        }
        assert!(self.wait_for_database(PERSISTENCE), "the database does not respond");
        // Without a first backup, most plans would end with an early loss that nothing can undo.
        // The write to an uploaded file takes a moment to be known, and only then is it backed up.
        let has_backup = |run: &mut Self| {
            run.perform(Step::Backup);
            !run.backups().is_empty()
        };
        self.wait_until(PERSISTENCE, has_backup);
        self.check();
    }

    pub(crate) fn location(&self) -> &'static str {
        if self.setup.has_bucket { cluster_lab::bucket::LOCATION } else { "hosts" }
    }

    /// Passes the client's responses to the model.
    pub(crate) fn collect(&mut self) {
        for response in self.client.take_responses() {
            self.failing_since = None;
            if let Some(violation) = self.model.acknowledge(response) {
                self.report(violation);
            }
        }
    }

    /// Writes once through each host, and returns the hosts whose databases responded.
    pub(crate) fn write_once(&mut self) -> Vec<String> {
        let writers = self.client.write_through(&self.hosts.entries());
        self.collect();
        writers
    }

    pub(crate) fn wait_until(&mut self, timeout: Duration, mut holds: impl FnMut(&mut Self) -> bool) -> bool {
        let began = Instant::now();
        while !holds(self) {
            if began.elapsed() > timeout {
                return false;
            }
            pause(Duration::from_secs(1));
        }
        true
    }

    pub(crate) fn wait_for_database(&mut self, timeout: Duration) -> bool {
        self.wait_until(timeout, |run| !run.write_once().is_empty())
    }

    fn report(&mut self, violation: Violation) {
        self.hosts.transcript.push(format!("!! {:?}: {}", violation.invariant, violation.details));
        self.violations.push((self.step, violation));
    }

    fn check(&mut self) {
        let mut last = None;
        let mut holds = |run: &mut Self| {
            last = run.observe();
            last.as_ref().map_or(run.hosts.fault.is_some(), |seen| run.model.check(seen).iter().all(|violation| run.is_repeated(violation)))
        };
        // One observation can take longer than a violation must last.
        if !holds(self) {
            self.wait_until(PERSISTENCE, holds);
        }
        let Some(seen) = last else { return self.hosts.transcript.push("   the managers do not respond".to_owned()) };
        self.hosts.transcript.push(format!("   writers: {:?}, problems: {:?}", seen.writers, seen.problems));
        for violation in self.model.check(&seen) {
            if !self.is_repeated(&violation) {
                self.report(violation);
            }
        }
        self.model.conclude(&seen);
        // Once the database responds in a cluster that has all of its nodes, no restore is pending.
        if !seen.writers.is_empty()
            && self.hosts.fault.is_none()
            && self.hosts.nodes().iter().filter(|node| node["Status"] == "Ready").count() == 3
        {
            self.model.end_permission();
        }
    }

    fn check_views(&mut self) {
        let mut last = None;
        // A replica that starts at the end of an outage gets 30 seconds before it is a problem again.
        self.wait_until(3 * PERSISTENCE, |run| {
            last = run.compare_views().filter(|violation| !run.is_repeated(violation));
            last.is_none()
        });
        last.into_iter().for_each(|violation| self.report(violation));
    }

    /// Returns whether a violation describes a lasting state that has been reported.
    fn is_repeated(&self, violation: &Violation) -> bool {
        violation.invariant != Invariant::NoRecordIsLost && self.violations.iter().any(|(_, other)| other.invariant == violation.invariant)
    }

    /// Ends the faults and what the operator has stopped on purpose, and then follows the advice.
    fn bring_back(&mut self) {
        self.hosts.transcript.push(format!("## The end at {} s", self.client.now().as_secs()));
        self.perform(Step::Repair);
        self.perform(Step::ActivateNodes);
        self.checkout.is_external &= self.volumes().is_some_and(|volumes| volumes.iter().any(|volume| volume.name == "app_data"));
        self.perform(Step::Deploy(Edit::Setting));
        self.perform(Step::Scale(1));
        let is_well = |run: &mut Self| !run.write_once().is_empty() && run.problems().is_some_and(|problems| problems.is_empty());
        for _ in 0..ADVICE_ROUNDS.0 {
            self.perform(Step::FollowAdvice);
            self.remove_lost_nodes();
            if self.wait_until(ADVICE_ROUNDS.1, is_well) {
                return self.check();
            }
        }
        self.check();
        let invariant = if self.write_once().is_empty() { Invariant::AdviceBringsDatabaseBack } else { Invariant::AdviceEndsProblems };
        let problems = self.problems().map(|problems| Vec::from_iter(problems.iter().map(|it| format!("{} ({})", it.text, it.advice))));
        self.report(Violation { invariant, details: problems.map_or("`status` fails".to_owned(), |problems| problems.join("; ")) });
    }
}
