//! `cluster rollback` and `cluster stack rollback`: return a whole stack to an earlier release.

use clap::Args;
use cluster_client::releases::{self, Derivation, Masked};
use cluster_client::{Client, Exit, Failure};
use cluster_types::release::ReleaseOutcome;

use super::deploy::{confirm, follow};
use crate::commands::service::message::MessageFlag;

use crate::project::Project;
use crate::watch::WaitFlags;

/// Arguments of `cluster rollback`.
#[derive(Debug, Args)]
#[command(after_help = "\
The services get the images, settings and configs of the earlier release. Data is not restored, \
secrets and variables keep their current values, and no job runs again.

Examples:
  # Undo the last release of the application in the current directory
  cluster rollback

  # Return staging to release 41
  cluster rollback -p staging --to 41")]
pub(crate) struct Rollback {
    /// Name of the stack, as with -p
    #[arg(value_name = "STACK")]
    name: Option<String>,
    #[command(flatten)]
    project: Project,
    /// Release to return to; see `cluster history` [default: the state before the last release]
    #[arg(long, value_name = "RELEASE", value_parser = clap::value_parser!(u64).range(1..))]
    to: Option<u64>,
    /// Also restore the values that secrets and variables had then
    #[arg(long)]
    secrets: bool,
    /// Run the jobs whose settings change, such as a migration
    #[arg(long)]
    run_jobs: bool,
    /// Restore the files of this mounted path even where containers have written to it
    #[arg(long, value_name = "PATH")]
    overwrite: Vec<String>,
    /// Do not prompt for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    note: MessageFlag,
    #[command(flatten)]
    wait: WaitFlags,
}

impl Rollback {
    /// Shows the plan, applies it and waits for the services.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let name = self.project.name_or(self.name.clone())?;
        let overwrite = self.overwrite.clone();
        let rollback = Derivation::Rollback { to: self.to, restores_secrets: self.secrets, runs_jobs: self.run_jobs, overwrite };
        let planned = rollback.plan(client, &name, Masked::Secrets).await?;
        confirm(client, &name, &planned, &self.overwrite, self.yes)?;
        if planned.steps.is_empty() {
            let result = check_last_result(client, &name).await;
            if !planned.changes_records {
                return result;
            }
            rollback.apply(client, &name, &planned, &self.note.message).await?;
            return result.map_err(|failure| failure.note("That release will not be tried again."));
        }
        follow(client, &name, &rollback.apply(client, &name, &planned, &self.note.message).await?, &self.wait).await
    }
}

/// A rollback that has nothing to change has not succeeded unless the stack works.
async fn check_last_result(client: &Client, stack: &str) -> Result<(), Failure> {
    let Some(last) = releases::list(client, stack).await?.pop() else { return Ok(()) };
    if last.state() != ReleaseOutcome::Failed {
        return Ok(());
    }
    let what =
        format!("there is nothing to roll back, but release {} of {stack} has the result `{}`", last.content.number, last.content.state);
    Err(Failure::new("E0301", what).exit(Exit::Tasks).fix("see what is wrong: cluster status").note("Nothing was changed."))
}
