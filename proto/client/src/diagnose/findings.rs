//! Converts findings from API messages and to JSON.

use cluster_api::pb;
use cluster_diagnosis::{Attention, Finding, FindingKind, NextStep, Severity};
use serde_json::{Value, json};

pub(super) fn from_message(message: pb::Finding) -> Finding {
    let pb::Finding { cause, status, is_problem, service, summary, evidence, check_output, output, log_task, next, root_cause, .. } =
        message;
    let severity = [Severity::Ok, Severity::Waiting].into_iter().find(|it| it.as_str() == status).unwrap_or(Severity::Failing);
    let finding = Finding {
        evidence,
        check_output,
        output,
        log_task: log_task.parse().ok(),
        blocks_success: message.blocks_success,
        root_cause: root_cause.map(|root| Box::new(from_message(*root))),
        attention: if is_problem { Attention::Problem } else { Attention::None },
        ..Finding::new(FindingKind::named(&cause), severity, &service, summary)
    };
    next.into_iter().fold(finding, |finding, step| finding.with_step(step.description, step.command))
}

/// Renders a finding as JSON.
#[must_use]
pub fn finding_json(finding: &Finding) -> Value {
    let step = |step: &NextStep| json!({ "Description": step.description, "Command": step.command });
    json!({
        "Cause": finding.kind.as_str(),
        "Status": finding.severity.as_str(),
        "Service": finding.service,
        "Summary": finding.summary,
        "Evidence": finding.evidence,
        "CheckOutput": finding.check_output,
        "Output": finding.output,
        "Next": finding.next.iter().map(step).collect::<Vec<_>>(),
        "RootCause": finding.root_cause.as_deref().map(finding_json),
    })
}
