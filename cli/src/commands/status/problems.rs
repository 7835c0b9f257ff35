//! The part of `cluster status` that says what is wrong, why, and what to run next.

use cluster_api::pb;
use cluster_client::alerts::{self, problem_json};
use cluster_client::{Client, Failure, NodeView};
use cluster_types::alert::Rule;
use serde_json::{Value, json};

use crate::commands::node::ls::fault_warnings;

/// The number of problems that are shown with their details, and the number that are shown at all.
const DETAILED_PROBLEMS: usize = 4;
const LISTED_PROBLEMS: usize = 15;

/// What the managers report.
#[derive(Default)]
pub(super) struct Problems {
    listed: Option<Result<pb::ListProblemsResponse, Failure>>,
    nodes: Vec<NodeView>,
    backups: Vec<pb::BackupProblem>,
    channels: Option<Vec<String>>,
}

impl Problems {
    pub(super) async fn fetch(client: &Client) -> Self {
        let backups = async { client.read(client.control().list_backup_problems(pb::ListBackupProblemsRequest {})).await };
        let (listed, nodes, backups, channels) = tokio::join!(alerts::problems(client), client.all(), backups, alerts::receivers(client));
        Self {
            listed: Some(listed),
            nodes: nodes.unwrap_or_default(),
            backups: backups.unwrap_or_default().problems,
            channels: channels.ok().flatten(),
        }
    }

    fn failing_nodes(&self) -> Vec<&str> {
        self.nodes.iter().filter(|view| view.node.network_fault().is_some()).map(NodeView::name).collect()
    }

    pub(super) fn add_to(&self, status: &mut Value) {
        if let Some(Ok(listed)) = &self.listed {
            status["Cluster"]["Problems"] = listed.problems.iter().map(problem_json).collect();
        }
        if !self.failing_nodes().is_empty() {
            status["Cluster"]["FailingNodes"] = json!(self.failing_nodes());
        }
        if !self.backups.is_empty() {
            status["Cluster"]["BackupProblems"] =
                self.backups.iter().map(|problem| json!({ "Problem": problem.what, "Fix": problem.fix })).collect();
        }
    }

    pub(super) fn rows(&self) -> Vec<(&str, String)> {
        let mut rows = Vec::from_iter(self.channels.as_deref().map(|channels| ("alerts", describe_channels(channels))));
        match &self.listed {
            Some(Ok(listed)) if listed.total == 0 && self.backups.is_empty() => rows.push(("problems", "none".to_owned())),
            Some(Ok(listed)) => rows.extend(self.problem_rows(listed)),
            Some(Err(failure)) => rows.push(("problems", format!("unknown: {}", failure.what))),
            None => {}
        }
        rows.extend(fault_warnings(&self.nodes).into_iter().map(|warning| ("warning", warning)));
        rows.extend(self.backups.iter().filter(|problem| !self.is_listed(problem)).map(|problem| {
            (if problem.severity.is_empty() { "warning" } else { problem.severity.as_str() }, format!("{} ({})", problem.what, problem.fix))
        }));
        rows
    }

    /// Returns whether [`Self::problem_rows`] shows a problem of the data, together with the services that it affects.
    fn is_listed(&self, backup: &pb::BackupProblem) -> bool {
        let mut listed = self.listed.iter().flatten().flat_map(|listed| &listed.problems).take(LISTED_PROBLEMS);
        listed.any(|problem| !problem.affected.is_empty() && (&problem.summary, &problem.next) == (&backup.what, &backup.fix))
    }

    fn problem_rows<'p>(&self, listed: &'p pb::ListProblemsResponse) -> Vec<(&'p str, String)> {
        let has_own_warning = |problem: &pb::Problem| match problem.rule.parse() {
            _ if !problem.affected.is_empty() => false,
            Ok(Rule::NodeNetwork) => self.failing_nodes().contains(&problem.name.as_str()),
            _ => self.backups.iter().any(|backup| backup.rule == problem.rule),
        };
        let (mut rows, mut lacks_details) = (Vec::new(), false);
        for (index, problem) in listed.problems.iter().take(LISTED_PROBLEMS).filter(|problem| !has_own_warning(problem)).enumerate() {
            rows.push((problem.severity.as_str(), format!("{} (next: {})", problem.summary, problem.next)));
            rows.extend(problem.details.iter().filter(|_| index < DETAILED_PROBLEMS).map(|detail| ("", format!("- {detail}"))));
            lacks_details |= index >= DETAILED_PROBLEMS && !problem.details.is_empty();
        }
        rows.extend(lacks_details.then(|| ("", "some details are left out (next: cluster status --format json)".to_owned())));
        let more = listed.total.saturating_sub(LISTED_PROBLEMS as u64);
        rows.extend((more > 0).then(|| ("", format!("and {more} more (next: cluster status --format json)"))));
        rows
    }
}

fn describe_channels(channels: &[String]) -> String {
    match channels {
        [] => "off. To be notified of problems: cluster notify add URL".to_owned(),
        names => format!("on: {}", names.join(", ")),
    }
}
