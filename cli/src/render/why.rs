//! Explains a task's placement: the scheduler's verdict on every node, and the changes that would
//! make the task schedulable.

use std::collections::BTreeSet;

use cluster_api::pb;
use cluster_client::UsageSample;
use serde_json::{Value, json};

use super::sanitize::sanitize;
use super::table::table;

/// Formats the explanation as text.
pub(crate) fn text(explained: &pb::ExplainResponse) -> String {
    let rows: Vec<Vec<String>> = explained.nodes.iter().map(row).collect();
    let failure =
        if explained.failure.is_empty() { String::new() } else { format!("{}\n", sanitize(&explained.failure.replace('\n', "; "))) };
    let routes: String =
        explained.routes.iter().map(|line| sanitize(line) + "\n").chain(explained.routes.first().map(|_| "\n".into())).collect();
    let mut text = format!("{routes}{failure}{}\n\n{}", sanitize(&headline(explained)), table(&["NODE", "RANK", "VERDICT"], &rows));
    if !explained.remedies.is_empty() {
        text.push_str("\nAny one of these changes would make it schedulable:\n");
        explained.remedies.iter().for_each(|remedy| text.push_str(&format!("  {}\n", sanitize(remedy))));
    }
    text
}

/// Describes each replica that a node's router has ejected.
pub(crate) fn ejections(usage_sample: &UsageSample) -> BTreeSet<String> {
    let of_node = |(node, _): &(pb::UsageResponse, _)| -> Vec<String> {
        let ejected = node.routes.iter().flat_map(|traffic| &traffic.ejected);
        ejected
            .map(|replica| {
                format!(
                    "on {}: the router has temporarily stopped sending requests to {replica} because recent requests failed",
                    node.node_hostname
                )
            })
            .collect()
    };
    usage_sample.nodes.iter().flat_map(of_node).collect()
}

fn headline(explained: &pb::ExplainResponse) -> String {
    let pb::ExplainResponse { service_name, task_name, placed_hostname, waiting, nodes, .. } = explained;
    let fit = nodes.iter().filter(|node| node.rank > 0).count();
    match (task_name.is_empty(), placed_hostname.is_empty()) {
        (true, _) if *waiting > 0 => {
            format!("{service_name}: {waiting} waiting for a node; another task could run on {fit} of {} nodes", nodes.len())
        }
        (true, _) => format!("{service_name}: another task could run on {fit} of {} nodes", nodes.len()),
        (false, false) => format!("{task_name} is on {placed_hostname}; for an identical task, the nodes rank as follows:"),
        (false, true) => format!("{task_name} is not assigned to a node yet; it could run on {fit} of {} nodes", nodes.len()),
    }
}

fn row(node: &pb::NodeVerdict) -> Vec<String> {
    let rank = if node.rank == 0 { "-".to_owned() } else { node.rank.to_string() };
    vec![node.hostname.clone(), rank, node.verdict.lines().collect::<Vec<_>>().join("; ")]
}

/// Formats the explanation as JSON.
pub(crate) fn object(explained: &pb::ExplainResponse) -> Value {
    let node = |node: &pb::NodeVerdict| json!({ "ID": node.node, "Hostname": node.hostname, "Rank": node.rank, "Fits": node.rank > 0, "Verdict": node.verdict });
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
        "Failure": explained.failure,
        "Routes": explained.routes,
    })
}
