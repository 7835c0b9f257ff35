//! `cluster down` and `cluster stack rm`: remove a stack with its networks, secrets and configs.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Exit, Failure, Resource as _, VolumeView, call_with_timeout, request_id};
use cluster_compose::stack::Stack;
use cluster_types::stack_of;

use super::files::ComposeFiles;
use super::prune::{prune, retry_while_in_use};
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
        remove_or_list_volumes(client, &name, self.volumes).await
    }
}

/// Shows the plan, asks for confirmation on a terminal, removes the stack and waits until it is
/// gone.
pub(crate) async fn remove(client: &Client, name: String, yes: bool) -> Result<(), Failure> {
    let request = |plan_only| pb::DeployStackRequest { name: name.clone(), plan_only, request_id: request_id(), ..Default::default() };
    let planned = call_with_timeout(client.control().deploy_stack(request(true))).await?;
    print::status(render::plan(&name, &planned).trim_end());
    if !yes && !planned.steps.is_empty() && terminal::stdin_is_terminal() && !terminal::confirm(client, "Continue?")? {
        return Err(Failure::usage("removal canceled").exit(Exit::Error).note("Nothing was changed."));
    }
    call_with_timeout(client.control().deploy_stack(request(false))).await?;
    prune(client, &Stack { name, ..Stack::default() }).await
}

/// Removes the stack's volumes if `with_data` is true. Otherwise, lists the volumes that were kept.
async fn remove_or_list_volumes(client: &Client, stack: &str, with_data: bool) -> Result<(), Failure> {
    for view in client.all::<VolumeView>().await?.iter().filter(|view| stack_of(&view.named.labels) == Some(stack)) {
        let name = view.name();
        if !with_data {
            print::status(&format!("kept volume {name}; to delete its data: cluster volume rm {name}"));
            continue;
        }
        let remove = async || {
            let request = pb::RemoveVolumeRequest { reference: view.named.id.to_string(), only_forget: false, request_id: request_id() };
            call_with_timeout(client.control().remove_volume(request)).await.map(drop)
        };
        retry_while_in_use(remove).await?;
        print::status(&format!("removed volume {name}"));
    }
    Ok(())
}
