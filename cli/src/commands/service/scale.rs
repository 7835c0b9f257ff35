//! `cluster service scale`: sets the number of replicas of services.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, ServiceView};
use cluster_types::{ServiceMode, ServiceSpec};

use super::note::Note;
use super::preview::{Checked, preview};
use super::update::{How, change};
use crate::commands::each::Each;
use crate::print;
use crate::spec::edit::scaled;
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
    #[arg(required = true, value_name = "SERVICE=REPLICAS", value_parser = target)]
    targets: Vec<(String, u64)>,
    #[command(flatten)]
    note: Note,
    #[command(flatten)]
    checked: Checked,
    #[command(flatten)]
    wait: WaitFlags,
}

/// Parses `SERVICE=REPLICAS`.
fn target(text: &str) -> Result<(String, u64), String> {
    let wrong = || format!("expected SERVICE=REPLICAS, such as web=5, got `{text}`");
    let (service, replicas) = text.rsplit_once('=').filter(|(service, _)| !service.is_empty()).ok_or_else(wrong)?;
    Ok((service.to_owned(), replicas.parse().map_err(|_| wrong())?))
}

impl Scale {
    /// Submits all updates, then waits concurrently for the accepted ones.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        if self.checked.check_version.is_some() && self.targets.len() > 1 {
            return Err(Failure::usage("--check-version cannot be used with more than one service"));
        }
        if self.checked.dry.dry_run {
            return self.preview(client).await;
        }
        let how = How { message: &self.note.message, check: self.checked.check_version, resolve: pb::Resolve::Changed };
        let (mut each, mut goals) = (Each::default(), Vec::with_capacity(self.targets.len()));
        for (reference, replicas) in &self.targets {
            let goal = change(client, reference, how, |old| {
                print::words(&format!("{}  {} -> {replicas} replicas", old.name, count(old)));
                Ok(ServiceSpec { mode: scaled(old, *replicas)?, ..old.clone() })
            });
            goals.extend(each.note(goal.await));
        }
        wait_for_each(client, goals, each, &self.wait).await
    }
}

impl Scale {
    async fn preview(&self, client: &Client) -> Result<(), Failure> {
        for (reference, replicas) in &self.targets {
            let service = client.one::<ServiceView>(reference).await?;
            let spec = ServiceSpec { mode: scaled(service.spec(), *replicas)?, ..(**service.spec()).clone() };
            preview(client, Some(&service), &spec, pb::Resolve::Changed, self.checked.dry.format).await?;
        }
        Ok(())
    }
}

fn count(spec: &ServiceSpec) -> String {
    match spec.mode {
        ServiceMode::Replicated { replicas } => replicas.to_string(),
        ServiceMode::ReplicatedJob { total, .. } => total.to_string(),
        mode @ (ServiceMode::Global | ServiceMode::GlobalJob) => mode.word().to_owned(),
    }
}
