//! `cluster service scale`: sets the number of replicas of services.

use clap::Args;
use cluster_api::pb;
use cluster_client::update::{scale, scaled};
use cluster_client::{Client, Failure, ServiceView};
use cluster_types::ServiceSpec;

use super::message::MessageFlag;
use super::preview::{CheckedUpdateFlags, preview};
use super::update::print_warnings;
use crate::commands::batch::BatchResults;
use crate::print;
use crate::project::Project;
use crate::watch::{WaitFlags, wait_for_each};

/// Arguments of `cluster service scale`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Scale two services
  cluster service scale web=5 api=3

  # Check where new replicas would be placed
  cluster service scale --dry-run web=20")]
pub(crate) struct Scale {
    /// Services and their new replica counts, such as web=5
    #[arg(required = true, value_name = "SERVICE=REPLICAS", value_parser = parse_target)]
    targets: Vec<(String, u64)>,
    #[command(flatten)]
    project: Project,
    #[command(flatten)]
    note: MessageFlag,
    #[command(flatten)]
    checked: CheckedUpdateFlags,
    #[command(flatten)]
    wait: WaitFlags,
}

/// Parses `SERVICE=REPLICAS`.
pub(crate) fn parse_target(text: &str) -> Result<(String, u64), String> {
    let wrong = || format!("expected SERVICE=REPLICAS, such as web=5, got `{text}`");
    let (service, replicas) = text.rsplit_once('=').filter(|(service, _)| !service.is_empty()).ok_or_else(wrong)?;
    Ok((service.to_owned(), replicas.parse().map_err(|_| wrong())?))
}

impl Scale {
    /// Submits all updates, then waits concurrently for the accepted ones.
    pub(crate) async fn run(mut self, client: &Client) -> Result<(), Failure> {
        for (reference, _) in &mut self.targets {
            *reference = self.project.expand(client, reference).await;
        }
        if self.checked.check_version.is_some() && self.targets.len() > 1 {
            return Err(Failure::usage("--check-version cannot be used with more than one service"));
        }
        if self.checked.dry.dry_run {
            return self.preview(client).await;
        }
        let (mut each, mut goals) = (BatchResults::default(), Vec::with_capacity(self.targets.len()));
        for (reference, replicas) in &self.targets {
            if let Some(accepted) = each.record(scale(client, reference, *replicas, &self.note.message, self.checked.check_version).await) {
                print::status(&format!("{}  {} -> {replicas} replicas", accepted.goal.name, accepted.previous_replicas));
                goals.push(print_warnings(accepted));
            }
        }
        wait_for_each(client, goals, each, &self.wait).await
    }
}

impl Scale {
    async fn preview(&self, client: &Client) -> Result<(), Failure> {
        for (reference, replicas) in &self.targets {
            let service = client.one::<ServiceView>(reference).await?;
            let spec = ServiceSpec { mode: scaled(service.spec(), *replicas)?, ..(**service.spec()).clone() };
            preview(client, Some(&service), &spec, pb::Resolve::Changed, self.checked.dry.format, |_| false).await?;
        }
        Ok(())
    }
}
