//! `cluster doctor`: checks a host and its container network, and prints a fix for each failed
//! check.

use clap::Args;
use cluster_api::pb::{self, CheckOutcome};
use cluster_client::{Client, Failure};
use serde_json::{Value, json};

use crate::print;
use crate::render::output::Format;
use crate::render::sanitize::sanitize;

/// Arguments of `cluster doctor`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Check this host
  cluster doctor

  # Check another node
  cluster doctor worker1")]
pub(crate) struct Doctor {
    /// Hostname or ID of the node to check [default: this host]
    #[arg(value_name = "NODE")]
    node: Option<String>,
    /// Output format
    #[arg(long, value_enum, default_value_t, hide_default_value = true, env = "CLUSTER_FORMAT")]
    format: Format,
}

impl Doctor {
    /// Prints the result of each check. Returns an error if any check failed.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let mut daemon = match &self.node {
            Some(node) => client.daemon_of(node).await.map_err(|failure| failure.fix("or run `cluster doctor` directly on that host"))?,
            None => client.local()?,
        };
        let report = daemon.diagnose(pb::DiagnoseRequest {}).await?.into_inner();
        print::data(&match self.format {
            Format::Table => report.checks.iter().map(check_text).collect(),
            Format::Json => {
                format!("{}\n", json!({ "Hostname": report.hostname, "Checks": report.checks.iter().map(check_json).collect::<Vec<_>>() }))
            }
        })?;
        let failed = report.checks.iter().filter(|check| check.outcome() == CheckOutcome::Failed);
        let failed: Vec<&str> = failed.map(|check| check.name.as_str()).collect();
        if failed.is_empty() {
            Ok(())
        } else {
            Err(Failure::new("E0431", format!("checks failed on {}: {}", report.hostname, failed.join(", "))))
        }
    }
}

fn outcome_label(outcome: CheckOutcome) -> &'static str {
    match outcome {
        CheckOutcome::Passed => "ok",
        CheckOutcome::Skipped => "skip",
        CheckOutcome::Warning => "warn",
        CheckOutcome::Failed => "fail",
    }
}

fn check_text(check: &pb::HostCheck) -> String {
    let label = if check.outcome() == CheckOutcome::Passed { "run" } else { "fix" };
    let fixes: String = check.fixes.iter().map(|fix| format!("{:<22}{label}: {}\n", "", sanitize(fix))).collect();
    format!("{:<5} {:<15} {}\n{fixes}", outcome_label(check.outcome()), sanitize(&check.name), sanitize(&check.detail))
}

fn check_json(check: &pb::HostCheck) -> Value {
    json!({ "Name": check.name, "Result": outcome_label(check.outcome()), "Detail": check.detail, "Fixes": check.fixes })
}
