//! Converts the diagnosis of a service to API messages.

use std::sync::Arc;

use cluster_api::pb;
use cluster_decide::diagnosis::{Attention, Finding, Focus, NextStep, Snapshot, diagnose, published_ports};
use cluster_decide::reports::alerts;
use cluster_state::View;
use cluster_types::{Service, TaskId};

use crate::core::Core;

/// The number of findings that certainly fit in a response.
const MAX_FINDINGS: usize = 50;

/// Returns the input for the diagnosis of one service, or of all.
pub(super) fn snapshot(core: &Core, view: &View, only: Option<&Arc<Service>>) -> Snapshot {
    alerts::snapshot(view, &core.readings(), core.clock.now(), only)
}

/// Returns the verdict on a service, with its most important problem.
pub(super) fn health(snapshot: &Snapshot, service: &Service) -> Option<pb::ServiceHealth> {
    let diagnosis = diagnose(snapshot, snapshot.service(&service.spec.name)?, &Focus::Service);
    let (state, first) = (diagnosis.health.as_str().to_owned(), diagnosis.findings.first()?);
    let (problem, next) = diagnosis.problems().next().map(|first| (first.summary.clone(), first.command())).unwrap_or_default();
    let unreachable_tasks = diagnosis.unreachable.iter().map(TaskId::to_string).collect();
    Some(pb::ServiceHealth { state, cause: first.kind.as_str().to_owned(), problem, next, unreachable_tasks })
}

/// Returns the findings about the part of a service that a request names.
pub(super) fn findings(snapshot: &Snapshot, service: &Service, task: Option<TaskId>, request: &pb::ExplainRequest) -> Vec<pb::Finding> {
    let route = service.spec.routes.iter().find(|route| route.name() == request.route).map(|route| Focus::Route(Box::new(route.clone())));
    let port = published_ports(service).find(|port| Some(u32::from(port.published)) == request.port).map(|port| Focus::Port(*port));
    let focus = task.map(Focus::Task).or(route).or(port).unwrap_or(Focus::Service);
    let findings = snapshot.service(&service.spec.name).map(|facts| diagnose(snapshot, facts, &focus).findings);
    findings.into_iter().flatten().take(MAX_FINDINGS).map(message).collect()
}

fn message(finding: Finding) -> pb::Finding {
    let Finding { kind, severity, service, summary, evidence, check_output, output, log_task, next, root_cause, attention, .. } = finding;
    pb::Finding {
        cause: kind.as_str().to_owned(),
        status: severity.as_str().to_owned(),
        is_problem: attention != Attention::None,
        service,
        summary,
        evidence,
        check_output,
        output,
        log_task: log_task.map(|task| task.to_string()).unwrap_or_default(),
        next: next.into_iter().map(|NextStep { description, command, .. }| pb::NextStep { description, command }).collect(),
        blocks_success: finding.blocks_success,
        root_cause: root_cause.map(|root| Box::new(message(*root))),
    }
}
