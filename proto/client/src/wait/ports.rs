//! Keeps a wait from succeeding while the traffic of a service goes to a port on which its containers do not listen.

use std::time::Duration;

use cluster_diagnosis::{Finding, Severity};
use tokio::time::{Instant, timeout};

use super::progress::{ProgressUpdate, WaitOutcome};
use crate::diagnose::findings_of;
use crate::{Client, Exit, Failure, ServiceView};

/// How long a program that has opened another port first may take to open its target port.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(120);
/// How long the leader may take to ask the nodes.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Remembers since when a target port has been closed.
#[derive(Debug, Default)]
pub(super) struct PortCheck(Option<Instant>);

impl PortCheck {
    /// Delays or fails a wait that has reached its goal. A container that listens on no port at all does not
    /// count, because it may still be starting, or may not be a server.
    pub(super) async fn apply(&mut self, client: &Client, service: &ServiceView, step: ProgressUpdate) -> ProgressUpdate {
        let has_entrances = !service.spec().ports.is_empty() || !service.spec().routes.is_empty();
        if !has_entrances || step.verdict != WaitOutcome::Reached {
            return step;
        }
        let findings = timeout(RESPONSE_TIMEOUT, findings_of(client, service.name())).await.ok().and_then(Result::ok);
        let Some(finding) = findings.into_iter().flatten().find(Finding::is_misdirected) else {
            self.0 = None;
            return step;
        };
        // A port that was already a failure at the first check has had its time.
        let is_final = self.0.map_or(finding.severity == Severity::Failing, |since| since.elapsed() >= LISTEN_TIMEOUT);
        let first = self.0.is_none();
        self.0.get_or_insert_with(Instant::now);
        let verdict = if is_final { WaitOutcome::Failed(failure(service.name(), &finding)) } else { WaitOutcome::InProgress };
        let lines = step.lines.iter().cloned().chain(first.then(|| format!("{}: {}", service.name(), finding.summary))).collect();
        ProgressUpdate { verdict, lines, now: finding.summary, ..step }
    }
}

fn failure(name: &str, finding: &Finding) -> Failure {
    let failure = Failure::new("E0301", format!("{name} is running, but its clients cannot reach it")).exit(Exit::Tasks);
    finding
        .next
        .iter()
        .fold(failure, |failure, step| failure.fix(format!("{}: {}", step.description, step.command)))
        .note("The change is still in effect.")
}
