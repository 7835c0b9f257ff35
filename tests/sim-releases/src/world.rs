//! Runs one seed, and checks what has become of its release.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cluster_decide::planning::release::{self, NewRelease};
use cluster_decide::planning::stack;
use cluster_seeds::{Config, Report, Row, SeededRng, Trace, Violation};
use cluster_types::release::ReleaseState;
use cluster_types::verdict::Verdict;
use cluster_types::{Author, Change, EntryMode, Object, Service, Timestamp, Version};

use crate::SIMULATOR;
use crate::faults::{self, Episode, Fault};
use crate::hosts::Hosts;
use crate::leader::Leader;
use crate::program::Defect;
use crate::scenario::{Command, EARLIER, RELEASED, STACK, Scenario, WEB, WORKER};
use crate::traffic::{ORDINARY, Router};

const STEP: Duration = Duration::from_millis(100);
const HOSTS: u8 = 3;

/// How long the first version serves before the release.
const WARM_UP: Duration = Duration::from_secs(20);

/// The longest time for which a defect may fail requests, if nothing else goes wrong.
const MAX_OUTAGE: Duration = Duration::from_secs(30);

pub(crate) struct World {
    seed: u64,
    config: Config,
    chance: SeededRng,
    trace: Trace,
    now: Timestamp,
    /// When the release began.
    began: Timestamp,
    scenario: Scenario,
    episodes: Vec<Episode>,
    leader: Leader,
    hosts: Hosts,
    router: Router,
    /// The log index whose state the router and the trace have seen.
    seen: Version,
    /// What the trace has last said about the judgments.
    verdicts: String,
    outage: Duration,
}

fn violation(invariant: &'static str, text: impl Into<String>) -> Violation {
    Violation { invariant, text: text.into() }
}

impl World {
    pub(crate) fn new(seed: u64, config: Config) -> Self {
        let (mut chance, now) = (SeededRng::new(seed, 103), Timestamp(1_000_000));
        let (scenario, leader, trace) = (Scenario::draw(&mut chance), Leader::new(HOSTS, now), Trace::new(config.aloud));
        let (episodes, hosts, router, seen, verdicts, outage) = Default::default();
        Self { seed, config, chance, trace, now, began: now, scenario, episodes, leader, hosts, router, seen, verdicts, outage }
    }

    pub(crate) fn run(mut self) -> Report {
        let violation =
            self.release().err().map(|it| Violation { text: format!("{}; {:?}; {:?}", it.text, self.scenario, self.episodes), ..it });
        let is_broken = self.scenario.defect.is_some();
        let rows = vec![Row::maximum("longest outage by a defect, in seconds", self.outage.as_secs())];
        let count = |kind: usize| self.episodes.iter().filter(|episode| episode.fault.kind() == kind).count() as u64;
        let faults = faults::WORDS.iter().enumerate().map(|(kind, word)| Row::sum(word, count(kind)));
        let faults =
            faults.chain([Row::sum("broken releases", is_broken.into()), Row::sum("good releases", (!is_broken).into())]).collect();
        let end = format!("virtual second {}", self.now.0 / 1_000);
        Report { simulator: SIMULATOR.name, seed: self.seed, end, rows, faults, violation, trace: self.trace }
    }

    fn release(&mut self) -> Result<(), Violation> {
        self.deploy(EARLIER)?;
        let warm = self.now.plus(WARM_UP);
        while self.now < warm {
            self.step()?;
            // The first containers may have started before their database.
            self.hosts.reconnect();
        }
        ORDINARY.into_iter().for_each(|request| self.router.accept(request, self.now));
        self.step()?;
        self.router.failures.clear();
        self.began = self.now;
        self.episodes = faults::draw(&mut self.chance, &self.scenario, HOSTS.into(), self.now);
        self.log(&format!("releasing {:?} amid {:?}", self.scenario, self.episodes));
        match self.scenario.command {
            Command::Deploy => self.deploy(RELEASED)?,
            Command::ServiceUpdate => self.update_site(),
        }
        let calm = self.episodes.iter().map(|episode| episode.until).fold(self.now.plus(STEP * 10), Timestamp::max);
        let deadline = calm.plus(Duration::from_secs(SIMULATOR.seconds));
        while self.now <= calm || !self.is_settled() {
            self.step()?;
            self.check_step()?;
            if self.now > deadline {
                return Err(violation("convergence", format!("the judge has not come to an end: {}", self.verdicts)));
            }
        }
        self.check_result()
    }

