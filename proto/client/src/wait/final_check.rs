//! Keeps a wait from succeeding while all replicas are running, but the diagnosis says that the service does not
//! work: its traffic goes to a closed port, it is between two crashes of a loop, or most of its requests fail.

use std::time::Duration;

use cluster_diagnosis::{Finding, FindingKind, Severity};
use cluster_types::UpdateState;
use tokio::time::{Instant, timeout};

use super::progress::{ProgressUpdate, WaitGoal, WaitOutcome};
use crate::diagnose::findings_of;
use crate::{Client, Exit, Failure, ServiceView, TaskView};

/// How long a program may take to open its target port, or to show that its crashes or errors have ended.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);
/// How long the leader may take to ask the nodes.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Remembers since when a finding has blocked the success, and the last such finding.
#[derive(Debug)]
pub(super) struct FinalCheck {
    blocked: Option<(Instant, Finding)>,
    checks_requests: bool,
}

impl FinalCheck {
    pub(super) fn new(goal: &WaitGoal) -> Self {
        Self { blocked: None, checks_requests: goal.checks_requests }
    }

    /// Delays or fails a wait that has reached its goal or its canary stage. A closed port that has never
    /// been open is only mentioned, because the container may still be starting, or may not be a server.
    pub(super) async fn apply(
        &mut self,
        client: &Client,
        service: &ServiceView,
        tasks: &[TaskView],
        step: ProgressUpdate,
    ) -> ProgressUpdate {
        let has_entrances = !service.spec().ports.is_empty() || !service.spec().routes.is_empty();
        let has_restarted = tasks.iter().any(|view| view.task.should_run() && view.task.failures > 0);
        let has_canaries = service.service.update.as_ref().is_some_and(|update| update.state == UpdateState::Canary);
        let would_succeed = step.verdict == WaitOutcome::Reached || has_canaries && matches!(step.verdict, WaitOutcome::Finished(..));
        if !would_succeed || !has_entrances && !has_restarted {
            return step;
        }
        // A service that is scaled to zero meanwhile has the same fault when it starts again.
        if let Some((_, finding)) = self.blocked.as_ref().filter(|_| step.goal == 0) {
            return ProgressUpdate { verdict: WaitOutcome::Failed(failure(service.name(), finding)), ..step };
        }
        let findings = timeout(RESPONSE_TIMEOUT, findings_of(client, service.name())).await.ok().and_then(Result::ok).unwrap_or_default();
        let blocks = |it: &&Finding| it.blocks_success && (self.checks_requests || it.kind != FindingKind::RequestsFailing);
        let Some(finding) = findings.iter().find(blocks) else {
            self.blocked = None;
            let closed = findings.iter().find(|finding| finding.kind == FindingKind::PortClosed);
            let remark = closed.map(|_| format!("; a target port is not open yet: see cluster why {}", service.name()));
            return ProgressUpdate { remark: step.remark + &remark.unwrap_or_default(), ..step };
        };
        // A port that was already a failure at the first check has had its time.
        let since = self.blocked.as_ref().map(|(since, _)| *since);
        let is_overdue = finding.kind == FindingKind::PortClosed && finding.severity == Severity::Failing;
        let is_final = since.map_or(is_overdue, |since| since.elapsed() >= RECOVERY_TIMEOUT);
        self.blocked = Some((since.unwrap_or_else(Instant::now), finding.clone()));
        let verdict = if is_final { WaitOutcome::Failed(failure(service.name(), finding)) } else { WaitOutcome::InProgress };
        let lines = step.lines.iter().cloned().chain(since.is_none().then(|| format!("{}: {}", service.name(), finding.summary))).collect();
        ProgressUpdate { verdict, lines, now: finding.summary.clone(), ..step }
    }
}

fn failure(name: &str, finding: &Finding) -> Failure {
    let fault = match finding.kind {
        FindingKind::PortClosed => "some of its traffic goes to a closed port",
        FindingKind::RequestsFailing => "most of its requests fail",
        _ => "is in a crash loop",
    };
    let failure = Failure::new("E0301", format!("{name} is running, but {fault}")).exit(Exit::Tasks);
    finding
        .next
        .iter()
        .fold(failure, |failure, step| failure.fix(format!("{}: {}", step.description, step.command)))
        .note("The change is still in effect.")
}
