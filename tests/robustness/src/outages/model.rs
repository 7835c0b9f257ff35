//! Judges the samples by what the clients have experienced. It does no I/O, and knows about the
//! product only what its manual says.

mod agreement;
mod experience;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use self::agreement::Agreement;
use self::experience::Experience;
pub(crate) use self::experience::Request;
use crate::causes::MAX_SILENT_OUTAGE;
use crate::hosts::Host;
use crate::invariant::{Invariant, Violation};
use crate::outages::clients::VISITED;
use crate::outages::sample::{Sample, Views};
use crate::outages::stack::Service;
use crate::tally::Tally;

/// For how long a problem may be absent during an outage, as when its cause or the leader has just changed.
const MAX_GAP: Duration = Duration::from_secs(25);
/// For how long after the last failure a problem may say that requests fail. It covers the last minute.
const FAILURE_MEMORY: Duration = Duration::from_secs(60).saturating_add(MAX_GAP);
const REQUESTS_FAILING: &str = "requests-failing";
/// The event that the tally counts for each outage that has tested [`Invariant::OutageIsReported`].
pub(crate) const LONG_OUTAGE: &str = "invariant OutageIsReported: the clients of a service failed for a minute";

#[derive(Default)]
pub(crate) struct Model {
    /// A host that has failed. A load balancer would not send clients to it, so their failures need no problem.
    pub(crate) lost_host: Option<Host>,
    pub(crate) tally: Tally,
    experiences: BTreeMap<Service, Experience>,
    /// The time of the first sample in a row in which no problem has named a service.
    unnamed_since: BTreeMap<Service, Duration>,
    /// The ID of each service in the last sample that had it.
    ids: BTreeMap<Service, String>,
    /// The outages that the tally has, each with its beginning.
    counted: BTreeSet<(Service, Duration)>,
    agreement: Agreement,
    /// What has been reported, so that a lasting violation is reported once.
    reported: BTreeSet<(Invariant, String)>,
}

impl Model {
    pub(crate) fn note(&mut self, request: Request) {
        self.experiences.entry(request.service).or_default().note(request, self.lost_host == Some(request.host));
    }

    /// Returns the length of the present outage of each service that has one.
    pub(crate) fn outages(&self) -> BTreeMap<Service, Duration> {
        let length = |experience: &Experience| experience.outage().filter(|_| experience.is_failing()).map(|it| it.end - it.start);
        self.experiences.iter().filter_map(|(service, experience)| Some((*service, length(experience)?))).collect()
    }

    /// Keeps the failures before the first start of the services from lengthening a later outage.
    pub(crate) fn forget_outages(&mut self) {
        self.experiences.values_mut().for_each(Experience::forget_outage);
    }

    /// Returns whether each client has been served by a request that began after a time.
    pub(crate) fn serves_all_since(&self, time: Duration) -> bool {
        VISITED.iter().all(|service| self.is_served_since(*service, time))
    }

    fn is_served_since(&self, service: Service, time: Duration) -> bool {
        self.experiences.get(&service).is_some_and(|experience| experience.is_served_since(time))
    }

    /// Returns the services whose views differed in the last sample.
    pub(crate) fn disputed(&self) -> Vec<Service> {
        self.agreement.disputed()
    }

    /// Checks the invariants that hold at all times, and returns the new violations.
    pub(crate) fn check(&mut self, sample: &Sample) -> Vec<Violation> {
        let mut found = Vec::new();
        for service in VISITED {
            found.extend(self.silent_outage(service, sample).map(|details| (Invariant::OutageIsReported, service.name(), details)));
            found.extend(self.false_problem(service, sample).map(|details| (Invariant::NoFalseProblem, service.name(), details)));
        }
        let disagreements = self.agreement.check(sample, &mut self.tally);
        found.extend(disagreements.into_iter().map(|(name, details)| (Invariant::ViewsAgree, name, details)));
        found.retain(|(invariant, name, _)| self.reported.insert((*invariant, name.clone())));
        found.into_iter().map(|(invariant, name, details)| Violation { invariant, details: format!("{name}: {details}") }).collect()
    }

