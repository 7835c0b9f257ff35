//! `cluster rebalance`: spreads replicated services evenly across the nodes with as few moves as
//! possible.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, ServiceView, call_with_timeout, request_id};
use serde_json::json;

use crate::print;
use crate::render::output::Format;
use crate::render::table::table;

/// Arguments of `cluster rebalance`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Preview the moves, for example after adding a node
  cluster rebalance --dry-run

  # Rebalance one service
  cluster rebalance web")]
pub(crate) struct Rebalance {
    /// Service name or ID [default: all services]
    #[arg(value_name = "SERVICE", default_value = "", hide_default_value = true)]
    service: String,
    /// Show which tasks would move, without moving them
    #[arg(long)]
    dry_run: bool,
    /// Output format
    #[arg(long, value_enum, default_value_t, hide_default_value = true, env = "CLUSTER_FORMAT")]
    format: Format,
}

impl Rebalance {
    /// Prints the planned moves. They proceed in the background, within each service's update
    /// limits.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let request = pb::RebalanceRequest { service: self.service.clone(), dry_run: self.dry_run, request_id: request_id() };
        let moves = match call_with_timeout(client.control().rebalance(request)).await {
            Ok(planned) => planned.moves,
            Err(failure) if self.service.is_empty() => return Err(failure),
            Err(failure) => return Err(client.suggest::<ServiceView>(&self.service, failure).await),
        };
        match self.format {
            Format::Json => print::data(&moves.iter().map(|of| format!("{}\n", move_json(of))).collect::<String>())?,
            Format::Table if moves.is_empty() => {}
            Format::Table => print::data(&table(&["TASK", "FROM", "TO"], &moves.iter().map(row).collect::<Vec<_>>()))?,
        }
        let tasks = if moves.len() == 1 { "1 task".to_owned() } else { format!("{} tasks", moves.len()) };
        print::status(&match (moves.is_empty(), self.dry_run) {
            (true, _) => "ok  nothing to move: the replicas of each service are spread evenly".to_owned(),
            (false, true) => format!("{tasks} would move. To apply: cluster rebalance {}", self.service).trim_end().to_owned(),
            (false, false) => {
                format!("ok  moving {tasks}, within each service's update limits. To check the progress: cluster service ps SERVICE")
            }
        });
        Ok(())
    }
}

fn row(of: &pb::Move) -> Vec<String> {
    vec![of.task_name.clone(), of.from_hostname.clone(), of.to_hostname.clone()]
}

fn move_json(of: &pb::Move) -> serde_json::Value {
    json!({ "TaskID": of.task, "Task": of.task_name, "From": of.from_hostname, "To": of.to_hostname })
}
