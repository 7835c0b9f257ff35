//! Diagnoses a service, task or route: what is wrong with it now, the evidence, and what to do next.
//!
//! [`diagnose`] is a pure function of a [`Snapshot`], so a front end that has already listed the
//! cluster's objects can call it for every service. [`investigate`] does the I/O for one subject: it
//! takes the snapshot, checks the container's ports and reads the logs. It uses only requests that
//! older managers also support.

mod address;
mod exits;
mod finding;
mod investigate;
mod lifecycle;
mod pending;
mod phrases;
mod probe;
mod replicas;
mod snapshot;
mod sockets;
mod traffic;

use cluster_types::{PublishedPort, Route, TaskId};

pub use self::finding::{Finding, FindingKind, NextStep, Severity};
pub use self::investigate::{Investigation, investigate};
pub use self::snapshot::Snapshot;
use crate::ServiceView;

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

/// Returns what holds for a service now, with the most important finding first. The list is never
/// empty: if nothing is wrong, it says so.
#[must_use]
pub fn diagnose(snapshot: &Snapshot, service: &ServiceView, focus: &Focus) -> Vec<Finding> {
    let mut findings = replicas::findings(snapshot, service, focus, &[]);
    findings.extend(traffic::findings(snapshot, service, focus));
    if !matches!(focus, Focus::Task(_)) {
        findings.extend(lifecycle::update(snapshot, service));
    }
    if findings.iter().all(|finding| finding.kind == FindingKind::RolledBack) {
        findings.push(traffic::describe_working(lifecycle::healthy(snapshot, service, focus), snapshot, service, focus));
    }
    findings.sort_by_key(Finding::rank);
    if let Some(first) = findings.first_mut().filter(|first| first.severity != Severity::Ok) {
        first.evidence.extend(lifecycle::availability(snapshot, service));
    }
    findings
}

#[cfg(test)]
mod tests;
