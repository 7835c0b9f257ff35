//! `cluster what-if`: predicts the effects of a failure or a change, without changing anything.

use clap::{Args, Subcommand};
use cluster_api::pb;
use cluster_client::{Client, Failure};

use crate::print;
use crate::render::output::Format;
use crate::render::what_if;

/// Arguments of `cluster what-if`.
#[derive(Debug, Args)]
pub(crate) struct WhatIf {
    #[command(subcommand)]
    scenario: Scenario,
    /// Output format
    #[arg(long, global = true, value_enum, default_value_t, hide_default_value = true, env = "CLUSTER_FORMAT")]
    format: Format,
}

#[derive(Debug, Subcommand)]
enum Scenario {
    /// Predict what happens if nodes fail
    #[command(after_help = "\
Examples:
  # Check whether the cluster survives the loss of a zone
  cluster what-if lose zone=a")]
    Lose {
        /// Node name or ID, or a node label as KEY=VALUE
        #[arg(value_name = "NODE|LABEL", required = true)]
        nodes: Vec<String>,
    },
    /// Predict what happens if workers are added
    #[command(after_help = "\
Examples:
  # Check whether two more workers make room for the pending tasks
  cluster what-if add 2")]
    Add {
        /// Number of workers
        #[arg(value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
        count: u32,
        /// Node whose capacity and labels the workers have [default: the smallest worker]
        #[arg(long, value_name = "NODE")]
        like: Option<String>,
    },
    /// Predict what happens if services are scaled
    #[command(after_help = "\
Examples:
  # Check whether 50 replicas fit
  cluster what-if scale web=50")]
    Scale {
        /// Service and its number of replicas
        #[arg(value_name = "SERVICE=N", required = true, value_parser = crate::commands::service::scale::parse_target)]
        services: Vec<(String, u64)>,
    },
}

impl WhatIf {
    /// Prints the prediction.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let mut request = pb::WhatIfRequest::default();
        match self.scenario {
            Scenario::Lose { nodes } => request.lose = nodes,
            Scenario::Add { count, like } => (request.add, request.like) = (count, like.unwrap_or_default()),
            Scenario::Scale { services } => request.scale.extend(services),
        }
        let prediction = client.read(client.control().what_if(request)).await?;
        print::data(&match self.format {
            Format::Table => what_if::text(&prediction),
            Format::Json => format!("{}\n", what_if::object(&prediction)),
        })
    }
}
