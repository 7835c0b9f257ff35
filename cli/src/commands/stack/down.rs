//! `cluster down` and `cluster stack rm`: remove a stack with its networks, secrets and configs.

use clap::Args;
use cluster_client::deploy::{plan_removal, remove_stack, remove_volumes};
use cluster_client::{Client, Exit, Failure};

use super::deploy::show;
use super::files::ComposeFiles;
use crate::render::stack as render;
use crate::{print, terminal};

/// Arguments of `cluster down`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Remove the application in the current directory, keeping its volumes
  cluster down

  # Remove the staging copy and delete its data
  cluster down -p staging --volumes")]
pub(crate) struct Down {
    #[command(flatten)]
    files: ComposeFiles,
    /// Also remove the stack's volumes and their data
    #[arg(short, long)]
    volumes: bool,
    /// Do not prompt for confirmation
    #[arg(short, long)]
    yes: bool,
}

impl Down {
    /// Removes the stack that the Compose files define.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let name = self.files.load()?.project.name;
        remove(client, name.clone(), self.yes).await?;
        remove_volumes(client, &name, self.volumes, &show).await
    }
}

/// Shows the plan, asks for confirmation on a terminal, removes the stack and waits until it is
/// gone.
pub(crate) async fn remove(client: &Client, name: String, yes: bool) -> Result<(), Failure> {
    let planned = plan_removal(client, &name).await?;
    print::status(render::plan(&name, &planned).trim_end());
    if !yes && !planned.steps.is_empty() && terminal::stdin_is_terminal() && !terminal::confirm(client, "Continue?")? {
        return Err(Failure::usage("removal canceled").exit(Exit::Error).note("Nothing was changed."));
    }
    remove_stack(client, &name, &show).await
}
