//! `cluster why`: explains for each node whether it can run a given task, and suggests how to make
//! the task schedulable. Given a service, it considers one additional task of that service.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, ServiceView, UsagePoller};

use crate::print;
use crate::render::output::Format;
use crate::render::why;

/// Arguments of `cluster why`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Find out why a task has not started
  cluster why web.3

  # Check which nodes could run another replica
  cluster why web

  # Find out why a route is not being served
  cluster why shop.example.com")]
pub(crate) struct Why {
    /// Task or service, by name (web.3, web) or ID, or a route as HOST[/PATH]
    #[arg(value_name = "TASK|SERVICE")]
    reference: String,
    /// Output format
    #[arg(long, value_enum, default_value_t, hide_default_value = true, env = "CLUSTER_FORMAT")]
    format: Format,
}

impl Why {
    /// Prints the explanation.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let client = &client.allow_stale();
        let request = pb::ExplainRequest { reference: self.reference.clone() };
        let mut explained = match client.read(client.control().explain(request)).await {
            Ok(explained) => explained,
            Err(failure) => return Err(client.suggest::<ServiceView>(&self.reference, failure).await),
        };
        if !explained.routes.is_empty() {
            explained.routes.extend(why::ejections(&UsagePoller::sample_routes(client, vec![explained.service_name.clone()]).await));
        }
        print::data(&match self.format {
            Format::Table => why::text(&explained),
            Format::Json => format!("{}\n", why::object(&explained)),
        })
    }
}
