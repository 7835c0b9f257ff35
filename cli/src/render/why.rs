//! Formats a diagnosis: each finding with its evidence and next steps, and the scheduler's verdict
//! on every node if placement is of interest.

use cluster_api::pb;
use cluster_client::diagnose::{Finding, FindingKind, Focus, Investigation, finding_json};
use serde_json::{Value, json};

use super::sanitize::sanitize;
use super::table::table;

/// The number of findings that the text shows.
const MAX_FINDINGS: usize = 10;

/// Formats the diagnosis as text. Its first line states the cause.
pub(crate) fn text(investigation: &Investigation) -> String {
    let findings = &investigation.findings;
    let shown = findings.iter().take(MAX_FINDINGS).flat_map(|finding| [Some(finding), finding.root_cause.as_deref()]).flatten();
    let mut sections: Vec<String> = shown.map(section).collect();
    if findings.len() > MAX_FINDINGS {
        sections.push(format!("To see all {} findings, use --format json.\n", findings.len()));
    }
    let scaling: String = investigation.explained.scaling.iter().map(|line| format!("  {}\n", sanitize(line))).collect();
    sections.extend((!scaling.is_empty()).then(|| format!("Scaling:\n{scaling}")));
    sections.extend(placement(investigation));
    sections.join("\n")
}

fn section(finding: &Finding) -> String {
    let mut lines = vec![finding.summary.clone()];
    lines.extend(finding.evidence.iter().map(|sentence| format!("  {sentence}")));
    for (title, output) in [("Output of the check", &finding.check_output), ("Last lines", &finding.output)] {
        if !output.trim().is_empty() {
            lines.push(format!("  {title}:"));
            lines.extend(output.trim_end().lines().map(|line| format!("  | {line}")));
        }
    }
    for (index, step) in finding.next.iter().enumerate() {
        lines.push(format!("  {:5} {}: {}", if index == 0 { "next:" } else { "" }, step.description, step.command));
    }
    lines.iter().map(|line| format!("{}\n", sanitize(line))).collect()
}

/// Formats the verdict on every node, if a task cannot be scheduled or nothing is wrong.
fn placement(Investigation { focus, findings, explained, is_global }: &Investigation) -> Option<String> {
    let fit = explained.nodes.iter().filter(|node| node.rank > 0).count();
    let pb::ExplainResponse { task_name, placed_hostname, nodes, .. } = explained;
    let is_unschedulable = findings.iter().any(|finding| finding.kind == FindingKind::Unschedulable);
    let is_healthy = findings.first().is_some_and(|first| first.kind == FindingKind::Healthy);
    let caption = match focus {
        _ if is_unschedulable => {
            let subject = if task_name.is_empty() || *is_global { "A task" } else { task_name };
            format!("{subject} is not assigned to a node; it could run on {fit} of {} nodes:", nodes.len())
        }
        Focus::Task(_) if is_healthy && !is_global => {
            format!("For a task like {task_name} on {placed_hostname}, the nodes rank as follows:")
        }
        Focus::Service if is_healthy && *is_global => "It runs on every suitable node:".to_owned(),
        Focus::Service if is_healthy => match nodes.len() {
            1 if fit == 1 => "Another replica could run on the same node:".to_owned(),
            all if fit == all => format!("Another replica could run on any of the {all} nodes:"),
            all => format!("Another replica could run on {fit} of {all} nodes:"),
        },
        _ => return None,
    };
    let rows: Vec<Vec<String>> = nodes.iter().map(row).collect();
    let mut text = format!("{}\n\n{}", sanitize(&caption), table(&["NODE", "RANK", "VERDICT"], &rows));
    if is_unschedulable && !explained.remedies.is_empty() {
        text.push_str("\nAny one of these changes would make it schedulable:\n");
        explained.remedies.iter().for_each(|remedy| text.push_str(&format!("  {}\n", sanitize(remedy))));
    }
    Some(text)
}

fn row(node: &pb::NodeVerdict) -> Vec<String> {
    let rank = if node.rank == 0 { "-".to_owned() } else { node.rank.to_string() };
    vec![node.hostname.clone(), rank, node.verdict.lines().collect::<Vec<_>>().join("; ")]
}

/// Formats the diagnosis as JSON.
pub(crate) fn object(Investigation { findings, explained, .. }: &Investigation) -> Value {
    use FindingKind::{Crashing, Exited, JobFailed, OutOfMemory, Rejected, Unhealthy};
    let node = |node: &pb::NodeVerdict| json!({ "ID": node.node, "Hostname": node.hostname, "Rank": node.rank, "Fits": node.rank > 0, "Verdict": node.verdict });
    // The managers report the last failure even if it is no longer what keeps the service down.
    let is_failing =
        findings.iter().any(|finding| matches!(finding.kind, Crashing | Exited | JobFailed | OutOfMemory | Rejected | Unhealthy));
    let first = findings.first();
    json!({
        "ServiceID": explained.service,
        "Service": explained.service_name,
        "TaskID": explained.task,
        "Task": explained.task_name,
        "NodeID": explained.placed,
        "Node": explained.placed_hostname,
        "Waiting": explained.waiting,
        "Nodes": explained.nodes.iter().map(node).collect::<Vec<_>>(),
        "Remedies": explained.remedies,
        "Failure": if is_failing { explained.failure.as_str() } else { "" },
        "Routes": explained.routes,
        "Scaling": explained.scaling,
        "Status": first.map(|finding| finding.severity.as_str()),
        "Cause": first.map(|finding| finding.kind.as_str()),
        "Summary": first.map(|finding| &finding.summary),
        "Findings": findings.iter().map(finding_json).collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests;
