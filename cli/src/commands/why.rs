//! `cluster why`: explains what is wrong with a service, task or route, and what to do next.

use clap::Args;
use cluster_client::diagnose::investigate;
use cluster_client::{Client, Failure};

use crate::print;
use crate::project::Project;
use crate::render::output::Format;
use crate::render::{age, why};

/// Arguments of `cluster why`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Find out what is wrong with a service
  cluster why web

  # Find out why a task has not started
  cluster why web.3

  # Find out why an address is not being served
  cluster why https://shop.example.com/admin")]
pub(crate) struct Why {
    /// Service or task, by name (web, web.3) or ID, or a URL or host name
    #[arg(value_name = "SERVICE|TASK|URL")]
    reference: String,
    #[command(flatten)]
    _project: Project,
    /// Output format
    #[arg(long, value_enum, default_value_t, hide_default_value = true, env = "CLUSTER_FORMAT")]
    format: Format,
}

impl Why {
    /// Prints the explanation.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let investigation = investigate(&client.allow_stale(), &self.reference, age::now()).await?;
        print::data(&match self.format {
            Format::Table => why::text(&investigation),
            Format::Json => format!("{}\n", why::object(&investigation)),
        })
    }
}
