//! `cluster down` and `cluster stack rm`: remove a stack with its networks, secrets and configs.

use clap::Args;
use cluster_api::pb;
use cluster_client::deploy::{plan_removal, remove_stack, remove_volumes, volumes_to_remove};
use cluster_client::{Client, Exit, Failure, Resource as _, VolumeView, releases};

use super::deploy::show;
use super::files::ComposeFiles;
use super::release::stack_of_preview;
use crate::consent::{self, Action};
use crate::print;
use crate::render::stack as render;

/// Arguments of `cluster down`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Remove the application in the current directory, keeping its volumes
  cluster down

  # Remove the staging copy and delete its data
  cluster down -p staging --volumes

  # Remove a preview with its data
  cluster down --preview pr-42")]
pub(crate) struct Down {
    #[command(flatten)]
    files: ComposeFiles,
    /// Also remove the stack's volumes and their data
    #[arg(short, long)]
    volumes: bool,
    /// Remove this preview with its data; one that does not exist is no error
    #[arg(long, value_name = "NAME", allow_hyphen_values = true, value_parser = clap::builder::NonEmptyStringValueParser::new())]
    preview: Option<String>,
    /// Do not prompt for confirmation
    #[arg(short, long)]
    yes: bool,
}

impl Down {
    /// Removes the stack that the Compose files define.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        if let Some(preview) = &self.preview {
            return close(client, &stack_of_preview(preview)).await;
        }
        let project = self.files.in_cluster(client).await?.load()?.project;
        let volumes = if self.volumes { volumes_to_remove(client, &project).await? } else { Vec::new() };
        remove(client, &project.name, &volumes, self.yes).await?;
        remove_volumes(client, &project.name, &volumes, &show).await
    }
}

/// A pipeline closes the preview of a pull request whether or not it has expired.
async fn close(client: &Client, name: &str) -> Result<(), Failure> {
    if releases::previews(client).await?.iter().any(|preview| preview.name == name) {
        print::status(&format!("removing {name}; this waits for every node that has its data"));
        releases::close_preview(client, name, true).await?;
        print::status(&format!("removed the preview {name} with its data"));
    } else if super::table::stack_services(client, name).await?.is_empty() {
        print::status(&format!("ok  nothing to do: there is no preview {name}"));
    } else {
        return Err(Failure::usage(format!("{name} is not a preview")).exit(Exit::Error).note("Nothing was changed."));
    }
    Ok(())
}

/// Shows the plan, asks for confirmation, removes the stack and waits until it is
/// gone. The plan includes the `volumes` that the caller will delete.
pub(crate) async fn remove(client: &Client, name: &str, volumes: &[VolumeView], yes: bool) -> Result<(), Failure> {
    let mut planned = plan_removal(client, name).await?;
    let action = pb::stack_step::Action::Remove.into();
    let step = |view: &VolumeView| pb::StackStep { action, noun: "volume".to_owned(), name: view.name().to_owned(), ..Default::default() };
    planned.steps.extend(volumes.iter().map(step));
    print::status(render::plan(name, &planned).trim_end());
    if !volumes.is_empty() {
        let deletion = consent::deletion_of(&Vec::from_iter(volumes.iter().map(VolumeView::reference)));
        consent::require(client, Action::Destructive(&deletion), yes)?;
    } else if !planned.steps.is_empty() {
        consent::require(client, Action::Reversible, yes)?;
    }
    let removal = remove_stack(client, name, &show).await;
    removal.map_err(|failure| if volumes.is_empty() { failure } else { failure.cause("the volumes have not been removed") })
}
