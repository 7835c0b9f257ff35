//! `cluster service rollback`: restores an earlier spec as a new revision.

use clap::Args;
use cluster_client::deploy::skipped_edits;
use cluster_client::update::{self, RollbackStarted};
use cluster_client::{Client, Failure, ServiceView};

use super::message::MessageFlag;
use crate::print;
use crate::watch::{WaitFlags, wait};

/// Arguments of `cluster service rollback`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Roll back to the previous revision
  cluster service rollback web

  # Roll back to a revision from `cluster service history web`
  cluster service rollback --to 3 web")]
pub(crate) struct Rollback {
    /// Service name or ID
    #[arg(value_name = "SERVICE")]
    service: String,
    /// Revision to restore, as listed by `cluster service history` [default: the previous revision, skipping unpromoted canaries and failed migrations]
    #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(u64).range(1..))]
    to: Option<u64>,
    #[command(flatten)]
    note: MessageFlag,
    #[command(flatten)]
    wait: WaitFlags,
}

impl Rollback {
    /// Starts the rollback and waits for it to finish.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        roll_back(client, &self.service, self.to, self.note.message, &self.wait).await
    }
}

/// Rolls a service back to revision `to`, or to the previous revision.
pub(super) async fn roll_back(
    client: &Client,
    reference: &str,
    to: Option<u64>,
    message: String,
    flags: &WaitFlags,
) -> Result<(), Failure> {
    let RollbackStarted { goal, from, to, warnings } = update::roll_back(client, reference, to, message).await?;
    warnings.iter().for_each(|warning| print::status(&format!("warning: {warning}")));
    if let (Some(old), Some(new)) = (from, to) {
        let restores = new.restores.map(|number| format!(" (restores revision {number})")).unwrap_or_default();
        print::status(&format!("{}  revision {} -> {}{restores}", goal.name, old.number, new.number));
    }
    if flags.detached() {
        return Ok(());
    }
    let spec = client.one::<ServiceView>(&goal.name).await.map(|view| view.service.spec);
    wait(client, vec![goal], flags).await?;
    let skipped = skipped_edits(client, spec.as_deref().into_iter()).await;
    if let Err(failure) = &skipped {
        print::status(&format!("warning: cannot check whether all uploaded files were rolled back: {failure}"));
    }
    for (path, source) in skipped.unwrap_or_default() {
        print::status(&format!("warning: {path} was not rolled back, because that could damage what containers have written to {source}"));
    }
    Ok(())
}