    fn deploy(&mut self, image: &str) -> Result<(), Violation> {
        let (view, mut desired, author) = (self.leader.view(), self.scenario.stack(image), Author::default());
        let (seed, invalid) = (u128::from(self.now.0) << 64, |problems| violation("deploy", format!("{problems:?}")));
        desired.complete_services(&view).map_err(invalid)?;
        let mut plan = stack::plan(&view, &desired, &author, seed).map_err(invalid)?;
        let new = NewRelease { traits: release::of_deploy(&view, &desired, BTreeSet::new()), may_undo: true, ..NewRelease::default() };
        release::record(&view, STACK, &mut plan, &new, &author, seed);
        self.leader.apply(EntryMode::Atomic, plan.changes, self.now).then_some(()).ok_or(violation("deploy", "it was rejected"))
    }

    fn update_site(&mut self) {
        let Some(mut site) = self.leader.view().service_by_name(WEB).map(|site| Service::clone(site)) else { return };
        RELEASED.clone_into(&mut Arc::make_mut(&mut site.spec).task.container.image);
        let update = Change::Update { expect: site.meta.version, object: Object::Service(Arc::new(site)) };
        self.leader.apply(EntryMode::Atomic, vec![update], self.now);
    }

    fn step(&mut self) -> Result<(), Violation> {
        self.now = self.now.plus(STEP);
        let now = self.now;
        self.inject_faults();
        self.hosts.run(&self.scenario, now);
        if self.chance.percent(self.scenario.traffic) {
            self.router.accept(ORDINARY[self.chance.index(ORDINARY.len())], now);
        }
        self.router.run(&self.leader.view(), &mut self.hosts, &mut self.chance, now);
        self.leader.listen(&self.hosts, now);
        self.leader.collect(&mut self.hosts, &mut self.router, now);
        let reports = self.hosts.report(&self.leader.view(), &self.scenario, now);
        self.leader.apply(EntryMode::Each, reports, now);
        self.leader.decide(&mut self.trace, now).map_err(|text| violation("passes", text))?;
        if std::mem::replace(&mut self.seen, self.leader.index()) != self.seen {
            self.router.follow(&self.leader.view(), self.leader.nodes[0]);
            self.log_verdicts();
        }
        Ok(())
    }

    fn inject_faults(&mut self) {
        let (now, nodes) = (self.now, self.leader.nodes.clone());
        let active = Vec::from_iter(
            self.episodes.iter().filter(|it| it.from <= now && now < it.until).map(|it| (it.fault, now.since(it.from) < STEP)),
        );
        (self.hosts.off, self.hosts.full, self.hosts.is_outside_down, self.hosts.is_outside_full) = Default::default();
        for (fault, is_new) in active {
            match fault {
                Fault::Reboot(host) => self.hosts.cut_power(nodes[host]),
                Fault::FullDisk(host) => drop(self.hosts.full.insert(nodes[host])),
                Fault::ExternalOutage => self.hosts.is_outside_down = true,
                Fault::NoNewConnections => self.hosts.is_outside_full = true,
                Fault::LeaderChange if is_new => self.leader.elect(now),
                Fault::DatabaseRestart if is_new => self.hosts.kill_database(),
                Fault::Attack(request) if self.chance.percent(50) => self.router.accept(request, now),
                Fault::LeaderChange | Fault::DatabaseRestart | Fault::Attack(_) => {}
            }
        }
    }

    fn log(&mut self, text: &str) {
        self.trace.log(Duration::from_millis(self.now.0), text);
    }

    fn log_verdicts(&mut self) {
        let view = self.leader.view();
        let describe = |service: &Arc<Service>| {
            let judgment = service.judgment.as_ref().map(|it| (&it.verdict, it.baseline, it.comparison.map(|comparison| comparison.state)));
            let tasks = view.tasks_of_service(service.id).filter(|task| task.should_run() && self.config.aloud);
            let tasks = Vec::from_iter(tasks.map(|task| format!("{}@{} {}", task.slot, task.spec_version.0, task.status.state)));
            format!("{:.12} {} {judgment:?} {tasks:?}", service.spec.name, service.spec.task.container.image)
        };
        let verdicts =
            Vec::from_iter(view.services().filter(|it| it.judgment.as_ref().is_none_or(|it| it.verdict != Verdict::Proven)).map(describe));
        let verdicts = verdicts.join("; ");
        if verdicts != self.verdicts {
            self.log(&verdicts);
            self.verdicts = verdicts;
        }
    }

