//! The end of a run. First the faults stop while the broken versions stay, and then the operator repairs those.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::invariant::{Invariant, Violation};
use crate::outages::commands::DEPLOY;
use crate::outages::run::Run;
use crate::outages::sample::Sample;
use crate::outages::stack::{Service, WEB_REPLICAS};

/// Enough for an update and its rollback, and for the two minutes in which a safe update waits for a port.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(180);
/// Enough for a restart delay, and for the minute in which failed requests are remembered.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(150);
/// How often the operator deploys a corrected file. The first deploy can meet a job that still hangs.
const REPAIR_ROUNDS: usize = 3;
/// The causes that last until the next release. All others must end without one.
const NEED_RELEASE: [&str; 4] = ["update-paused", "rolled-back", "job-failed", "job-stuck"];

impl Run {
    /// Checks that each command ends, and that each service converges or has a problem with advice.
    pub(super) fn settle(&mut self) {
        self.heading("The faults stop");
        self.end_fault();
        self.wait_for_commands();
        let unsettled = self.wait_for_none(SETTLE_TIMEOUT, |run, sample| run.model.unsettled(sample));
        self.report_all(Invariant::ServicesSettle, &unsettled);
        for (service, views) in self.sample.iter().flat_map(|sample| &sample.services) {
            let has_problem = views.causes.have_problem() && views.cause != "requests-failing";
            let outcome = if has_problem { format!("{} kept a problem", service.name()) } else { "a service converged".to_owned() };
            self.model.tally.add(format!("invariant ServicesSettle: {outcome}"));
        }
    }

    /// Checks that all clients are served and no problem remains once the operator has corrected everything.
    pub(super) fn repair_everything(&mut self) {
        self.heading("The operator repairs everything");
        self.hosts.activate_nodes();
        // This fails if no step has made a page.
        self.hosts.run(self.hosts.manager(), "cluster route maintenance --rm web.test");
        for (service, replicas) in [(Service::Db, 1), (Service::Collector, 1), (Service::Web, WEB_REPLICAS)] {
            if self.sample.as_ref().and_then(|sample| sample.services.get(&service)).is_some_and(|views| views.health == "stopped") {
                self.hosts.run(self.hosts.manager(), &format!("cluster service scale --detach {}={replicas}", service.name()));
            }
        }
        let mut remaining = Vec::new();
        for _ in 0..REPAIR_ROUNDS {
            self.deploy_corrections();
            let repaired = self.now();
            let needs_round = |sample: &Sample| !needing_release(sample).is_empty();
            self.wait_for_none(RECOVERY_TIMEOUT, |run, it| if needs_round(it) { Vec::new() } else { run.model.remaining(it, repaired) });
            remaining = self.sample.as_ref().map_or_else(no_response, |sample| self.model.remaining(sample, repaired));
            if !self.sample.as_ref().is_some_and(needs_round) {
                break;
            }
        }
        self.heading("The end");
        self.model.tally.add("invariant RepairEndsProblems: a repaired stack was checked");
        self.report_all(Invariant::RepairEndsProblems, &remaining);
    }

    fn deploy_corrections(&mut self) {
        let failed = self.sample.iter().flat_map(needing_release);
        let services = BTreeSet::from_iter(failed.chain(self.stack.broken()));
        services.iter().for_each(|service| self.stack.release(*service, None));
        self.terminals.start(&mut self.hosts, "of the repair, deploy", DEPLOY);
        self.wait_for_commands();
        // A new version of a scheduled job applies from its next run, and the present one may hang.
        if services.contains(&Service::Report) {
            self.terminals.start(&mut self.hosts, "of the repair, restart", "restart report");
            self.wait_for_commands();
        }
    }

    fn wait_for_commands(&mut self) {
        self.watch_until(SETTLE_TIMEOUT, |run| run.terminals.running.is_empty());
        let hanging = Vec::from_iter(self.terminals.running.drain(..).map(|it| format!("`{}` is still running on {}", it.line, it.host)));
        self.report_all(Invariant::CommandsEnd, &hanging);
    }

    /// Waits for a new sample about which there is no complaint, and returns the complaints about the last one.
    fn wait_for_none(&mut self, timeout: Duration, complaints: impl Fn(&Self, &Sample) -> Vec<String>) -> Vec<String> {
        let (began, mut last) = (self.now(), no_response());
        self.watch_until(timeout, |run| {
            if let Some(sample) = run.sample.as_ref().filter(|sample| sample.at >= began) {
                last = complaints(run, sample);
            }
            last.is_empty()
        });
        last
    }

    fn report_all(&mut self, invariant: Invariant, complaints: &[String]) {
        if !complaints.is_empty() {
            self.report(Violation { invariant, details: complaints.join("; ") });
        }
    }
}

fn no_response() -> Vec<String> {
    vec!["the managers do not respond".to_owned()]
}

fn needing_release(sample: &Sample) -> Vec<Service> {
    let causes = sample.problems.iter().flat_map(|problem| &problem.affected);
    causes.filter(|(_, cause)| NEED_RELEASE.contains(&cause.as_str())).map(|(service, _)| *service).collect()
}
