//! `cluster deploy` and `cluster stack deploy`: show the plan, ask for confirmation, and display
//! the progress of `cluster_client::deploy`.

use clap::Args;
use cluster_api::pb::Resolve;
use cluster_client::deploy::{DeployEvent, DeployPlan, PlanOptions, StackBuildEvent, build_images, request_overwrite, upload_images};
use cluster_client::{Client, Exit, Failure};
use cluster_compose::stack::Stack;

use super::files::ComposeFiles;
use super::resolve::ResolveImage;
use super::selection::{Application, Selection};
use super::table;
use crate::commands::image::build::{Progress, ProgressPrinter};
use crate::render::output::ListFlags;
use crate::render::stack as render;
use crate::watch::{WaitDisplay, WaitFlags};
use crate::{print, terminal};

/// Arguments of `cluster deploy`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Deploy the Compose file in the current directory
  cluster deploy

  # Deploy one service and its dependencies
  cluster deploy web

  # Deploy with an override file, without a confirmation prompt
  cluster deploy -f compose.yaml -f compose.prod.yaml --yes

  # Deploy a second copy under another name
  cluster deploy -p staging --env-file staging.env")]
pub(crate) struct Deploy {
    #[command(flatten)]
    files: ComposeFiles,
    #[command(flatten)]
    selection: Selection,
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
    /// Apply the local changes to this mounted path even where containers have written to it
    #[arg(long, value_name = "PATH")]
    overwrite: Vec<String>,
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

/// The settings of a deploy, whichever command started it.
#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) prune: bool,
    pub(crate) no_build: bool,
    /// The mounted paths whose local changes win over what containers have written.
    pub(crate) overwrite: Vec<String>,
    pub(crate) resolve: Resolve,
    pub(crate) yes: bool,
    pub(crate) message: String,
    /// Whether to replace the containers of unchanged services too.
    pub(crate) recreate: bool,
    /// The replica counts that override manual scaling, by service name.
    pub(crate) scale: Vec<(String, u64)>,
    pub(crate) is_rollback: bool,
    pub(crate) wait: WaitFlags,
}

impl Settings {
    /// Returns the settings of a deploy that prunes nothing.
    pub(crate) fn new(wait: WaitFlags) -> Self {
        let (resolve, message, scale, overwrite) = (Resolve::Always, String::new(), Vec::new(), Vec::new());
        Self { prune: false, no_build: false, overwrite, resolve, yes: false, message, recreate: false, scale, is_rollback: false, wait }
    }
}

impl From<DeployOptions> for Settings {
    fn from(DeployOptions { no_prune, no_build, overwrite, resolve, yes, message, wait }: DeployOptions) -> Self {
        Self { prune: !no_prune, no_build, overwrite, resolve: resolve.mode(), yes, message, ..Self::new(wait) }
    }
}

impl Deploy {
    /// Deploys the selected services of the Compose files.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        deploy(client, self.selection.load(client, self.files).await?, &self.how.into()).await
    }
}

/// Builds the images, shows the plan, asks for confirmation on a terminal, applies the plan and
/// waits for the services.
pub(crate) async fn deploy(client: &Client, mut application: Application, how: &Settings) -> Result<(), Failure> {
    if how.no_build {
        application.stack.services.iter_mut().for_each(|service| service.build = None);
    }
    request_overwrite(&mut application.stack, &how.overwrite)?;
    build(client, &mut application.stack).await?;
    let stack = &application.stack;
    let options = PlanOptions { prune: how.prune && !application.is_partial, resolve: how.resolve, is_rollback: how.is_rollback };
    let plan = DeployPlan::new(client, stack, options, &show).await?;
    let planned = application.masked(&plan);
    print::status(render::plan(&stack.name, &planned).trim_end());
    planned.warnings.iter().for_each(|warning| show(DeployEvent::Warning(warning)));
    let has_steps = !planned.steps.is_empty();
    if has_steps && !how.yes && terminal::stdin_is_terminal() && !terminal::confirm(client, "Continue?")? {
        let what = if how.is_rollback { "rollback canceled" } else { "deploy canceled" };
        return Err(Failure::usage(what).exit(Exit::Error).note("Nothing was changed."));
    }
    let mut deployment = plan.apply(&how.message, &show).await?;
    for (name, replicas) in &how.scale {
        deployment.scale(name, *replicas, &how.message).await?;
    }
    if how.recreate {
        deployment.recreate(&how.message).await?;
    }
    if how.wait.detached() {
        return deployment.detach(&show).await;
    }
    let display = WaitDisplay::new(&how.wait);
    display.until_interrupted(deployment.wait(how.wait.timeout(), &|event| display.show(event))).await?;
    deployment.report_skipped_edits(&show).await?;
    deployment.prune(&show).await?;
    if has_steps { table::show(client, &stack.name, &ListFlags::default()).await } else { table::show_problems(client, &stack.name).await }
}

/// Builds the images of the services that have a `build` section, uploads large local files, and
/// shows the progress.
pub(crate) async fn build(client: &Client, stack: &mut Stack) -> Result<(), Failure> {
    let mut printer = ProgressPrinter::new(Progress::Auto, false);
    build_images(client, stack, |event| show_build(&mut printer, event)).await?;
    upload_images(client, stack, |path| print::status(&format!("uploading {path}"))).await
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
pub(crate) fn show(event: DeployEvent<'_>) {
    print::status(&match event {
        DeployEvent::Warning(warning) => format!("warning: {warning}"),
        DeployEvent::NotRunAgain(name) => {
            format!("note: {name} has completed and does not run again; to repeat it: cluster restart {name}")
        }
        DeployEvent::EditSkipped { path, source } => format!(
            "warning: your change to {path} was not applied, because it could damage what containers have written to {source}; \
             to apply all of your changes to {source} anyway, deploy the services that write there with `--overwrite {source}`"
        ),
        DeployEvent::Waiting(reason) => format!("retrying for up to a minute: {reason}"),
        DeployEvent::Removed { noun, name } => format!("removed {noun} {name}"),
        DeployEvent::Kept { noun, name, users } => format!("kept {noun} {name}: it is used by {}", users.join(", ")),
        DeployEvent::PluginDataKept { volume, plugin } => format!("kept the data of volume {volume}, which the plugin {plugin} stores"),
        DeployEvent::VolumeKept(name) => format!("kept volume {name}; to delete its data: cluster volume rm {name}"),
    });
}