    fn is_settled(&self) -> bool {
        let view = self.leader.view();
        let is_final = |service: &Arc<Service>| {
            let is_interrupted = |fault: &cluster_types::verdict::Fault| fault.kind == cluster_types::verdict::FaultKind::Interruption;
            let judgment = service.current_judgment();
            let judgment = judgment.filter(|it| it.retry().is_none());
            judgment.is_some_and(|it| it.verdict == Verdict::Proven || it.stays && !it.verdict.fault().is_some_and(is_interrupted))
        };
        // If the site must stay broken, the worker of its release is of no interest.
        let stays = view.service_by_name(WEB).is_some_and(|web| is_final(web) && web.judgment.as_ref().is_some_and(|it| it.stays));
        stays || view.services().all(is_final) && view.releases().all(|(_, release)| !release.result.state.is_open())
    }

    fn runs(&self, service: &str, image: &str) -> bool {
        self.leader.view().service_by_name(service).is_some_and(|service| service.spec.task.container.image == image)
    }

    fn check_step(&self) -> Result<(), Violation> {
        if self.hosts.has_misread_data {
            return Err(violation("data", "the earlier image has started on data that the new one had converted"));
        }
        // The result shows whether a release has got its second try.
        let may_return = self.scenario.stops_first() && self.episodes.iter().any(|episode| episode.from == self.began);
        if self.scenario.defect.is_none() && !self.runs(WEB, RELEASED) && !may_return {
            let reason = self.leader.view().service_by_name(WEB).map(|web| web.author.message.clone()).unwrap_or_default();
            return Err(violation("wrong undo", format!("a good release was undone: {reason}")));
        }
        Ok(())
    }

    fn check_result(&mut self) -> Result<(), Violation> {
        let view = self.leader.view();
        let state =
            view.releases_of(STACK).last().map(|(_, release)| release.result.state).filter(|_| self.scenario.command == Command::Deploy);
        let is_failed = view.service_by_name(WEB).and_then(|web| web.judgment.as_ref()).is_some_and(|it| it.verdict.fault().is_some());
        let Some(defect) = self.scenario.defect else {
            let has_succeeded = !is_failed && self.runs(WEB, RELEASED) && state.is_none_or(|state| state == ReleaseState::Succeeded);
            return has_succeeded
                .then_some(())
                .ok_or_else(|| violation("wrong undo", format!("a good release ended as {state:?}: {}", self.verdicts)));
        };
        // Converted data keeps the new image, and the user is told.
        let is_held =
            self.hosts.converted.is_some() && (is_failed || matches!(defect, Defect::WorkerExitsAfter(_)) && self.runs(WORKER, EARLIER));
        let has_returned = self.runs(WEB, EARLIER) && self.runs(WORKER, EARLIER);
        if !is_held && !has_returned {
            return Err(violation("wrong success", format!("a broken release has stayed as {state:?}: {}", self.verdicts)));
        }
        if is_held || !self.episodes.is_empty() {
            return Ok(());
        }
        self.check_cost(defect)
    }

    /// Checks the requests that a defect has cost. A container that must replace the old one may take two minutes to start.
    fn check_cost(&mut self, defect: Defect) -> Result<(), Violation> {
        let seconds = BTreeSet::from_iter(self.router.failures.iter().map(|at| at.0 / 1_000));
        if self.scenario.stops_first() {
            return Ok(());
        }
        self.outage = Duration::from_secs(seconds.len() as u64);
        if defect.never_answers() && !seconds.is_empty() {
            return Err(violation(
                "lost requests",
                format!("a version that never answers has cost {} requests", self.router.failures.len()),
            ));
        }
        if self.outage > MAX_OUTAGE {
            return Err(violation("long outage", format!("requests have failed for {} s", seconds.len())));
        }
        Ok(())
    }
}
