//! The control method that reports the outcome of a change to a service.

use std::sync::Arc;
use std::time::Duration;

use cluster_api::pb;
use cluster_api::status::ApiError;
use cluster_decide::diagnosis::{Finding, FindingKind, Focus, Severity, diagnose};
use cluster_decide::judge::report::{self, RECOVERY_TIMEOUT, Report};
use cluster_state::View;
use cluster_types::{RolloutOutcome, RolloutScope, Service};

use super::service::current_message;
use super::{diagnosis, reference};
use crate::core::{Core, Freshness};
use crate::usage::activity;

/// After this time, a client learns what keeps its change from serving. The nodes must be asked for that.
const USUAL_WAIT: Duration = Duration::from_secs(8);

/// Returns a service and the outcome of the requested change, both from the same state.
pub(super) async fn get(core: &Arc<Core>, request: pb::GetRolloutRequest) -> Result<(pb::GetRolloutResponse, Freshness), ApiError> {
    let scope = request.scope.map(RolloutScope::try_from).transpose().map_err(|error| error.within("scope"))?;
    let (view, freshness) = core.read().await;
    let (service, now) = (reference::service(&view, &request.reference)?, core.clock.now());
    let scope = scope.unwrap_or_else(|| RolloutScope::latest(service, now));
    let waited = Duration::from_millis(request.waited_ms);
    let mut report = report::of(&view, service, &scope, request.checks_health, now);
    if report.rollout.is_final && matches!(report.rollout.outcome, RolloutOutcome::Succeeded | RolloutOutcome::AwaitingPromotion) {
        let findings = findings(core, &view, service).await;
        add_diagnosis(&mut report, service, &findings, (request.checks_health, waited));
    }
    if report.rollout.outcome == RolloutOutcome::InProgress && report.rollout.reason.is_empty() && waited >= USUAL_WAIT {
        let closed = findings(core, &view, service).await.into_iter().find(|finding| finding.kind == FindingKind::PortClosed);
        report.rollout.reason = closed.map(|finding| finding.summary).unwrap_or_default();
    }
    let Report { rollout, remarks, output, .. } = report;
    let response =
        pb::GetRolloutResponse { service: Some(current_message(&view, service.id)?), report: Some((&rollout).into()), remarks, output };
    Ok((response, freshness))
}

/// Returns what may be wrong with a service although its replicas run.
async fn findings(core: &Arc<Core>, view: &View, service: &Arc<Service>) -> Vec<Finding> {
    let has_restarted = view.tasks_of_service(service.id).any(|task| task.should_run() && task.failures > 0);
    if service.spec.ports.is_empty() && service.spec.routes.is_empty() && !has_restarted {
        return Vec::new();
    }
    activity::refresh(core, view, service).await;
    let snapshot = diagnosis::snapshot(core, view, Some(service));
    snapshot.service(&service.spec.name).map(|facts| diagnose(&snapshot, facts, &Focus::Service).findings).unwrap_or_default()
}

/// Keeps a wait from succeeding while `cluster status` says that the service does not work. Failing requests count only
/// for a service that the caller has not changed, because the judge watches those of a change.
fn add_diagnosis(report: &mut Report, service: &Service, findings: &[Finding], (checks_requests, waited): (bool, Duration)) {
    let name = &service.spec.name;
    let blocks = |it: &&Finding| it.blocks_success && (checks_requests || it.kind != FindingKind::RequestsFailing);
    let Some(finding) = findings.iter().find(blocks) else {
        // The container may still be starting, or may not be a server.
        let closed = findings.iter().find(|finding| finding.kind == FindingKind::PortClosed);
        return report.remarks.extend(closed.map(|_| format!("a target port is not open yet: see cluster why {name}")));
    };
    let is_overdue = finding.kind == FindingKind::PortClosed && finding.severity == Severity::Failing && checks_requests;
    if waited < RECOVERY_TIMEOUT && !is_overdue {
        (report.rollout.outcome, report.rollout.is_final) = (RolloutOutcome::InProgress, false);
        return report.rollout.reason.clone_from(&finding.summary);
    }
    let fault = match finding.kind {
        FindingKind::PortClosed => "some of its traffic goes to a closed port",
        FindingKind::RequestsFailing => "most of its requests fail",
        _ => "is in a crash loop",
    };
    (report.rollout.outcome, report.rollout.reason) = (RolloutOutcome::Failing, format!("{name} is running, but {fault}"));
    report.remarks = finding.next.iter().map(|step| format!("{}: {}", step.description, step.command)).collect();
}