    fn silent_outage(&mut self, service: Service, sample: &Sample) -> Option<String> {
        let experience = self.experiences.entry(service).or_default();
        // The operator has stopped or removed the service, and so wants its clients to fail. A new ID shows a
        // removal between two samples.
        let is_same = |views: &&Views| self.ids.insert(service, views.id.clone()).is_none_or(|id| id == views.id);
        let Some(views) = sample.services.get(&service).filter(is_same).filter(|views| views.health != "stopped") else {
            experience.forget_outage();
            self.unnamed_since.remove(&service);
            return None;
        };
        let outage = experience.outage().filter(|outage| outage.end - outage.start >= MAX_SILENT_OUTAGE);
        if outage.as_ref().is_some_and(|outage| self.counted.insert((service, outage.start))) {
            self.tally.add(LONG_OUTAGE);
            self.tally.add(format!("outage of a minute: {}", service.name()));
        }
        if sample.naming(service).next().is_some() {
            self.unnamed_since.remove(&service);
            return None;
        }
        let (since, outage) = (*self.unnamed_since.entry(service).or_insert(sample.at), outage?);
        let [from, to, silent] = [outage.start, outage.end, since].map(|time| time.as_secs());
        (outage.end >= since + MAX_GAP).then(|| {
            let hosts = experience.failing_hosts();
            format!("clients have failed from {from} s to {to} s, lately through {hosts:?}, and no problem has named it since {silent} s: {views:?}")
        })
    }

    fn false_problem(&mut self, service: Service, sample: &Sample) -> Option<String> {
        let problem = sample.naming(service).find(|problem| problem.affected[&service] == REQUESTS_FAILING)?;
        self.tally.add("invariant NoFalseProblem: a sample said that requests fail");
        let last = self.experiences.get(&service).map(Experience::last_failure).unwrap_or_default();
        (sample.at > last + FAILURE_MEMORY)
            .then(|| format!("no client has failed since {} s, but status says: {}", last.as_secs(), problem.summary))
    }

    /// Returns the services that have neither converged nor a problem with advice, once the faults have stopped.
    pub(crate) fn unsettled(&self, sample: &Sample) -> Vec<String> {
        let is_settled = |service: Service, views: &Views| {
            let is_failing = views.health != "stopped" && self.experiences.get(&service).is_some_and(Experience::is_failing);
            // The memory of failed requests does not explain why a service is still waiting.
            let mut problems = sample.naming(service).filter(|problem| is_failing || problem.affected[&service] != REQUESTS_FAILING);
            problems.any(|problem| !problem.next.is_empty()) || !is_failing && has_converged(service, views)
        };
        let unsettled = sample.services.iter().filter(|(service, views)| !is_settled(**service, views));
        unsettled.map(|(service, views)| format!("{}: {views:?}", service.name())).collect()
    }

    /// Returns what is still wrong after a repair that ended at `repaired`.
    pub(crate) fn remaining(&self, sample: &Sample, repaired: Duration) -> Vec<String> {
        let problems = sample.problems.iter().map(|problem| format!("{} {:?}", problem.summary, problem.affected));
        let failing = VISITED
            .into_iter()
            .filter(|service| !self.is_served_since(*service, repaired))
            .map(|it| format!("the clients of {} fail", it.name()));
        let missing = Service::ALL.into_iter().filter(|it| !sample.services.contains_key(it)).map(|it| format!("{} is missing", it.name()));
        problems.chain(failing).chain(missing).chain(self.unsettled(sample)).collect()
    }
}

fn has_converged(service: Service, views: &Views) -> bool {
    if service.is_job() {
        // Nobody can tell a job without a time limit that hangs from one that takes long.
        return ["completed", "job-scheduled", "job-running"].contains(&views.cause.as_str());
    }
    let is_at_rest = ["ok", "rolled back"].contains(&views.state.as_str()) || views.state == "degraded" && views.cause == REQUESTS_FAILING;
    match views.health.as_str() {
        "sleeping" | "stopped" => true,
        "ok" | "degraded" => is_at_rest && views.tasks.iter().all(|task| agreement::serves(task)),
        _ => false,
    }
}
