//! `cluster service logs`: prints the container logs of one service or task.

use clap::Args;
use cluster_client::{Client, Failure};

use crate::commands::logs::LogOptions;

/// Arguments of `cluster service logs`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Follow a service, starting with the last 20 lines of each task
  cluster service logs -f --tail 20 web

  # Show the last hour of one replica
  cluster service logs --since 1h web.3")]
pub(crate) struct Logs {
    /// Service or task, by name (web, web.3) or ID
    #[arg(value_name = "SERVICE")]
    reference: String,
    #[command(flatten)]
    shown: LogOptions,
}

impl Logs {
    /// Prints the logs.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        self.shown.print(client, vec![self.reference]).await
    }
}
