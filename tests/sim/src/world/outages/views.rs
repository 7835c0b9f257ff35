//! Compares what `status`, `why`, the lists and the wait of a deploy would say at one moment.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_decide::diagnosis::{Diagnosis, FindingKind, Focus, Health, Snapshot, diagnose};
use cluster_decide::reports::alerts::{self, Readings};
use cluster_decide::services::counts;
use cluster_state::View;
use cluster_types::alert::Problem;
use cluster_types::{RolloutOutcome, RolloutReport, RolloutScope, Service, Timestamp};

use super::Verdict;

/// The leader's answers, and the services whose clients are failing.
pub(super) struct Views<'a> {
    view: View,
    readings: &'a Readings,
    pub(super) all: Snapshot,
    problems: Vec<(Problem, BTreeMap<String, FindingKind>)>,
    failing: Vec<&'a str>,
}

fn diagnosis(snapshot: &Snapshot, service: &Service) -> Result<Diagnosis, String> {
    Ok(diagnose(snapshot, snapshot.service(&service.spec.name).ok_or("a snapshot lacks its service")?, &Focus::Service))
}

/// Returns the diagnosis of a service and its tasks, for the report of a violation.
pub(super) fn describe(snapshot: &Snapshot, name: &str) -> String {
    format!("{:?}", snapshot.service(name).map(|facts| (diagnose(snapshot, facts, &Focus::Service), &facts.tasks)))
}

impl<'a> Views<'a> {
    pub(super) fn new(view: View, readings: &'a Readings, now: Timestamp, failing: Vec<&'a str>) -> Self {
        let (all, problems) = (alerts::snapshot(&view, readings, now, None), alerts::overview(&view, readings, now));
        Self { view, readings, all, problems, failing }
    }

    /// Returns the services that the problems name, with their causes.
    pub(super) fn named(&self) -> BTreeSet<(String, FindingKind)> {
        self.problems.iter().flat_map(|(_, affected)| affected.clone()).collect()
    }

    /// Returns what the wait of a command would conclude about a service's tasks as they are now.
    fn outcome(&self, service: &Service) -> RolloutOutcome {
        let tasks = Vec::from_iter(self.view.tasks_of_service(service.id).map(|task| self.view.with_pending_reason(task)));
        let scope = RolloutScope::latest(service, self.all.now);
        RolloutReport::of(service, counts::of(&self.view, service), &Vec::from_iter(tasks.iter().map(Arc::as_ref)), &scope).outcome
    }

    pub(super) fn check_agreement(&self) -> Result<(), String> {
        let named = self.named();
        for service in self.view.services() {
            let (name, listed) = (&service.spec.name, diagnosis(&self.all, service)?);
            let why = diagnosis(&alerts::snapshot(&self.view, self.readings, self.all.now, Some(service)), service)?;
            let (cause, causes) =
                (why.problems().next().map(|it| it.kind), Vec::from_iter(named.iter().filter(|it| it.0 == *name).map(|it| it.1)));
            if why != listed || !cause.map_or(causes.is_empty(), |cause| causes.contains(&cause)) {
                return Err(format!("for {name}, status names {causes:?}, the list {listed:?} and why {why:?}"));
            }
            let is_unknown = self
                .view
                .tasks_of_service(service.id)
                .any(|task| task.should_run() && self.view.with_pending_reason(task).status.is_unknown());
            let is_wanted = !service.spec.mode.is_job() && service.spec.mode.tasks() != Some(0);
            if is_unknown && is_wanted && why.findings.iter().all(|finding| finding.kind != FindingKind::NodeUnavailable) {
                return Err(format!("ps shows a task of {name} on a node that is down, but why says {why:?}"));
            }
            let is_absent = why.health == Health::Down && counts::running_tasks(&self.view, service).next().is_none();
            if is_absent && self.outcome(service) == RolloutOutcome::Succeeded {
                return Err(format!("a deploy of {name} would succeed, but why says {why:?}"));
            }
        }
        Ok(())
    }
}

/// Checks that each service has converged or has a problem with a next step. A job without a time limit may run on.
pub(super) fn check_settled(views: &Views<'_>) -> Verdict {
    for service in views.view.services() {
        let (name, diagnosis) = (&service.spec.name, diagnosis(&views.all, service).map_err(|text| ("agreement", text))?);
        let is_explained = views.problems.iter().any(|(problem, affected)| affected.contains_key(name) && !problem.next.is_empty());
        let is_in_progress = service.update.as_ref().is_some_and(|update| update.state.is_running());
        let is_waiting = views.outcome(service) == RolloutOutcome::InProgress && !service.spec.mode.is_job();
        if !is_explained && (is_in_progress || is_waiting || diagnosis.health == Health::Starting) {
            return Err(("convergence", format!("{name} has not converged, and has no problem: {diagnosis:?}")));
        }
    }
    Ok(())
}

/// Checks that no client fails and that there is no problem.
pub(super) fn check_healthy(views: &Views<'_>) -> Verdict {
    match (views.problems.first(), views.failing.first()) {
        (Some((problem, _)), _) => Err(("reporting", format!("everything was repaired, but this problem remains: {problem:?}"))),
        (None, Some(name)) => Err(("convergence", format!("everything was repaired, but the clients of {name} fail"))),
        (None, None) => check_settled(views),
    }
}
