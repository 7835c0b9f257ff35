//! The one answer to what is wrong with a service: the cause, the evidence, and what to do next.
//!
//! [`diagnose`] is a pure function of a [`Snapshot`]. The leader calls it for `cluster status`, `cluster why`,
//! the lists of services, alerts and the dashboard. A client calls it only if the managers are too old to.

mod crashes;
mod dependencies;
mod exits;
mod finding;
mod jobs;
mod lifecycle;
mod outage;
mod pending;
pub mod phrases;
mod ports;
mod replicas;
mod snapshot;
mod traffic;

use cluster_types::{PublishedPort, Route, TaskId};

pub use self::finding::{Attention, Finding, FindingKind, NextStep, Origin, Severity};
use self::replicas::Availability;
pub use self::snapshot::{ServiceFacts, Snapshot, VolumeFacts};
pub use self::traffic::{blocked_route, ejected_replicas, in_maintenance, published_ports, unapplied_labels};

/// The part of a service to diagnose.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Focus {
    /// The whole service.
    Service,
    /// One task.
    Task(TaskId),
    /// One route, and the tasks behind it.
    Route(Box<Route>),
    /// One published port, and the tasks behind it.
    Port(PublishedPort),
}

/// How well a service works for its clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Health {
    /// Nothing is wrong.
    Ok,
    /// Some replicas do not serve yet, and nothing has failed.
    Starting,
    /// The service has no replica until a request arrives, or all its replicas are frozen until a connection does.
    Sleeping,
    /// A user has scaled the service to zero.
    Stopped,
    /// A node with a replica has stopped reporting, but is not known to be down.
    Unknown,
    /// Something is failing, but a replica serves, or the service is a job.
    Degraded,
    /// Something is failing, and no replica serves.
    Down,
}

impl Health {
    /// Returns the name used in JSON, which never changes.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Starting => "starting",
            Self::Sleeping => "sleeping",
            Self::Stopped => "stopped",
            Self::Unknown => "unknown",
            Self::Degraded => "degraded",
            Self::Down => "down",
        }
    }
}

/// What holds for a service now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Diagnosis {
    /// The verdict in one word.
    pub health: Health,
    /// The number of replicas that serve or have completed their work.
    pub available: u64,
    /// The tasks that are running, but are of no use because their target ports are closed.
    pub unreachable: Vec<TaskId>,
    /// The findings, the most important first. If nothing is wrong, one says so.
    pub findings: Vec<Finding>,
}

impl Diagnosis {
    /// Returns the findings that need a user's attention.
    pub fn problems(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|finding| finding.attention != Attention::None)
    }
}

/// Diagnoses a service, or a part of it.
#[must_use]
pub fn diagnose(snapshot: &Snapshot, service: &ServiceFacts, focus: &Focus) -> Diagnosis {
    let mut diagnosis = diagnose_within(snapshot, service, focus, &[]);
    dependencies::attribute(snapshot, service, &mut diagnosis, &[]);
    if let Some(first) = diagnosis.findings.first_mut().filter(|first| first.severity != Severity::Ok) {
        first.evidence.extend(lifecycle::availability(service, diagnosis.available));
    }
    diagnosis
}

/// `dependents` are the services through which a chain of dependencies has reached this one.
fn diagnose_within(snapshot: &Snapshot, service: &ServiceFacts, focus: &Focus, dependents: &[&str]) -> Diagnosis {
    let (mut findings, Availability { available, unreachable }) = replicas::findings(snapshot, service, focus, dependents);
    if !matches!(focus, Focus::Task(_)) {
        findings = lifecycle::of_service(snapshot, service, findings, available);
        findings.extend(lifecycle::update(snapshot, service));
    }
    findings.extend(traffic::findings(snapshot, service, focus));
    // A request does not start a sleeping service that has one of these obstacles.
    if findings.iter().any(|it| matches!(it.kind, FindingKind::VolumeUnavailable | FindingKind::Unschedulable | FindingKind::Dependency)) {
        findings.retain(|finding| finding.kind != FindingKind::ScaledToZero);
    }
    // A long wait is the cause of an outage as soon as clients suffer from it.
    if available == 0 && findings.iter().any(|finding| finding.kind == FindingKind::RequestsFailing) {
        for wait in findings.iter_mut().filter(|finding| (finding.severity, finding.attention) == (Severity::Waiting, Attention::Problem)) {
            (wait.severity, wait.attention) = (Severity::Failing, Attention::Alert);
        }
    }
    if findings.iter().all(|finding| finding.kind == FindingKind::RolledBack && finding.attention == Attention::None) {
        findings.push(lifecycle::healthy(snapshot, service, focus));
    }
    findings.sort_by_key(Finding::rank);
    Diagnosis { health: health(snapshot, service, &findings, available), available, unreachable, findings }
}

fn health(snapshot: &Snapshot, service: &ServiceFacts, findings: &[Finding], available: u64) -> Health {
    let (spec, is_failing) = (service.spec(), findings.iter().any(|finding| finding.severity == Severity::Failing));
    match spec.mode.tasks() {
        Some(0) if !spec.starts_on_request() => Health::Stopped,
        Some(0) if !is_failing => Health::Sleeping,
        tasks if is_failing && available == 0 && tasks != Some(0) && !spec.mode.is_job() => Health::Down,
        _ if is_failing => Health::Degraded,
        _ if findings.iter().any(|finding| finding.kind == FindingKind::NodeUnavailable) => Health::Unknown,
        _ if available < service.counts.desired && !spec.mode.is_job() => Health::Starting,
        _ if snapshot.is_frozen(service) => Health::Sleeping,
        _ => Health::Ok,
    }
}

#[cfg(test)]
mod tests;
