//! `cluster stack rollback`: undoes the last deploy of a stack in one step.

use std::collections::BTreeMap;

use clap::Args;
use cluster_api::pb::Resolve;
use cluster_client::deploy::{StackRollback, plan_rollback};
use cluster_client::{Client, Exit, Failure};

use super::deploy::{Settings, deploy};
use super::selection::Application;
use crate::commands::service::message::MessageFlag;
use crate::print;
use crate::project::Project;
use crate::watch::WaitFlags;

/// Arguments of `cluster stack rollback`.
#[derive(Debug, Args)]
#[command(after_help = "\
Each service that the last deploy changed returns to its configuration from before that deploy.

Examples:
  # Undo the last deploy of the Compose file in the current directory
  cluster stack rollback")]
pub(crate) struct Rollback {
    /// Name of the stack [default: the stack of the Compose file in the current directory]
    #[arg(value_name = "STACK")]
    name: Option<String>,
    /// Do not prompt for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    note: MessageFlag,
    #[command(flatten)]
    wait: WaitFlags,
}

impl Rollback {
    /// Deploys the earlier specs and waits for the services.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let name = match self.name {
            Some(name) => name,
            None => Project::default().name().map_err(|failure| failure.fix("specify the stack: cluster stack rollback NAME"))?,
        };
        let StackRollback { stack, created, expired, has_undone } = plan_rollback(client, &name).await?;
        let is_undone = has_undone && expired.is_empty();
        let created =
            created.iter().map(|name| format!("{name} stays, because that deploy created it; to remove it: cluster service rm {name}"));
        let expired = expired.iter().map(|name| format!("{name} stays as it is, because its earlier revision is no longer in its history"));
        let limits: Vec<String> = created.chain(expired).collect();
        if stack.services.is_empty() && is_undone {
            limits.iter().for_each(|limit| print::status(&format!("note: {limit}")));
            print::status(&format!("ok  nothing to do: the last deploy of {name} has already been rolled back or replaced"));
            return Ok(());
        }
        if stack.services.is_empty() {
            let failure =
                Failure::new("E0401", format!("the last deploy of {name} has no earlier version to return to")).exit(Exit::NotFound);
            return Err(limits.into_iter().fold(failure, Failure::cause).note("Nothing was changed."));
        }
        limits.iter().for_each(|limit| print::status(&format!("note: {limit}")));
        for service in stack.services.iter().filter(|service| service.spec.mode.is_job() && service.spec.schedule.is_none()) {
            print::status(&format!("note: {} is a job, so its earlier version runs again", service.spec.name));
        }
        print::status("note: a rollback restores neither data, such as the effect of a migration, nor services that the deploy removed");
        let message = if self.note.message.is_empty() { "stack rollback".to_owned() } else { self.note.message };
        let settings = Settings { resolve: Resolve::Never, yes: self.yes, message, is_rollback: true, ..Settings::new(self.wait) };
        let application = Application { stack, keys: Vec::new(), is_partial: true, public_variables: BTreeMap::new() };
        deploy(client, application, &settings).await.map_err(|failure| match failure.exit {
            Exit::NotFound | Exit::Error => failure.fix("if the earlier version cannot be restored, deploy the earlier Compose file"),
            _ => failure,
        })
    }
}
