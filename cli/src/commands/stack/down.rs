//! `cluster down` and `cluster stack rm`: remove a stack with its networks, secrets and configs.

use clap::Args;
use cluster_api::pb;
use cluster_client::deploy::{plan_removal, remove_stack, remove_volumes, volumes_to_remove};
use cluster_client::{Client, Exit, Failure, Resource as _, VolumeView};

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
        let project = self.files.load()?.project;
        let volumes = if self.volumes { volumes_to_remove(client, &project).await? } else { Vec::new() };
        remove(client, &project.name, &volumes, self.yes).await?;
        remove_volumes(client, &project.name, &volumes, &show).await
    }
}

/// Shows the plan, asks for confirmation on a terminal, removes the stack and waits until it is
/// gone. The plan includes the `volumes` that the caller will delete.
pub(crate) async fn remove(client: &Client, name: &str, volumes: &[VolumeView], yes: bool) -> Result<(), Failure> {
    let mut planned = plan_removal(client, name).await?;
    let action = pb::stack_step::Deed::Remove.into();
    let step =
        |view: &VolumeView| pb::StackStep { deed: action, noun: "volume".to_owned(), name: view.name().to_owned(), fields: Vec::new() };
    planned.steps.extend(volumes.iter().map(step));
    print::status(render::plan(name, &planned).trim_end());
    if !yes && !planned.steps.is_empty() && terminal::stdin_is_terminal() && !terminal::confirm(client, "Continue?")? {
        return Err(Failure::usage("removal canceled").exit(Exit::Error).note("Nothing was changed."));
    }
    remove_stack(client, name, &show).await
}
