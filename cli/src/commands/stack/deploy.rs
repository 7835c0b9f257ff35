//! `cluster deploy` and `cluster stack deploy`: show the plan, ask for confirmation, and display
//! the progress of `cluster_client::deploy`.

use clap::Args;
use cluster_client::deploy::{DeployEvent, DeployPlan, PlanOptions, StackBuildEvent, build_images};
use cluster_client::{Client, Exit, Failure};
use cluster_compose::stack::Stack;

use super::files::ComposeFiles;
use super::resolve::ResolveImage;
use super::table;
use crate::commands::image::build::{Progress, ProgressPrinter};
use crate::render::stack as render;
use crate::watch::{WaitDisplay, WaitFlags};
use crate::{print, terminal};

/// Arguments of `cluster deploy`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Deploy the Compose file in the current directory
  cluster deploy

  # Deploy with an override file, without a confirmation prompt
  cluster deploy -f compose.yaml -f compose.prod.yaml --yes

  # Deploy a second copy under another name
  cluster deploy -p staging --env-file staging.env")]
pub(crate) struct Deploy {
    #[command(flatten)]
    files: ComposeFiles,
    #[command(flatten)]
    how: DeployOptions,
}

/// The flags that `deploy` and `stack deploy` share.
#[derive(Debug, Args)]
pub(crate) struct DeployOptions {
    /// Keep services, networks, secrets and configs that are no longer in the Compose files
    #[arg(long)]
    no_prune: bool,
    /// Do not build images; use the existing ones
    #[arg(long)]
    no_build: bool,
    #[command(flatten)]
    resolve: ResolveImage,
    /// Do not prompt for confirmation
    #[arg(short, long)]
    yes: bool,
    /// Reason for the change, recorded in the services' history
    #[arg(short, long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    message: String,
    #[command(flatten)]
    wait: WaitFlags,
}

impl Deploy {
    /// Deploys the stack that the Compose files define.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        deploy(client, self.files.stack()?, &self.how).await
    }
}

/// Builds the images, shows the plan, asks for confirmation on a terminal, applies the plan and
/// waits for the services.
pub(crate) async fn deploy(client: &Client, mut stack: Stack, how: &DeployOptions) -> Result<(), Failure> {
    if how.no_build {
        stack.services.iter_mut().for_each(|service| service.build = None);
    }
    let mut printer = ProgressPrinter::new(Progress::Auto, false);
    build_images(client, &mut stack, |event| show_build(&mut printer, event)).await?;
    let plan = DeployPlan::new(client, &stack, PlanOptions { prune: !how.no_prune, resolve: how.resolve.mode() }, &show).await?;
    print::status(render::plan(&stack.name, plan.response()).trim_end());
    plan.response().warnings.iter().for_each(|warning| show(DeployEvent::Warning(warning)));
    let has_steps = !plan.response().steps.is_empty();
    if has_steps && !how.yes && terminal::stdin_is_terminal() && !terminal::confirm(client, "Continue?")? {
        return Err(Failure::usage("deploy canceled").exit(Exit::Error).note("Nothing was changed."));
    }
    let deployment = plan.apply(&how.message, &show).await?;
    if how.wait.detached() {
        return deployment.detach(&show).await;
    }
    let display = WaitDisplay::new(&how.wait);
    display.until_interrupted(deployment.wait(how.wait.timeout(), &|event| display.show(event))).await?;
    deployment.prune(&show).await?;
    if has_steps { table::services(client, &stack.name).await } else { Ok(()) }
}

fn show_build(printer: &mut ProgressPrinter, event: StackBuildEvent<'_>) -> Result<(), Failure> {
    match event {
        StackBuildEvent::Started(image) => print::status(&format!("building {image}")),
        StackBuildEvent::Progress(event) => printer.event(event)?,
        StackBuildEvent::Finished(_) => printer.close(),
    }
    Ok(())
}

/// Prints an event of a deploy or a removal.
pub(super) fn show(event: DeployEvent<'_>) {
    print::status(&match event {
        DeployEvent::Warning(warning) => format!("warning: {warning}"),
        DeployEvent::VolumeNotInitialized(volume) => format!(
            "note: volume {volume} already exists and keeps its data; to reinitialize it from \
             the local files, remove it first: cluster volume rm {volume}"
        ),
        DeployEvent::Removed { noun, name } => format!("removed {noun} {name}"),
        DeployEvent::Kept { noun, name, users } => format!("kept {noun} {name}: it is used by {}", users.join(", ")),
        DeployEvent::VolumeKept(name) => format!("kept volume {name}; to delete its data: cluster volume rm {name}"),
    });
}
